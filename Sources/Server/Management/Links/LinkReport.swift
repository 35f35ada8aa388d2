import Foundation
import Gateway
import GatewayHost
import Hummingbird
import Links
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

struct LinkReport: Codable, Sendable {
    /// The node's name; empty if no node reports the link.
    var node: String
    var status: LinkStatus

    var members: [String: JSON] {
        var members: [String: JSON] = [
            "node": .string(node), "vhost": .string(status.id.vhost), "timestamp": .string(timestamp),
            "detailed_state": .string(status.state.rawValue), "forwarded": .integer(Int64(clamping: status.forwarded)),
            "pending": .integer(Int64(status.pending)),
            "guarantee": status.guarantee.map { JSON.string($0.rawValue) } ?? .null,
            "last_progress": status.lastProgress.map { JSON.integer(Int64(clamping: $0)) } ?? .null,
        ]
        members["reason"] = status.reason.map { JSON.string($0) }
        return members
    }

    /// When the state last changed, in UTC and in RabbitMQ's format, whose hour has no leading zero.
    private var timestamp: String {
        let text = Date(timeIntervalSince1970: Double(status.since / 1_000)).formatted(.iso8601).dropLast()
        return String(text.replacing("T0", with: "T").replacing("T", with: " "))
    }
}

extension LinkStatus.State {
    /// RabbitMQ's name for a shovel's state. A shovel that its destination blocks is still `running`.
    var shovelStateName: String {
        switch self {
        case .starting, .paused: rawValue
        case .running, .standby, .refused, .blocked: "running"
        case .failed: "terminated"
        }
    }

    /// RabbitMQ's name for a federation link's state.
    var federationStateName: String { self == .failed ? "error" : shovelStateName }
}

struct LinkReports: Sendable {
    private var reports: [LinkID: LinkReport] = [:]
    private let now: UInt64

    /// - Parameter vhost: nil for all virtual hosts.
    init(_ view: NodeView, vhost: String?, ofShovels: Bool) async throws {
        now = try await view.read { $0.wallTime.milliseconds }
        for report in try await view.askAllNodes(LinksRequest(vhost: vhost, ofShovels: ofShovels)).joined() {
            // Two nodes can report a link for a moment while it moves.
            if let other = reports[report.status.id], other.status.since >= report.status.since { continue }
            reports[report.status.id] = report
        }
    }

    /// Returns a link's report. A link that no node reports is starting, unless its definition is paused.
    func report(on id: LinkID, isPaused: Bool) -> LinkReport {
        if let report = reports[id] { return report }
        var status = LinkStatus(id, since: .zero)
        status.state = isPaused ? .paused : .starting
        status.since = now
        return LinkReport(node: "", status: status)
    }
}

struct LinksRequest: NodeRequest {
    static let name = "links"

    var vhost: String?
    var ofShovels: Bool

    func answer(_ view: NodeView) async throws -> [LinkReport] {
        let (node, statuses) = try await view.read { (Nodes.name(of: $0.nodeID, in: $0.topology), $0.linkStatuses) }
        return statuses.filter { ($0.id.kind == .shovel) == ofShovels && vhost?.hasSameBytes(as: $0.id.vhost) ?? true }
            .map { LinkReport(node: node, status: $0) }
    }
}

/// Asks a node to restart a link. The answer says whether the node runs it.
struct LinkRestartRequest: NodeRequest {
    static let name = "restart-link"

    var link: LinkID

    func answer(_ view: NodeView) async throws -> Bool {
        try await view.read { [link] in $0.loop?.linkSupervisor?.restart(link) ?? false }
    }
}

extension NodeBroker {
    var linkStatuses: [LinkStatus] { loop?.linkSupervisor?.statuses ?? [] }
}

extension NodeView {
    func restart(_ link: LinkID, isPaused: Bool) async throws -> Response {
        guard !isPaused else { throw HTTPError(.badRequest, message: "the link is paused; resume it instead") }
        guard try await askAllNodes(LinkRestartRequest(link: link)).contains(true) else {
            throw HTTPError(.serviceUnavailable, message: "no reachable node runs the link at the moment")
        }
        return .changed(isNew: false)
    }
}
