import Links
import NodeRuntime
import Primitives

/// The metrics of shovels and federation links. Each node reports the links that are placed on it.
struct LinkMetrics: Sendable {
    private static let states: [LinkStatus.State] = [
        .starting, .running, .standby, .refused, .blocked, .failed, .paused,
    ]
    private static let pendingName = "warren_link_pending_messages"
    private static let pendingHelp = "Messages that links hold and their targets have not confirmed"

    private let links: [LinkStatus]
    private let now: UInt64

    init(_ view: NodeView) async throws {
        (links, now) = try await view.read { ($0.linkStatuses, $0.wallTime.milliseconds) }
    }

    /// Adds the series whose number does not depend on the number of links. All states are reported, so that an alert
    /// finds its series before a link fails.
    func addCounts(to metrics: inout Exposition) {
        func counts(_ statusNames: [String], _ linkStates: [String]) -> [(labels: Exposition.Labels, value: Double)] {
            statusNames.map { statusName in ([("status", statusName)], Double(linkStates.count { $0 == statusName })) }
        }
        let shovels = links.filter { $0.id.kind == .shovel && !$0.id.isStatic }.map(\.state.shovelStateName)
        let shovelStates = ["starting", "running", "terminated", "paused"]
        let federation = links.filter { $0.id.kind != .shovel }.map(\.state.federationStateName)
        metrics.family(
            .gauge, "rabbitmq_shovel_dynamic", "Number of dynamic shovels",
            counts(shovelStates, shovels))
        metrics.family(
            .gauge, "rabbitmq_shovel_static", "Number of static shovels",
            counts(shovelStates, links.filter(\.id.isStatic).map(\.state.shovelStateName)))
        metrics.family(
            .gauge, "rabbitmq_federation_links", "Number of federation links",
            counts(["starting", "running", "error", "paused"], federation))
        metrics.family(
            .gauge, "warren_links", "Shovels and federation links on this node",
            LinkMetrics.states.map { state in
                ([("state", state.rawValue)], Double(links.count { $0.state == state }))
            })
        let stallMilliseconds = links.filter { $0.pending > 0 }.map { now - min($0.lastProgress ?? $0.since, now) }
        metrics.family(
            .gauge, "warren_link_max_stall_seconds",
            "Longest time since the last confirm among the links that wait for one",
            Double(stallMilliseconds.max() ?? 0) / 1_000)
    }

    func addTotals(to metrics: inout Exposition) {
        metrics.family(
            .gauge, LinkMetrics.pendingName, LinkMetrics.pendingHelp, Double(links.reduce(0) { $0 + $1.pending }))
    }

    /// Adds at most four series for each link.
    func addEach(to metrics: inout Exposition, isWanted: (_ vhost: String) -> Bool = { _ in true }) {
        let series: [(labels: Exposition.Labels, link: LinkStatus)] = links.filter { isWanted($0.id.vhost) }.map {
            let id = $0.id
            return (
                [("vhost", id.vhost), ("kind", id.kind.rawValue), ("name", id.name), ("upstream", id.upstream)], $0
            )
        }
        metrics.family(
            .gauge, "warren_link_state", "1 for the current state of a link",
            series.map { ($0.labels + [("state", $0.link.state.rawValue)], 1) })
        metrics.family(
            .counter, "warren_link_forwarded_messages_total", "Messages that a link's target has confirmed",
            series.map { ($0.labels, Double($0.link.forwarded)) })
        metrics.family(
            .gauge, LinkMetrics.pendingName, LinkMetrics.pendingHelp,
            series.map { ($0.labels, Double($0.link.pending)) })
        metrics.family(
            .gauge, "warren_link_last_progress_timestamp_seconds", "When a link's target last confirmed a message",
            series.compactMap { labels, link in link.lastProgress.map { (labels, Double($0) / 1_000) } })
    }
}
