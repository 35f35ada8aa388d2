import Primitives
import Raft

/// Runs random faults on a toy cluster, followed by a fault-free phase in which the cluster must converge.
struct ModelRun {
    var cluster: ToyCluster
    var random: SeededRandom
    /// For each ordered pair of nodes, whether all messages between them are dropped.
    var cutLinks: [Bool]
    let isLossy: Bool
    /// Nodes compact their logs, and leaders send snapshots.
    let usesSnapshots: Bool
    /// How many more disks may lose records.
    var losses: Int
    /// Whether the only loss is that of a vote at the worst moment, instead of random records at random times.
    let losesOnlyAVote: Bool

    /// Whether the run changes the membership.
    let changesMembership: Bool

    /// - Parameters:
    ///   - losses: how many nodes may lose records that their disks held; a minority.
    ///   - spares: the number of nodes that start as non-members. A non-nil value enables membership changes.
    init(seed: UInt64, nodes: UInt16, usesSnapshots: Bool = false, losses: Int = 0, spares: UInt16? = nil) {
        random = SeededRandom(seed: seed)
        let all = nodes + (spares ?? 0)
        let names = (1...all).map { NodeID($0) }
        cluster = ToyCluster(
            voters: Array(names.prefix(Int(nodes))), spares: Array(names.dropFirst(Int(nodes))), group: GroupID(seed))
        cutLinks = Array(repeating: false, count: Int(all) * Int(all))
        changesMembership = spares != nil
        isLossy = seed % 4 != 0
        self.usesSnapshots = usesSnapshots
        self.losses = losses
        losesOnlyAVote = losses > 0 && seed % 2 == 0
    }

    mutating func randomNode() -> NodeID {
        cluster.nodes[Int(random.next(below: UInt64(cluster.nodes.count)))]
    }

    func isCut(from: NodeID, to: NodeID) -> Bool {
        cutLinks[cluster.position(of: from) * cluster.nodes.count + cluster.position(of: to)]
    }

    private mutating func deliverRandomMessage() {
        guard !cluster.network.isEmpty else { return }
        // Mostly near the front, so that there is progress; sometimes anywhere.
        let bound = random.oneIn(4) ? cluster.network.count : min(cluster.network.count, 3)
        let position = Int(random.next(below: UInt64(bound)))
        let envelope = cluster.network[position]
        if isCut(from: envelope.from, to: envelope.to) || (isLossy && random.oneIn(12)) {
            cluster.network.remove(at: position)
        } else {
            cluster.deliver(at: position, keep: isLossy && random.oneIn(12))
        }
    }

    mutating func step() {
        if usesSnapshots && random.oneIn(8) {
            snapshotStep()
            return
        }
        if losses > 0 {
            if losesOnlyAVote { forgetVote() } else if random.oneIn(150) { loseRecords() }
        }
        if changesMembership && random.oneIn(25) {
            changeMembershipRandomly()
            return
        }
        let node = randomNode()
        let other = randomNode()
        switch random.next(below: 100) {
        case 0..<45: deliverRandomMessage()
        case 45..<67: cluster.finishWrite(node)
        case 67..<79: cluster.propose(leaderOrRandomNode(), count: 1 + random.next(below: 3))
        case 79..<84: cluster.input(node) { core, ready in core.campaign(into: &ready) }
        case 84..<86: cluster.read(leaderOrRandomNode())
        case 86..<89:
            cluster.input(node) { core, ready in core.broadcastCommit(into: &ready) }
        case 89..<91:
            cluster.input(node) { core, ready in core.retransmit(other, into: &ready) }
        case 91: cluster.input(node) { core, ready in core.peerReset(other, into: &ready) }
        case 92..<94: suspect(node)
        case 94: if random.oneIn(8) { cluster.input(node) { core, ready in core.quorumLost(into: &ready) } }
        case 95: cluster.input(node) { core, ready in core.transfer(to: other, into: &ready) }
        case 96: cluster.input(node) { core, ready in core.abortTransfer() }
        case 97:
            let isPaused = random.oneIn(2)
            cluster.input(node) { core, ready in core.setPaused(other, isPaused, into: &ready) }
        case 98: crashOrRestart(node)
        default: changePartitionRandomly()
        }
    }

    /// Makes one node or all nodes suspect their leader, as a node-level failure detector does.
    private mutating func suspect(_ node: NodeID) {
        guard random.oneIn(3) else { return }
        let allNodesSuspect = random.oneIn(2)
        for other in cluster.nodes where allNodesSuspect || other == node {
            cluster.input(other) { core, ready in core.leaderSuspected(into: &ready) }
        }
    }

    private mutating func crashOrRestart(_ node: NodeID) {
        let replica = cluster.replicas[cluster.position(of: node)]
        if replica.isUp {
            guard random.oneIn(3) else { return }
            cluster.crash(node, survivingWrites: Int(random.next(below: UInt64(replica.writes.count) + 1)))
        } else {
            cluster.restart(node)
        }
    }

    /// Heals the network, cuts some directed links, or cuts one node off so that the others suspect it.
    private mutating func changePartitionRandomly() {
        switch random.next(below: 6) {
        case 0, 1: for position in cutLinks.indices { cutLinks[position] = false }
        case 2: for position in cutLinks.indices { cutLinks[position] = random.oneIn(5) }
        case 3:
            let count = cluster.nodes.count
            let isolated = cluster.position(of: leaderOrRandomNode())
            for position in cutLinks.indices {
                cutLinks[position] = (position / count == isolated) != (position % count == isolated)
            }
            for other in cluster.nodes where cluster.core(other).leader == cluster.nodes[isolated] {
                cluster.input(other) { core, ready in core.leaderSuspected(into: &ready) }
            }
        default: break
        }
    }

    mutating func leaderOrRandomNode() -> NodeID {
        let start = Int(random.next(below: UInt64(cluster.nodes.count)))
        for offset in cluster.nodes.indices {
            let node = cluster.nodes[(start + offset) % cluster.nodes.count]
            let replica = cluster.replicas[cluster.position(of: node)]
            if replica.isUp && replica.core.role == .leader { return node }
        }
        return randomNode()
    }

    /// Drives the cluster without faults for at most `rounds` rounds. Returns true if all logs are equal and committed.
    mutating func heal(rounds: Int) -> Bool {
        for position in cutLinks.indices { cutLinks[position] = false }
        for node in cluster.nodes where !cluster.replicas[cluster.position(of: node)].isUp { cluster.restart(node) }
        for node in cluster.nodes {
            for other in cluster.nodes {
                cluster.input(node) { core, ready in core.setPaused(other, false, into: &ready) }
            }
            cluster.input(node) { core, ready in core.abortTransfer() }
        }
        var hasProposed = false
        for _ in 0..<rounds {
            deliverAll()
            // Followers need not know the commit index yet. If the network dropped that message without resetting the
            // link, they learn the index only with the next entry.
            if areLogsEqual(committed: hasProposed) {
                if hasProposed { return true }
                hasProposed = true
                for node in cluster.nodes { cluster.propose(node) }
            }
            runPeriodicActions()
        }
        return false
    }

    private mutating func deliverAll() {
        for _ in 0..<2_000 {
            if !cluster.network.isEmpty { cluster.deliver(at: 0) }
            for node in cluster.nodes { cluster.finishWrite(node) }
            if !cluster.snapshots.isEmpty && random.oneIn(4) { cluster.deliverSnapshot(at: 0) }
            if cluster.network.isEmpty && cluster.snapshots.isEmpty
                && cluster.replicas.allSatisfy({ $0.writes.isEmpty })
            {
                return
            }
        }
    }

    /// Performs the periodic actions that `RaftCore` needs from its caller for liveness.
    private mutating func runPeriodicActions() {
        for node in cluster.nodes {
            let core = cluster.core(node)
            if let leader = core.leader, leader != node {
                let other = cluster.core(leader)
                if other.role != .leader || other.term != core.term {
                    cluster.input(node) { core, ready in core.leaderSuspected(into: &ready) }
                }
            }
            if core.role == .leader {
                for other in cluster.nodes where core.awaitsReply(from: other) || needsLeaderContact(other) {
                    cluster.input(node) { core, ready in core.retransmit(other, into: &ready) }
                }
                if changesMembership { promoteAllNodes(node) }
                if core.needsCommitBroadcast {
                    cluster.input(node) { core, ready in core.broadcastCommit(into: &ready) }
                }
            }
        }
        let node = randomNode()
        cluster.input(node) { core, ready in core.campaign(into: &ready) }
    }

    /// Whether a restarted node knows no leader and cannot campaign, so that the leader has to contact it.
    private func needsLeaderContact(_ node: NodeID) -> Bool {
        !cluster.core(node).canCampaign && cluster.core(node).leader == nil
    }

    private func areLogsEqual(committed: Bool) -> Bool {
        let cores = cluster.nodes.map { cluster.core($0) }
        guard let first = cores.first, cores.contains(where: { $0.role == .leader }) else { return false }
        return cores.allSatisfy {
            ($0.commit == $0.lastIndex || !(committed || $0.role == .leader)) && $0.lastIndex == first.lastIndex
                && $0.durableIndex == first.lastIndex
                && $0.leader == first.leader && $0.leader != nil
        }
    }
}
