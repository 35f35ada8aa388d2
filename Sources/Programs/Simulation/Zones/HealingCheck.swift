import Primitives
import Topology

/// Checks the changes of a queue's members that self-healing makes, as opposed to an operator.
struct HealingCheck {
    static let tolerance = "healing keeps fault tolerance"

    private var operatorRequests: Set<TopologyRequestID> = []
    private var running: Set<GroupID> = []
    /// The most queues that were being rebuilt at a time since `restartCount()`.
    private(set) var mostAtOnce = 0

    mutating func noteOperator(_ request: TopologyRequestID) { operatorRequests.insert(request) }

    mutating func restartCount() { (running, mostAtOnce) = ([], 0) }

    mutating func check(
        _ queue: QueueRecord, changedBy request: TopologyRequestID, from old: [NodeID], in simulation: Simulation
    ) {
        guard !operatorRequests.contains(request) else { return }
        simulation.coverage.add(.healedReplica)
        let topology = simulation.topology
        running = running.filter { topology.queue(group: $0)?.membership?.leaving.isEmpty == false }
        running.insert(queue.group)
        mostAtOnce = max(mostAtOnce, running.count)
        let layout = simulation.plan.layout
        if queue.members.count < old.count || layout.spread(of: queue.members) < layout.spread(of: old) {
            simulation.fail(Self.tolerance, "\(queue.name) is moved from \(old) to \(queue.members)")
        }
    }
}
