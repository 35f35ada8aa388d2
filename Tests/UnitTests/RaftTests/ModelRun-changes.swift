import Primitives
import Raft

// Random membership changes. A node that is not a member may lose its disk.
extension ModelRun {
    mutating func changeMembershipRandomly() {
        let leader = leaderOrRandomNode()
        let current = cluster.core(leader).configuration
        let node = randomNode()
        switch random.next(below: 8) {
        case 0, 1:
            guard current.voters.count > 1, current.voters.contains(node) else { return }
            let voters = current.voters.filter { $0 != node }
            // The voter is either removed or demoted to a learner.
            let learners = current.learners + (random.oneIn(4) ? [node] : [])
            cluster.change(leader, to: RaftConfiguration(voters: voters, learners: learners))
        case 2: cluster.change(leader, to: current.without(node, voters: false))
        case 3..<7: advanceTowardsVoter(leader, for: node)
        default: replaceDisk(of: node)
        }
    }

    /// Takes the next step towards making `node` a voter: adds it as a learner, or promotes it once it has caught up.
    private mutating func advanceTowardsVoter(_ leader: NodeID, for node: NodeID) {
        let core = cluster.core(leader)
        let current = core.configuration
        if current.voters.contains(node) { return }
        guard current.learners.contains(node) else {
            cluster.change(
                leader, to: RaftConfiguration(voters: current.voters, learners: current.learners + [node]))
            return
        }
        guard let progress = core.progress(of: node), progress.commitMatch.rawValue + 3 >= core.lastIndex.rawValue,
            progress.commitMatch >= core.configurationIndex
        else {
            return
        }
        cluster.change(
            leader,
            to: RaftConfiguration(
                voters: current.voters + [node], learners: current.learners.filter { $0 != node }))
    }

    /// Takes one step towards making every node a voter.
    mutating func promoteAllNodes(_ leader: NodeID) {
        for node in cluster.nodes { advanceTowardsVoter(leader, for: node) }
    }

    /// Restarts a node on an empty disk if no other node's configuration lists it. The node must not vote under its
    /// former identity.
    private mutating func replaceDisk(of node: NodeID) {
        let isMember = cluster.replicas.contains { replica in
            replica.core.id != node
                && (replica.core.configurations + replica.configurationsOnDisk).contains {
                    $0.configuration.members.contains(node)
                }
        }
        guard !isMember else { return }
        let position = cluster.position(of: node)
        cluster.crash(node)
        cluster.network.removeAll { $0.from == node || $0.to == node }
        cluster.snapshots.removeAll { $0.from == node || $0.to == node }
        cluster.replicas[position].initialConfiguration = cluster.initialConfiguration.without(node, voters: true)
        cluster.replicas[position].disk = ToyDisk()
        cluster.forgetVotes(of: node)
        cluster.replacedDisks += 1
        cluster.restart(node)
    }
}

extension ToyReplica {
    /// The configurations that the replica could restore at a restart.
    fileprivate var configurationsOnDisk: [IndexedConfiguration] {
        let all =
            [IndexedConfiguration(index: .zero, configuration: initialConfiguration)] + disk.restored.configurations
        return Array(all[(all.lastIndex { $0.index <= disk.snapshotIndex } ?? 0)...])
    }
}

extension RaftConfiguration {
    fileprivate func without(_ node: NodeID, voters isVoter: Bool) -> RaftConfiguration {
        RaftConfiguration(
            voters: isVoter ? voters.filter { $0 != node } : voters, learners: learners.filter { $0 != node })
    }
}
