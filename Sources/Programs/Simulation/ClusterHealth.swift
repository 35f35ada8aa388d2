import Gateway
import Primitives
import Replication
import Topology

/// Inspects all nodes to tell whether the cluster has recovered. Each optional string describes a problem, if any.
struct ClusterHealth: SimulationComponent {
    unowned let simulation: Simulation

    /// The extra time that idle replicas need to learn of an event, in a run with a tiny `sweepLimit`.
    var idlePassTime: Interval {
        guard plan.shard.sweepLimit < ShardConfiguration().sweepLimit else { return .zero }
        return plan.shard.sweepInterval * UInt64(cluster.expectedGroups.count)
    }

    var leaderlessGroup: String? {
        if topology.lastApplied == .zero { return "the cluster was not bootstrapped" }
        for group in cluster.expectedGroups
        where cluster.leader(of: group) == nil { return "\(group) has no leader; " + states(of: group) }
        return nil
    }

    /// Describes a queue that its preferred leader does not lead, unless that replica has lost its vote to damage.
    var misplacedQueue: String? {
        for queue in topology.groups where !queue.isTransient {
            guard let preferred = nodes.first(where: { $0 == queue.preferredLeader }) else { continue }
            let state = process(preferred)?.state(of: queue.group)
            if let state, state.isServing || !state.mayVote { continue }
            return "\(preferred) does not lead \(queue.group); " + states(of: queue.group)
        }
        return nil
    }

    /// Describes a member that should be a voter and is not. A replica that lost its vote to damage may stay a learner,
    /// and its configuration is ignored.
    var missingVoter: String? {
        if cluster.hasLearners(.topology), let problem = cluster.voterProblem { return problem }
        for group in cluster.expectedGroups where !cluster.hasLearners(group) {
            let intendedMembers = cluster.members(of: group)
            for process in processes where !intendedMembers.contains(process.node) {
                if process.state(of: group) != nil {
                    let configuredMembers = process.configurations(of: group).last?.descriptor.members
                    return "\(process.node) still has a replica of \(group), which should be on \(intendedMembers): "
                        + states(of: group) + "; its metadata places it on \(configuredMembers ?? [])"
                }
            }
            for process in processes where intendedMembers.contains(process.node) {
                guard let state = process.state(of: group),
                    let members = process.configurations(of: group).last?.descriptor.members
                else { return "\(group) has no replica on \(process.node)" }
                guard state.mayVote, group != .topology || !awaitsVotelessReplicas(process) else { continue }
                guard state.isVoter else {
                    let awaitedDirectories = topology.returningDirectories.map {
                        "\($0.directoryID): \($0.queues.sorted())"
                    }
                    return "\(process.node) does not vote in \(group); queues count on \(awaitedDirectories)"
                }
                let isComplete = members.allSatisfy { $0.role == .voter || !canVote($0.node, in: group) }
                guard isComplete, members.count == intendedMembers.count else {
                    return "\(process.node) has \(members) in \(group)"
                }
            }
        }
        return nil
    }

    func canVote(_ node: NodeID, in group: GroupID) -> Bool {
        guard let process = process(node) else { return true }
        return process.state(of: group)?.mayVote ?? true && (group != .topology || !awaitsVotelessReplicas(process))
    }

    /// Whether the metadata group can never retire a node's previous disk, because it waits for queue replicas that
    /// have lost their votes on the current disk.
    private func awaitsVotelessReplicas(_ process: SimulatedProcess) -> Bool {
        process.shard.readiness.votelessReplicas > 0
            && topology.returningDirectories.contains { topology.owner(of: $0.directoryID) == process.node }
    }

    /// Whether every group has a running majority of voters without the `excluded` nodes.
    func canSpare(_ excluded: [NodeID]) -> Bool {
        topology.lastApplied > .zero
            && cluster.expectedGroups.allSatisfy { group in
                let voters = cluster.voters(of: group)
                return voters.count { !excluded.contains($0) } > voters.count / 2 && canSpare(excluded, in: group)
            }
    }

    /// Whether all nodes are up, and every member of the group that is not `excluded` votes or could be promoted.
    func canSpare(_ excluded: [NodeID], in group: GroupID) -> Bool {
        let voters = cluster.voters(of: group)
        return processes.count == simulation.size && voters.count >= cluster.voterCount(of: group)
            && cluster.members(of: group).allSatisfy { member in
                guard !excluded.contains(member) else { return true }
                guard let state = process(member)?.state(of: group) else { return false }
                return state.mayVote && state.isLogVerified && (state.isVoter || !voters.contains(member))
            }
    }

    var remainingAlarm: String? {
        processes.first { !$0.broker.loop.alarms.alarmedNodes.isEmpty }
            .map { "\($0.node) knows of alarms on \($0.broker.loop.alarms.alarmedNodes)" }
    }

    func states(of group: GroupID) -> String {
        processes.compactMap { process in
            process.state(of: group).map { state in
                "\(process.node) in \(state.term) up to \(state.lastIndex), commit \(state.commit)"
                    + (state.isVoter ? "" : ", no voter") + (state.mayVote ? "" : ", does not count")
                    + (process.shard.verifier.wait.map { ", waits for \($0.nodes) (\($0.cause))" } ?? "")
            }
        }.joined(separator: "; ")
    }
}
