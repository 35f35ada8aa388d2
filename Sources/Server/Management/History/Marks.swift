import Gateway
import GatewayHost
import History
import Hummingbird
import Primitives
import Topology

/// `/api/warren/marks`: elections, alarms, restarts and changes of policies within the last `age` seconds, oldest
/// first. With `vhost` and `queue`, it lists that queue's elections and its virtual host's policy changes, and leaves
/// out everything from before the queue was declared.
struct Marks {
    let view: NodeView

    private struct MarkView: ResponseEncodable {
        /// Milliseconds since 1970.
        var timestamp: Int
        var kind: String
        var text: String
        var node: String?
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/marks") { request, context in
            let principal = context.principal
            let topology = try await view.read { $0.topology }
            let queue = try request.query["queue"].map { name in
                let vhost = String(request.query["vhost"] ?? "/")
                _ = try VirtualHosts.find(vhost, principal, topology)
                guard let record = topology.queue(String(name), vhost: vhost) else { throw HTTPError(.notFound) }
                return record
            }
            let history = await view.metricsHistory.history
            let age = min(max(request.query.get("age", as: Int.self) ?? ClusterHistory.span, 0), ClusterHistory.span)
            let first = (history.times?.upperBound ?? 0) - age
            let declaredAt = queue.map { Int(clamping: $0.createdAt.milliseconds / 1_000) } ?? 0
            let marks = history.marks.filter { mark in
                guard mark.time >= declaredAt else { return false }
                guard mark.node == nil else { return principal.isMonitorOrAdmin }
                return (queue?.vhost.hasSameBytes(as: mark.vhost) ?? true)
                    && (principal.isMonitorOrAdmin || principal.maySetPolicies(vhost: mark.vhost, in: topology))
            }
            let subject = queue.map { Subject.queue($0.group) } ?? (principal.isMonitorOrAdmin ? .cluster : nil)
            return
                (marks.map { Marks.view(of: $0, topology) } + Marks.elections(subject.map { history[$0].points } ?? []))
                .filter { $0.timestamp >= first * 1_000 }.sorted { $0.timestamp < $1.timestamp }
        }
    }

    private static func elections(_ points: [Point]) -> [MarkView] {
        points.filter { $0.readings[.elections] > 0 }.map { point in
            let count = point.readings[.elections]
            return MarkView(
                timestamp: (point.start + point.end) * 500, kind: "election",
                text: count == 1 ? "1 election" : "\(count) elections")
        }
    }

    private static func view(of mark: Mark, _ topology: Topology) -> MarkView {
        let node = mark.node.map { Nodes.name(of: $0, in: topology) }
        let nodeName = node ?? ""
        let (kind, text) =
            switch mark.kind {
            case .started: ("restart", "\(nodeName) started")
            case .lost where !mark.name.isEmpty: ("restart", "\(nodeName) became unreachable from \(mark.name)")
            case .lost: ("restart", "\(nodeName) became unreachable")
            case .alarmRaised: ("alarm", "\(mark.name) alarm on \(nodeName): publishers are blocked")
            case .alarmCleared: ("alarm", "\(mark.name) alarm on \(nodeName) cleared")
            case .policySet: ("policy", "policy '\(mark.name)' was set in virtual host '\(mark.vhost)'")
            case .policyCleared: ("policy", "policy '\(mark.name)' was deleted in virtual host '\(mark.vhost)'")
            }
        return MarkView(timestamp: mark.time * 1_000, kind: kind, text: text, node: node)
    }
}
