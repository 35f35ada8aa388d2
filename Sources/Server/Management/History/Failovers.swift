import Gateway
import GatewayHost
import History
import Hummingbird

/// `/api/warren/failovers`: the failovers of the last day, oldest first. It needs the `monitoring` tag.
struct Failovers {
    let view: NodeView

    private struct FailoverView: ResponseEncodable {
        /// When the failover began, in milliseconds since 1970.
        var timestamp: Int
        /// The previous leader.
        var node: String
        var reason: String
        var queues: Int
        /// The outage of the slowest queue: the sum of the three stages below.
        var unavailable_microseconds: Int
        var detection_microseconds: Int
        var election_microseconds: Int
        var recovery_microseconds: Int
        var fastest_microseconds: Int?
        var metadata_microseconds: Int?
        /// The slowest queue. It may have been deleted since.
        var queue: String?
        var vhost: String?
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/failovers") { _, context in
            try context.principal.checkMonitor()
            let topology = try await view.read { $0.topology }
            return await view.metricsHistory.history.failovers.incidents.map { failover in
                let stages = failover.stages
                let isNamed = !failover.queue.isEmpty
                return FailoverView(
                    timestamp: failover.began / 1_000, node: Nodes.name(of: failover.node, in: topology),
                    reason: failover.reason, queues: failover.queues, unavailable_microseconds: stages.total,
                    detection_microseconds: stages.detection, election_microseconds: stages.election,
                    recovery_microseconds: stages.recovery,
                    fastest_microseconds: failover.queues > 0 ? failover.fastest : nil,
                    metadata_microseconds: failover.metadata, queue: isNamed ? failover.queue : nil,
                    vhost: isNamed ? failover.vhost : nil)
            }
        }
    }
}
