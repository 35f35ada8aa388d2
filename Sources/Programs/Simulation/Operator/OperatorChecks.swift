import ManagementFormat
import Primitives
import Replication
import Topology

/// Checks that group IDs are never reused, and that the reported fault tolerance never exceeds the real one.
struct OperatorChecks {
    static let uniqueIDs = "a group ID names one queue"
    static let trueTolerance = "reported fault tolerance"
    static let placement = "no new replica under an alarm"

    /// Every queue that was ever declared, even if a recovery has discarded it.
    private var declaredQueues: [GroupID: QueueRecord] = [:]

    /// The surviving logs of the last recovery. An uncommitted declaration in them may have been overwritten in a lost
    /// log, so its group ID can legitimately appear twice.
    var recovered: SurvivingReplicas?
    /// When each node last waited for its peers to verify its data directory.
    var verifiedAt: [NodeID: Instant] = [:]

    mutating func created(_ queue: QueueRecord, by entry: Entry, in simulation: Simulation) {
        let isFromSurvivingLog =
            recovered?.has(EntryID(group: .topology, index: entry.index, term: entry.term)) ?? false
        guard let earlier = declaredQueues.updateValue(queue, forKey: queue.group), earlier != queue,
            !isFromSurvivingLog
        else { return }
        simulation.fail(Self.uniqueIDs, "\(queue.group) was '\(earlier.name)', and is now '\(queue.name)'")
    }

    /// Whether a deleted queue was declared again under its name.
    func isRedeclared(_ old: GroupID, as new: GroupID, in topology: Topology) -> Bool {
        guard let name = declaredQueues[old]?.name, topology.queue(group: old) == nil else { return false }
        return declaredQueues[new]?.name == name
    }

    /// A second recovery from the same copies reuses the range of IDs. The two clusters refuse each other's nodes.
    mutating func forgetQueues(from epoch: EpochRange) {
        declaredQueues = declaredQueues.filter { $0.key.rawValue < epoch.idFloor }
    }

    static func reportedTolerance(of queue: QueueRecord, among reliable: Set<String>) -> Int {
        func names(_ isListed: (QueueReplica) -> Bool) -> [String] {
            queue.replicas.filter(isListed).map { "\($0.node)" }
        }
        return ReplicaSet(members: names { !$0.isLeaving }, joining: names(\.isJoining), leaving: names(\.isLeaving))
            .failures(reliable: reliable)
    }

    static func reliableNodes(in simulation: Simulation) -> Set<String> {
        Set(simulation.processes.filter(\.shard.readiness.isReliable).map { "\($0.node)" })
    }

    /// Compares the report with the running voters of each queue's committed configuration. A promotion counts as soon
    /// as the promoted replica has it. Groups from which the simulator has removed a member are exempt.
    static func checkTolerance(in simulation: Simulation) {
        let reliable = reliableNodes(in: simulation)
        for queue in simulation.topology.groups where !queue.isTransient {
            guard let members = simulation.raftChecker.configurations[queue.group]?.last?.descriptor.members,
                !simulation.queueChecker.abandoned.contains(queue.group),
                simulation.faults.membership.memberRemovals[queue.group] == nil
            else { continue }
            let voters = members.filter { member in
                let memberConfigurations = simulation.process(member.node)?.configurations(of: queue.group)
                let isPromoted = memberConfigurations?.last?.descriptor.members.contains {
                    $0.directoryID == member.directoryID && $0.role == .voter
                }
                return (member.role == .voter || isPromoted == true)
                    && !simulation.raftChecker.membership.lostDirectories.contains(member.directoryID)
            }
            let running = voters.count { simulation.process($0.node)?.shard.directoryID == $0.directoryID }
            let (actualTolerance, reported) = (
                max(0, running - voters.count / 2 - 1), reportedTolerance(of: queue, among: reliable)
            )
            guard reported > actualTolerance else { continue }
            return simulation.fail(
                trueTolerance,
                "\(queue.name) survives \(actualTolerance) failures, not \(reported): its members are \(members)")
        }
    }
}
