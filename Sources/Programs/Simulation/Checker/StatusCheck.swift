import GatewayHost
import Primitives
import Replication
import Topology

/// Checks that a queue whose reported state is `running` has a serving leader.
struct StatusCheck {
    static let invariant = "running queues serve"
    /// A status may lag behind a fault, and an election takes time.
    private static let gracePeriod = Interval.seconds(5)

    /// Since when some node has reported each queue as running although it has no leader.
    private var wrongSince: [GroupID: Instant] = [:]

    mutating func check(_ simulation: Simulation) {
        let now = simulation.now
        var stillWrongSince: [GroupID: Instant] = [:]
        defer { wrongSince = stillWrongSince }
        for queue in simulation.topology.groups
        where !queue.isTransient && simulation.cluster.leader(of: queue.group) == nil {
            let reporter = simulation.processes.first { process in
                process.isAnnounced
                    && process.shard.topology.queue(group: queue.group).map(process.broker.state) == .running
            }
            guard let reporter else { continue }
            // The time counts only while the nodes that are up have no fault.
            let since = wrongSince[queue.group].flatMap { simulation.areLiveNodesStable(since: $0) ? $0 : nil } ?? now
            stillWrongSince[queue.group] = since
            guard now - since > Self.gracePeriod + simulation.health.idlePassTime else { continue }
            return simulation.fail(
                Self.invariant,
                "\(reporter.node) reports \(queue.name) as running; " + simulation.health.states(of: queue.group))
        }
    }
}
