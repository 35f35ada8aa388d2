import LogStore
import Primitives
import Raft
import Replication
import Topology

/// Scenarios in which a fault hits a member that is catching up or joining.
struct MemberScenarios: SimulationComponent {
    /// Shorter than any sync or round trip.
    private static let fineStep = Interval.microseconds(20)

    let script: Script
    var simulation: Simulation { script.simulation }
    private let follower = NodeID(3)

    // MARK: Snapshot transfers

    /// A majority needs a replica whose snapshot transfer a crash has interrupted: first one whose log was empty, and
    /// then one with older entries.
    func electAfterInterruptedTransfers() throws {
        script.kill(follower)
        let queue = try ScriptedQueue(script)
        for _ in 1...2 {
            try interruptTransfer(of: queue)
            let leader = try script.roles(in: queue.group).leader
            script.kill(leader)
            simulation.start(follower)
            try queue.publish(through: follower)
            simulation.start(leader)
            try script.settle()
        }
    }

    /// Loses all disks except that of a follower which was receiving a snapshot.
    func loseMajorityDuringTransfer() throws {
        let queue = try ScriptedQueue(script)
        try queue.publish(through: follower)
        try interruptTransfer(of: queue)
        try loseAll(except: follower)
        simulation.coverage.add(.survivorInTransfer)
    }

    /// Lets the follower fall behind the others' snapshots, and kills it when it has stored a part of one.
    private func interruptTransfer(of queue: ScriptedQueue) throws {
        script.kill(follower)
        try queue.publish(through: NodeID(1))
        let lastIndexBefore = try script.state(of: queue.group, on: NodeID(1)).lastIndex
        try script.wait("the leader has a newer snapshot that refers to messages", within: .seconds(60)) {
            try queue.purge(through: NodeID(1))
            try queue.fill(bytes: Int(64 + random.next(below: 64)) << 10, through: NodeID(1))
            let inspector = try script.inspector(of: queue.group, on: script.roles(in: queue.group).leader)
            let base = inspector.base(of: queue.group)
            return base > lastIndexBefore && inspector.locations(of: queue.group).count { $0.index <= base } >= 2
        }
        simulation.start(follower)
        let disk = simulation.disk(of: follower)
        var inspectedFrame: UInt64 = 0
        try script.wait("a part of a snapshot is stored", within: .seconds(5), step: Self.fineStep) {
            guard let frame = simulation.process(follower)?.log.lastFrame, frame != inspectedFrame else { return false }
            inspectedFrame = frame
            let groups = (try? DirectoryInspection(disk: disk).contents())?.groups.map(\.recovered) ?? []
            return groups.contains { $0.group == queue.group && $0.hasPartOfTransfer }
        }
        script.kill(follower)
    }

    // MARK: Membership changes

    /// All remaining nodes join at once, and the metadata leader is killed while it promotes the first of them.
    func grow() throws {
        let queue = try ScriptedQueue(script)
        let initialMembers = simulation.size
        let leader = try script.roles(in: .topology).leader
        cluster.grow(by: plan.layout.joiners)
        try script.wait("a new node is promoted", invariant: "metadata voters", step: .microseconds(200)) {
            try simulation.raftChecker.voters(script.process(leader), of: .topology).count > initialMembers
        }
        script.kill(leader)
        try queue.publish(through: simulation.nodes[initialMembers])
        simulation.start(leader)
        try script.settle()
    }

    /// Loses all disks except one whose queue log has newer members than its metadata.
    func loseMajorityDuringMove() throws {
        let (metadataLeader, nodes) = try script.roles(in: .topology)
        let queue = try ScriptedQueue(script, members: Array(nodes[...2]))
        let survivor = nodes[1]
        try queue.publish(through: survivor)
        script.cut(metadataLeader, survivor)
        _ = try script.process(metadataLeader)
            .propose(.setQueueMembers(queue.record.id, [nodes[0], survivor, nodes[3]], preferredLeader: nodes[0]))
        try script.wait("the survivor has stored the new members", step: .milliseconds(1)) {
            let state = try script.state(of: queue.group, on: survivor)
            return try state.durable >= state.configurationIndex
                && member(nodes[3], of: queue.group, on: survivor)?.role == .voter
        }
        if try script.process(survivor).shard.topology.queue(group: queue.group)?.members == queue.record.members {
            simulation.coverage.add(.survivorAheadOfMetadata)
        }
        try loseAll(except: survivor)
    }

    /// An empty replica joins a group with a short log. Its leader must not be reported safe to stop while only its own
    /// log has the promotion.
    func checkQuorumDuringPromotion() throws {
        let group = try ScriptedQueue(script).group
        try script.settle()
        let (leader, others) = try script.roles(in: group)
        directories.replaceDisk(of: others[0])
        simulation.start(others[0])
        try script.wait("the new replica is promoted", step: Self.fineStep) {
            let member = try member(others[0], of: group, on: leader)
            return member?.role == .voter && member?.directoryID == simulation.volume(of: others[0]).directoryID
        }
        let state = try script.state(of: group, on: leader)
        if state.configurationIndex > state.commit { simulation.coverage.add(.uncommittedPromotion) }
        try script.require(
            script.process(leader).shard.readiness.groupsThatNeedThisNode(apart: [:]).contains(group),
            invariant: "check quorum", "\(leader) may stop although a promotion in \(group) is not committed")
    }

    /// After a forced recovery, a node replicates the metadata to an empty disk, while the group still lists its lost
    /// disk as a voter. A restart of all nodes makes it forget that the epoch has committed. It must not campaign.
    func restartBesideFormerSelf() throws {
        let (late, stranger, survivors) = (NodeID(1), NodeID(3), [NodeID(4), NodeID(5)])
        _ = try ScriptedQueue(script, members: [stranger] + survivors)
        try script.settle()
        MajorityLoss(simulation: simulation).loseAll(except: survivors)
        simulation.nodesKeptDown = []
        for node in nodes where node != late { simulation.start(node) }
        try script.wait("the new disk has the metadata, and is no member", step: Self.fineStep) {
            guard let state = process(stranger)?.state(of: .topology), state.durable > .zero,
                let member = try member(stranger, of: .topology, on: stranger)
            else { return false }
            return member.directoryID != simulation.volume(of: stranger).directoryID
        }
        for node in nodes { script.kill(node) }
        for node in nodes where node != late { simulation.start(node) }
        simulation.coverage.add(.replacedFormerVoter)
        try script.wait("the new disk is a member", step: .microseconds(200)) {
            let isMember =
                try member(stranger, of: .topology, on: stranger)?.directoryID
                == simulation.volume(of: stranger).directoryID
            try script.require(
                isMember || script.state(of: .topology, on: stranger).role == .follower, invariant: "election",
                "\(stranger) campaigns although it is no member")
            return isMember
        }
        simulation.start(late)
        try script.settle()
    }

    private func member(_ member: NodeID, of group: GroupID, on node: NodeID) throws -> GroupDescriptor.Member? {
        try script.inspector(of: group, on: node).configurations(of: group).last?.descriptor.member(member)
    }

    private func loseAll(except survivor: NodeID) throws {
        MajorityLoss(simulation: simulation).loseAll(except: [survivor])
        try script.require(simulation.coverage[.majorityLoss] > 0, "the metadata of \(survivor) cannot be recovered")
        network.healAll()
        simulation.nodesKeptDown = []
        for node in simulation.nodes { simulation.start(node) }
        try script.settle()
    }
}

extension RecoveredGroup {
    /// Whether a snapshot transfer has begun to write to this log, and has not ended.
    var hasPartOfTransfer: Bool {
        guard let metadata = configuration.flatMap({ try? ReplicaMetadata(decoding: $0) }) else { return false }
        return metadata.unverified.transferredThrough > snapshot?.index ?? .zero
    }
}
