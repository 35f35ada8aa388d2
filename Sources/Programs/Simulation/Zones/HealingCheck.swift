import Primitives
import Topology

/// Checks the changes of a queue's members that self-healing makes, as opposed to an operator.
struct HealingCheck {
    static let tolerance = "healing keeps fault tolerance"

    private var operatorRequests: Set<TopologyRequestID> = []
    private var healingGroups: Set<GroupID> = []
    /// The most queues that were being rebuilt at a time since `resetPeak()`.
    private(set) var peakConcurrency = 0

    mutating func recordOperatorRequest(_ request: TopologyRequestID) { operatorRequests.insert(request) }

    mutating func resetPeak() { (healingGroups, peakConcurrency) = ([], 0) }

    mutating func check(
        _ queue: QueueRecord, changedBy request: TopologyRequestID, from old: [NodeID], in simulation: Simulation
    ) {
        guard !operatorRequests.contains(request) else { return }
        simulation.coverage.add(.healedReplica)
        let topology = simulation.topology
        healingGroups = healingGroups.filter { topology.queue(group: $0)?.membership?.leaving.isEmpty == false }
        healingGroups.insert(queue.group)
        peakConcurrency = max(peakConcurrency, healingGroups.count)
        let layout = simulation.plan.layout
        if queue.members.count < old.count || layout.spread(of: queue.members) < layout.spread(of: old) {
            simulation.fail(Self.tolerance, "\(queue.name) is moved from \(old) to \(queue.members)")
        }
    }
}
