import LogStore
import Primitives
import QueueHost
import Raft
import Replication
import Testing
import Topology

/// A replica that finds a part of its log missing makes good what it had acknowledged before it counts again.
@Suite struct LostLogTests {
    private static let lost = LogIndex(12)

    /// Node 3 had acknowledged up to `lost`, and its store holds nothing of it.
    private func nodes(_ configuration: ShardConfiguration = ShardConfiguration()) -> ToyNodes {
        var group = group(metadata: nil, mayVote: false)
        group.lostThrough = LostLogTests.lost
        return founded([group], configuration)
    }

    private func group(metadata: Bytes?, mayVote: Bool) -> RecoveredGroup {
        RecoveredGroup(
            group: .topology, term: Term(1), vote: NodeID(1),
            created: GroupDescriptor(members: ToyNodes.members, preferredLeader: NodeID(1)).encoded(),
            configuration: metadata, snapshot: nil, entries: [], mayVote: mayVote, mayLead: mayVote)
    }

    private func founded(
        _ groups: [RecoveredGroup], _ configuration: ShardConfiguration = ShardConfiguration()
    ) -> ToyNodes {
        let nodes = ToyNodes(configuration, groups: [NodeID(3): groups])
        nodes.found()
        nodes.advance(milliseconds: 200)
        return nodes
    }

    private func propose(_ count: Int, _ nodes: ToyNodes) {
        for number in 0..<count {
            let name = "\(nodes.now.nanoseconds)-\(number)"
            _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: name)), now: nodes.now)
            nodes.settle()
        }
    }

    /// Declares the queue "q"; returns its virtual host.
    private func declareQueue(ledBy leader: NodeID, _ nodes: ToyNodes) throws -> String {
        let name = try #require(nodes[1].topology.virtualHosts.first?.name)
        nodes.declareQueue(vhost: name, placement: .quorum(members: ToyNodes.nodes, preferredLeader: leader))
        return name
    }

    /// More than a snapshot of the topology holds, so that there is one.
    private func comeAndGo(_ nodes: ToyNodes) {
        for number in 1...40 {
            _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v\(number)")), now: nodes.now)
            nodes.settle()
            _ = nodes[1].propose(.deleteVirtualHost("v\(number)"), now: nodes.now)
            nodes.settle()
        }
        nodes.advance(milliseconds: 2_000)
    }

    private func storedMetadata(_ nodes: ToyNodes) throws -> [LogIndex] {
        try (nodes.records[NodeID(3)] ?? []).compactMap { record in
            guard case .configuration(.topology, let bytes) = record else { return nil }
            return try ReplicaMetadata(decoding: bytes).unverified.lostThrough
        }
    }

    @Test func itVotesWhenAllItMayHaveAcknowledgedIsCommitted() throws {
        let nodes = nodes()
        #expect(try storedMetadata(nodes) == [LostLogTests.lost])
        propose(4, nodes)
        nodes.advance(milliseconds: 100)
        let before = try #require(nodes.topology(of: 3)?.applied)
        #expect(before > .zero && before < LostLogTests.lost)
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.topology(of: 2)?.role != .leader && nodes.topology(of: 3)?.role != .leader)
        nodes.heal(NodeID(1))
        nodes.advance(milliseconds: 1_000)
        propose(12, nodes)
        nodes.advance(milliseconds: 1_000)
        #expect(try #require(nodes.topology(of: 3)?.applied) >= LostLogTests.lost)
        #expect(try storedMetadata(nodes) == [LostLogTests.lost, .zero])
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.topology(of: 2)?.isServing == true || nodes.topology(of: 3)?.isServing == true)
    }

    /// An older copy has forgotten more than its replica metadata says, and may have had any group before.
    @Test func aNodeThatIsHeldBackGetsNoVoteByACommitNorInANewGroup() throws {
        let nodes = nodes()
        nodes[3].trustKeeper.report(.refusedByPeer)
        propose(16, nodes)
        let name = try declareQueue(ledBy: NodeID(1), nodes)
        nodes.advance(milliseconds: 1_000)
        let queue = try #require(nodes[3].topology.queue("q", vhost: name)?.group)
        #expect(try #require(nodes.topology(of: 3)?.applied) >= LostLogTests.lost)
        #expect(nodes.topology(of: 3)?.mayVote == false)
        #expect(nodes[3].replicaState(of: queue)?.mayVote == false)
    }

    @Test func aCandidateThatIsHeldBackDoesNotWinByAVoteOnItsWay() throws {
        let nodes = ToyNodes()
        nodes.stalled = [NodeID(2), NodeID(3)]
        nodes.found()
        for _ in 0..<1_000 where nodes.topology(of: 2)?.vote == nil { nodes.advance(milliseconds: 1) }
        try #require(nodes.topology(of: 2)?.vote == NodeID(1) && nodes.topology(of: 1)?.role == .candidate)
        nodes[1].trustKeeper.report(.refusedByPeer)
        nodes.release(NodeID(2))
        #expect(nodes.topology(of: 1)?.role != .leader && nodes.topology(of: 1)?.commit == .zero)
    }

    /// The leader of a group in which nothing happens learns that the answers count again.
    @Test func itsWordCountsAgainWithoutAnotherEntry() throws {
        let nodes = nodes()
        while try #require(nodes.topology(of: 1)?.commit) < LostLogTests.lost { propose(1, nodes) }
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.topology(of: 3)?.mayVote == true)
        #expect(nodes[1].inspector.counted(of: NodeID(3), in: .topology) == nodes.topology(of: 1)?.commit)
    }

    /// A committed entry of a later term also verifies the log, and the replica forces one in an idle group.
    @Test func itVotesInAGroupWhereNothingHappens() throws {
        let nodes = nodes()
        nodes.advance(milliseconds: 500)
        #expect(nodes.topology(of: 3)?.mayVote == false)
        let term = try #require(nodes.topology(of: 1)?.term)
        nodes.advance(milliseconds: 2_500)
        let state = try #require(nodes.topology(of: 3))
        #expect(state.mayVote && state.commit < LostLogTests.lost && state.term > term)
        #expect(try storedMetadata(nodes) == [LostLogTests.lost, .zero])
        // Nothing of what was there may join what comes.
        let truncations = (nodes.records[NodeID(3)] ?? []).compactMap { record -> LogIndex? in
            if case .truncate(.topology, let from) = record { from } else { nil }
        }
        #expect(truncations == [state.lastIndex.next])
        // Once is enough.
        nodes.advance(milliseconds: 3_000)
        #expect(nodes.topology(of: 3)?.term == state.term)
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.topology(of: 2)?.isServing == true || nodes.topology(of: 3)?.isServing == true)
    }

    /// The snapshot that makes it whole brings a queue that it is to lead, whose first campaign is a step of its own.
    @Test func aSnapshotThatBringsAQueueToLeadSettlesItNonetheless() throws {
        let configuration = ToyNodes.snapshotsOften
        let nodes = nodes(configuration)
        nodes.cut(NodeID(3))
        propose(1, nodes)
        let name = try declareQueue(ledBy: NodeID(3), nodes)
        comeAndGo(nodes)
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 1_000)
        let isInstalled = nodes.events[NodeID(3), default: []].contains {
            if case .snapshotInstalled(.topology, _, _) = $0 { true } else { false }
        }
        #expect(isInstalled && nodes[3].topology.queue("q", vhost: name) != nil)
        #expect(nodes.topology(of: 3)?.mayVote == true)
    }

    /// An interrupted transfer loses no acknowledged entry, so that replica and an intact one form a majority.
    @Test func anInterruptedTransferCostsNoVote() {
        let nodes = ToyNodes(groups: [
            NodeID(3): [
                group(
                    metadata: ReplicaMetadata(UnverifiedLogRange(transferredThrough: LogIndex(100))).encoded(),
                    mayVote: true)
            ]
        ])
        nodes.found()
        nodes.cut(NodeID(2))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.topology(of: 1)?.isServing == true)
        propose(4, nodes)
        #expect(nodes.topology(of: 1)?.applied == nodes.topology(of: 1)?.commit)
        // It leads when everything that came is known to be committed, not before.
        nodes.heal(NodeID(2))
        nodes.advance(milliseconds: 500)
        nodes.cut(NodeID(1))
        nodes.cut(NodeID(2))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.topology(of: 3)?.role == .follower)
    }

    /// Entries without their beginning are a transfer's only where one is noted.
    @Test(arguments: [UnverifiedLogRange.none, UnverifiedLogRange(transferredThrough: LogIndex(9))])
    func strayEntriesCostTheVoteUnlessATransferLeftThem(unverified: UnverifiedLogRange) {
        var found = group(metadata: ReplicaMetadata(unverified).encoded(), mayVote: true)
        found.strayThrough = LogIndex(6)
        #expect(ToyNodes(groups: [NodeID(3): [found]]).topology(of: 3)?.mayVote == (unverified != .none))
    }

    /// The new leader has brought its whole log, and ends before it can tell of a commit: nobody else can be elected.
    @Test func aLogThatALeaderHasGoneOverMayLeadWithoutACommit() throws {
        var found = group(
            metadata: ReplicaMetadata(UnverifiedLogRange(transferredThrough: LogIndex(1))).encoded(), mayVote: true)
        found.term = .zero
        found.vote = nil
        let nodes = ToyNodes(groups: [NodeID(3): [found]])
        nodes.found()
        nodes.cut(NodeID(1))
        // The vote waits for the disk, so that the leader's own can be stopped before its first entry.
        nodes.stalled.insert(NodeID(3))
        for _ in 0..<1_000 where nodes.topology(of: 3)?.vote == nil { nodes.advance(milliseconds: 1) }
        try #require(nodes.topology(of: 3)?.vote == NodeID(2))
        nodes.stalled.insert(NodeID(2))
        nodes.release(NodeID(3))
        let state = try #require(nodes.topology(of: 3))
        try #require(state.durable == LogIndex(1) && state.commit == .zero)
        nodes.cut(NodeID(2))
        nodes.heal(NodeID(1))
        // Healing has told node 1 that node 2 is there.
        nodes.cut(NodeID(2))
        nodes.advance(milliseconds: 5_000)
        #expect(nodes.topology(of: 3)?.isServing == true)
    }

    /// A crash can follow the snapshot that verifies the log before that is recorded, and no commit may come later.
    @Test func whatASnapshotCoversIsNotInDoubt() throws {
        let configuration = ToyNodes.snapshotsOften
        let nodes = ToyNodes(configuration)
        nodes.found()
        comeAndGo(nodes)
        let snapshot = try #require(nodes.topologySnapshot(of: NodeID(3)))
        func restart(_ unverified: UnverifiedLogRange) throws -> (state: ReplicaState, doubts: [UnverifiedLogRange]) {
            var group = group(metadata: ReplicaMetadata(unverified).encoded(), mayVote: true)
            group.snapshot = snapshot
            let store = RecoveredStore(
                storeID: ToyNodes.store(NodeID(3)), incarnation: Incarnation(2), isFresh: false, mayVote: true,
                groups: [group], removedGroups: [])
            let shard = Shard(
                node: NodeID(3), peers: [NodeID(1), NodeID(2)], recovered: store, configuration: configuration,
                services: [QueueService.self],
                seed: 1, now: nodes.now)
            let records = shard.flush(now: nodes.now, wall: .zero).records
            let doubts = records.compactMap { record -> UnverifiedLogRange? in
                guard case .configuration(.topology, let bytes) = record else { return nil }
                return try? ReplicaMetadata(decoding: bytes).unverified
            }
            return (try #require(shard.replicaState(of: .topology)), doubts)
        }
        for unverified in [
            UnverifiedLogRange(transferredThrough: snapshot.index), UnverifiedLogRange(lostThrough: snapshot.index),
        ] {
            let (state, doubts) = try restart(unverified)
            #expect(state.mayVote && state.isJoined && doubts == [.none])
        }
        let (state, doubts) = try restart(UnverifiedLogRange(lostThrough: snapshot.index.next))
        #expect(!state.mayVote && doubts.isEmpty)
    }

    /// The records of creation of the topology and of its queues are damaged: the snapshot of the metadata says again
    /// who they are.
    @Test func queuesComeBackWithAMetadataThatLostItsRecordOfCreation() throws {
        let configuration = ToyNodes.snapshotsOften
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 200)
        propose(1, nodes)
        let name = try declareQueue(ledBy: NodeID(1), nodes)
        comeAndGo(nodes)
        let queue = try #require(nodes[3].topology.queue("q", vhost: name)?.group)
        var topology = group(metadata: nil, mayVote: false)
        topology.created = nil
        topology.snapshot = nodes.topologySnapshot(of: NodeID(3))
        let store = RecoveredStore(
            storeID: ToyNodes.store(NodeID(3)), incarnation: Incarnation(2), isFresh: false, mayVote: true,
            groups: [topology], removedGroups: [])
        let shard = Shard(
            node: NodeID(3), peers: [NodeID(1), NodeID(2)], recovered: store, configuration: configuration,
            services: [QueueService.self], seed: 1,
            now: nodes.now)
        #expect(shard.replicaGroups.isEmpty)
        shard.found(members: ToyNodes.members, now: nodes.now)
        #expect(shard.replicaGroups == [.topology, queue])
    }

    /// Its entries are needed where they stand, and nowhere else.
    @Test func aLogWithoutItsRecordOfCreationCanBeMoved() {
        func location(_ segment: UInt32, _ index: UInt64) -> EntryLocation {
            EntryLocation(
                group: .topology, index: LogIndex(index), term: Term(1), segment: segment, offset: 0, length: 100,
                checksum: 0)
        }
        var found = group(metadata: nil, mayVote: true)
        found.created = nil
        found.entries = [location(1, 1), location(1, 2)]
        let nodes = ToyNodes(groups: [NodeID(3): [found]])
        #expect(nodes[3].lifecycle.isLive([location(1, 1), location(1, 2), location(2, 1)]) == [true, true, false])
        nodes[3].lifecycle.relocated([Relocation(from: location(1, 1), to: location(2, 1))], now: nodes.now)
        #expect(nodes[3].lifecycle.isLive([location(1, 1), location(1, 2), location(2, 1)]) == [false, true, true])
    }

    /// The replica of a queue that was created and deleted while its node knew neither, and that its disk holds.
    @Test func aSnapshotThatNeverToldOfAQueueRemovesIt() throws {
        let configuration = ToyNodes.snapshotsOften
        func declared(_ groups: [NodeID: [RecoveredGroup]]) throws -> (ToyNodes, GroupID) {
            let nodes = ToyNodes(configuration, groups: groups)
            nodes.found()
            nodes.advance(milliseconds: 200)
            nodes.cut(NodeID(3))
            propose(1, nodes)
            let name = try declareQueue(ledBy: NodeID(1), nodes)
            let queue = try #require(nodes[1].topology.queue("q", vhost: name)?.group)
            _ = nodes[1].propose(.deleteQueue(vhost: name, name: "q", expected: nil), now: nodes.now)
            comeAndGo(nodes)
            return (nodes, queue)
        }
        let (_, queue) = try declared([:])
        let found = [GroupID.topology, queue].map { id in
            var group = group(metadata: nil, mayVote: true)
            group.group = id
            return group
        }
        let (nodes, same) = try declared([NodeID(3): found])
        try #require(same == queue && nodes[3].replicaGroups == [.topology, queue])
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes[3].replicaGroups == [.topology])
    }

    // MARK: Replica metadata

    /// The record that replaces damaged metadata must not rule out an interrupted transfer or changed members.
    @Test func aDamagedNoteStaysOneOverStarts() throws {
        var nodes = founded([group(metadata: Bytes(), mayVote: false)])
        #expect(nodes.topology(of: 3)?.mayVote == false)
        let record = DamagedRecord(.configuration, group: .topology, segment: 1, offset: 0)
        nodes[3].repair.scrubbed(ScrubReport(segment: 1, bytes: 0, records: [record]), now: nodes.now)
        nodes.settle()
        let storedMetadata = (nodes.records[NodeID(3)] ?? []).compactMap { record -> Bytes? in
            if case .configuration(.topology, let bytes) = record { bytes } else { nil }
        }
        let metadata = try #require(storedMetadata.last)
        nodes = founded([group(metadata: metadata, mayVote: true)])
        // Nor does a later term say who the members are.
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 1_000)
        nodes.heal(NodeID(1))
        nodes.advance(milliseconds: 1_000)
        #expect(try #require(nodes.topology(of: 3)?.term) > Term(1))
        propose(20, nodes)
        nodes.advance(milliseconds: 500)
        #expect(try #require(nodes.topology(of: 3)?.applied) >= LogIndex(20))
        #expect(nodes.topology(of: 3)?.mayVote == false)
        #expect(nodes[3].readiness.votelessReplicas == 1)
        // Its leader repeats it when the copy goes on saying that its word does not count.
        nodes.advance(milliseconds: 25_000)
        #expect(nodes.topology(of: 3)?.mayVote == true)
        #expect(nodes[3].readiness.votelessReplicas == 0)
    }

    /// The replica's own entry of an old branch lies under one of an earlier term.
    private func withFallingTerms(_ unverified: UnverifiedLogRange) -> ToyNodes {
        var found = group(metadata: ReplicaMetadata(unverified).encoded(), mayVote: true)
        found.term = Term(3)
        found.entries = [(1, 1), (2, 3), (3, 2)].map { index, term in
            EntryLocation(
                group: .topology, index: LogIndex(index), term: Term(term), segment: 1, offset: 0, length: 100,
                checksum: 0)
        }
        return ToyNodes(groups: [NodeID(3): [found]])
    }

    @Test func fallingTermsOfAnInterruptedTransferCostNoVote() throws {
        let nodes = withFallingTerms(UnverifiedLogRange(transferredThrough: LogIndex(3)))
        let state = try #require(nodes.topology(of: 3))
        #expect(state.mayVote && !state.isJoined && state.lastIndex == LogIndex(2))
        nodes.found()
        nodes.advance(milliseconds: 200)
        propose(6, nodes)
        nodes.advance(milliseconds: 500)
        #expect(nodes.topology(of: 3)?.isJoined == true)
    }

    @Test(arguments: [
        UnverifiedLogRange.none, UnverifiedLogRange(transferredThrough: LogIndex(3), lostThrough: LogIndex(3)),
    ])
    func termsThatFallForAnotherReasonCostTheVote(unverified: UnverifiedLogRange) {
        #expect(withFallingTerms(unverified).topology(of: 3)?.mayVote == false)
    }

    /// What a later start could take for the continuation of the log goes before the log grows.
    @Test func anInterruptedTransferIsCutOffAtTheStart() {
        let nodes = withFallingTerms(UnverifiedLogRange(transferredThrough: LogIndex(3)))
        let cuts = nodes[3].flush(now: nodes.now, wall: .zero).records.compactMap { record -> LogIndex? in
            if case .truncate(.topology, let from) = record { from } else { nil }
        }
        #expect(cuts == [LogIndex(3)])
    }

    /// The same where the transfer's entries have terms that may follow: the log seems whole, the snapshot finds its
    /// last entry there, and yet what lies below may be another branch.
    @Test func aSnapshotOverALogInDoubtIsMarked() throws {
        func installed(over found: RecoveredGroup) throws -> SnapshotMark {
            let nodes = ToyNodes(ToyNodes.snapshotsOften, groups: [NodeID(3): [found]])
            nodes.cut(NodeID(3))
            nodes.found()
            nodes.advance(milliseconds: 200)
            propose(1, nodes)
            comeAndGo(nodes)
            nodes.heal(NodeID(3))
            nodes.advance(milliseconds: 1_000)
            let marks = (nodes.records[NodeID(3)] ?? []).compactMap { record -> SnapshotMark? in
                guard case .snapshotCurrent(let mark) = record, mark.group == .topology else { return nil }
                return mark
            }
            return try #require(marks.first)
        }
        let first = try installed(over: group(metadata: nil, mayVote: true))
        #expect(first.replacesLog)
        var found = group(
            metadata: ReplicaMetadata(UnverifiedLogRange(transferredThrough: first.index)).encoded(), mayVote: true)
        found.term = first.term
        found.entries = (1...first.index.rawValue).map { index in
            EntryLocation(
                group: .topology, index: LogIndex(index), term: first.term, segment: 1, offset: 0, length: 100,
                checksum: 0)
        }
        let second = try installed(over: found)
        #expect(second.index == first.index && second.term == first.term && second.replacesLog)
    }

    /// The branch that a leader's snapshot replaced may outlast its mark on the disk, and must not come back when a
    /// later snapshot is damaged.
    @Test func theSnapshotsBehindOneThatReplacedALogAreMarkedToo() {
        let nodes = ToyNodes(ToyNodes.snapshotsOften)
        func marks(_ node: UInt16) -> [Bool] {
            (nodes.records[NodeID(node)] ?? []).compactMap { record in
                if case .snapshotCurrent(let mark) = record { mark.replacesLog } else { nil }
            }
        }
        nodes.found()
        nodes.advance(milliseconds: 200)
        nodes.cut(NodeID(3))
        comeAndGo(nodes)
        nodes.heal(NodeID(3))
        comeAndGo(nodes)
        let before = marks(3).count
        nodes.restart()
        nodes.readAll()
        nodes.advance(milliseconds: 1_000)
        comeAndGo(nodes)
        #expect(before > 1 && marks(3).count > before && !marks(3).contains(false))
        #expect(!marks(1).isEmpty && !marks(1).contains(true))
    }
}
