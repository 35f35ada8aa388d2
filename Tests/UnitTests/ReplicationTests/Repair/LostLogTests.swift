import LogStore
import Primitives
import QueueHost
import Raft
import Replication
import Testing
import Topology

/// A replica that has lost part of its log votes again only after it has regained everything that it may have
/// acknowledged. Until then, that range of its log is "unverified".
@Suite struct LostLogTests {
    private static let lost = LogIndex(12)

    /// Returns a cluster in which node 3 had acknowledged entries up to `lost` and now has none of them.
    private func nodes(_ configuration: ShardConfiguration = ShardConfiguration()) -> ToyNodes {
        var group = group(metadata: nil, mayVote: false)
        group.lostThrough = LostLogTests.lost
        return makeCluster([group], configuration)
    }

    private func group(metadata: Bytes?, mayVote: Bool) -> RecoveredGroup {
        RecoveredGroup(
            group: .topology, term: Term(1), vote: NodeID(1),
            created: GroupDescriptor(members: ToyNodes.members, preferredLeader: NodeID(1)).encoded(),
            configuration: metadata, snapshot: nil, entries: [], mayVote: mayVote, mayLead: mayVote)
    }

    private func makeCluster(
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
            nodes.runUntilIdle()
        }
    }

    /// Declares the queue "q"; returns its virtual host.
    private func declareQueue(ledBy leader: NodeID, _ nodes: ToyNodes) throws -> String {
        let name = try #require(nodes[1].topology.virtualHosts.first?.name)
        nodes.declareQueue(vhost: name, placement: .quorum(members: ToyNodes.nodes, preferredLeader: leader))
        return name
    }

    /// Creates and deletes enough virtual hosts to trigger a topology snapshot.
    private func forceSnapshot(_ nodes: ToyNodes) {
        for number in 1...40 {
            _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v\(number)")), now: nodes.now)
            nodes.runUntilIdle()
            _ = nodes[1].propose(.deleteVirtualHost("v\(number)"), now: nodes.now)
            nodes.runUntilIdle()
        }
        nodes.advance(milliseconds: 2_000)
    }

    /// The successive values on disk. The record is also rewritten for the start histories.
    private func storedMetadata(_ nodes: ToyNodes) throws -> [LogIndex] {
        try (nodes.records[NodeID(3)] ?? []).reduce(into: []) { values, record in
            guard case .configuration(.topology, let bytes) = record else { return }
            let value = try ReplicaMetadata(decoding: bytes).unverified.lostThrough
            if value != values.last { values.append(value) }
        }
    }

    @Test func replicaVotesOnceLostRangeIsCommitted() throws {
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

    /// A rolled-back directory has lost more than its replica metadata says, and may have held any group before.
    @Test func rolledBackNodeCannotVoteAfterCommitOrInNewGroup() throws {
        let nodes = nodes()
        nodes[3].trustEnforcer.report(.refusedByPeer)
        propose(16, nodes)
        let name = try declareQueue(ledBy: NodeID(1), nodes)
        nodes.advance(milliseconds: 1_000)
        let queue = try #require(nodes[3].topology.queue("q", vhost: name)?.group)
        #expect(try #require(nodes.topology(of: 3)?.applied) >= LostLogTests.lost)
        #expect(nodes.topology(of: 3)?.mayVote == false)
        #expect(nodes[3].replicaState(of: queue)?.mayVote == false)
    }

    @Test func rolledBackCandidateDoesNotWinWithInFlightVote() throws {
        let nodes = ToyNodes()
        nodes.stalled = [NodeID(2), NodeID(3)]
        nodes.found()
        for _ in 0..<1_000 where nodes.topology(of: 2)?.vote == nil { nodes.advance(milliseconds: 1) }
        try #require(nodes.topology(of: 2)?.vote == NodeID(1) && nodes.topology(of: 1)?.role == .candidate)
        nodes[1].trustEnforcer.report(.refusedByPeer)
        nodes.release(NodeID(2))
        #expect(nodes.topology(of: 1)?.role != .leader && nodes.topology(of: 1)?.commit == .zero)
    }

    /// The leader of an idle group must learn that the replica's acknowledgements count again.
    @Test func acknowledgementsCountAgainWithoutNewEntry() throws {
        let nodes = nodes()
        while try #require(nodes.topology(of: 1)?.commit) < LostLogTests.lost { propose(1, nodes) }
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.topology(of: 3)?.mayVote == true)
        #expect(nodes[1].inspector.commitMatch(of: NodeID(3), in: .topology) == nodes.topology(of: 1)?.commit)
    }

    /// A committed entry of a later term also verifies the log, and the replica forces one in an idle group.
    @Test func replicaRegainsVoteInIdleGroup() throws {
        let nodes = nodes()
        nodes.advance(milliseconds: 500)
        #expect(nodes.topology(of: 3)?.mayVote == false)
        let term = try #require(nodes.topology(of: 1)?.term)
        nodes.advance(milliseconds: 2_500)
        let state = try #require(nodes.topology(of: 3))
        #expect(state.mayVote && state.commit < LostLogTests.lost && state.term > term)
        #expect(try storedMetadata(nodes) == [LostLogTests.lost, .zero])
        // The truncation keeps remnants of the old log from being joined to new entries.
        let truncations = (nodes.records[NodeID(3)] ?? []).compactMap { record -> LogIndex? in
            if case .truncate(.topology, let from) = record { from } else { nil }
        }
        #expect(truncations == [state.lastIndex.next])
        // The replica forces only one new term.
        nodes.advance(milliseconds: 3_000)
        #expect(nodes.topology(of: 3)?.term == state.term)
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.topology(of: 2)?.isServing == true || nodes.topology(of: 3)?.isServing == true)
    }

    /// The snapshot that verifies the log also creates a queue that this node should lead, which starts a campaign.
    @Test func snapshotThatCreatesQueueToLeadStillRestoresVote() throws {
        let configuration = ToyNodes.frequentSnapshots
        let nodes = nodes(configuration)
        nodes.cut(NodeID(3))
        propose(1, nodes)
        let name = try declareQueue(ledBy: NodeID(3), nodes)
        forceSnapshot(nodes)
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 1_000)
        let isInstalled = nodes.events[NodeID(3), default: []].contains {
            if case .snapshotInstalled(.topology, _, _) = $0 { true } else { false }
        }
        #expect(isInstalled && nodes[3].topology.queue("q", vhost: name) != nil)
        #expect(nodes.topology(of: 3)?.mayVote == true)
    }

    /// An interrupted transfer loses no acknowledged entry, so that replica and an intact one form a majority.
    @Test func interruptedTransferKeepsVotingRight() {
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
        // The replica must not lead until all transferred entries are known to be committed.
        nodes.heal(NodeID(2))
        nodes.advance(milliseconds: 500)
        nodes.cut(NodeID(1))
        nodes.cut(NodeID(2))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.topology(of: 3)?.role == .follower)
    }

    /// Entries after a gap are attributed to a transfer only if the replica metadata records one.
    @Test(arguments: [UnverifiedLogRange.none, UnverifiedLogRange(transferredThrough: LogIndex(9))])
    func strayEntriesDisableVotingUnlessLeftByTransfer(unverified: UnverifiedLogRange) {
        var found = group(metadata: ReplicaMetadata(unverified).encoded(), mayVote: true)
        found.orphanedEntriesThrough = LogIndex(6)
        #expect(ToyNodes(groups: [NodeID(3): [found]]).topology(of: 3)?.mayVote == (unverified != .none))
    }

    /// A new leader replicates its whole log and fails before it announces a commit. Only node 3 can be elected.
    @Test func logVerifiedByLeaderMayLeadWithoutCommit() throws {
        var found = group(
            metadata: ReplicaMetadata(UnverifiedLogRange(transferredThrough: LogIndex(1))).encoded(), mayVote: true)
        found.term = .zero
        found.vote = nil
        let nodes = ToyNodes(groups: [NodeID(3): [found]])
        nodes.found()
        nodes.cut(NodeID(1))
        // Delay the vote, so that the new leader's disk can be stalled before its first entry.
        nodes.stalled.insert(NodeID(3))
        for _ in 0..<1_000 where nodes.topology(of: 3)?.vote == nil { nodes.advance(milliseconds: 1) }
        try #require(nodes.topology(of: 3)?.vote == NodeID(2))
        nodes.stalled.insert(NodeID(2))
        nodes.release(NodeID(3))
        let state = try #require(nodes.topology(of: 3))
        try #require(state.durable == LogIndex(1) && state.commit == .zero)
        nodes.cut(NodeID(2))
        nodes.heal(NodeID(1))
        // `heal` has also reconnected node 1 to node 2.
        nodes.cut(NodeID(2))
        nodes.advance(milliseconds: 5_000)
        #expect(nodes.topology(of: 3)?.isServing == true)
    }

    /// A crash can follow the snapshot that verifies the log before that is recorded, and no commit may come later.
    @Test func unverifiedRangeCoveredBySnapshotIsCleared() throws {
        let configuration = ToyNodes.frequentSnapshots
        let nodes = ToyNodes(configuration)
        nodes.found()
        forceSnapshot(nodes)
        let snapshot = try #require(nodes.topologySnapshot(of: NodeID(3)))
        func restart(_ unverified: UnverifiedLogRange) throws -> (state: ReplicaState, ranges: [UnverifiedLogRange]) {
            var group = group(metadata: ReplicaMetadata(unverified).encoded(), mayVote: true)
            group.snapshot = snapshot
            let recoveredDirectory = RecoveredDirectory(
                directoryID: ToyNodes.directoryID(NodeID(3)), incarnation: Incarnation(2), isFresh: false,
                mayVote: true,
                groups: [group], removedGroups: [])
            let shard = Shard(
                node: NodeID(3), peers: [NodeID(1), NodeID(2)], recovered: recoveredDirectory,
                configuration: configuration,
                services: [QueueService.self],
                seed: 1, now: nodes.now)
            let records = shard.flush(now: nodes.now, wall: .zero).records
            let ranges = records.compactMap { record -> UnverifiedLogRange? in
                guard case .configuration(.topology, let bytes) = record else { return nil }
                return try? ReplicaMetadata(decoding: bytes).unverified
            }
            return (try #require(shard.replicaState(of: .topology)), ranges)
        }
        for unverified in [
            UnverifiedLogRange(transferredThrough: snapshot.index), UnverifiedLogRange(lostThrough: snapshot.index),
        ] {
            let (state, ranges) = try restart(unverified)
            #expect(state.mayVote && state.isLogVerified && !ranges.isEmpty && ranges.allSatisfy { $0 == .none })
        }
        let (state, ranges) = try restart(UnverifiedLogRange(lostThrough: snapshot.index.next))
        #expect(!state.mayVote && ranges.allSatisfy { $0.lostThrough == snapshot.index.next })
    }

    /// The creation records of the metadata group and its queues are damaged. The metadata snapshot restores the
    /// queues.
    @Test func queuesAreRestoredAfterMetadataLosesCreationRecord() throws {
        let configuration = ToyNodes.frequentSnapshots
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 200)
        propose(1, nodes)
        let name = try declareQueue(ledBy: NodeID(1), nodes)
        forceSnapshot(nodes)
        let queue = try #require(nodes[3].topology.queue("q", vhost: name)?.group)
        var topology = group(metadata: nil, mayVote: false)
        topology.created = nil
        topology.snapshot = nodes.topologySnapshot(of: NodeID(3))
        let recoveredDirectory = RecoveredDirectory(
            directoryID: ToyNodes.directoryID(NodeID(3)), incarnation: Incarnation(2), isFresh: false, mayVote: true,
            groups: [topology], removedGroups: [])
        let shard = Shard(
            node: NodeID(3), peers: [NodeID(1), NodeID(2)], recovered: recoveredDirectory, configuration: configuration,
            services: [QueueService.self], seed: 1,
            now: nodes.now)
        #expect(shard.groups.isEmpty)
        shard.createMetadataGroup(members: ToyNodes.members, now: nodes.now)
        #expect(shard.groups == [.topology, queue])
    }

    /// Reclamation must still see the group's entries as live, and only at their current locations.
    @Test func entriesOfGroupWithoutCreationRecordCanBeRelocated() {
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
        nodes[3].at(nodes.now).lifecycle.relocated([Relocation(from: location(1, 1), to: location(2, 1))])
        #expect(nodes[3].lifecycle.isLive([location(1, 1), location(1, 2), location(2, 1)]) == [false, true, true])
    }

    /// The disk holds a replica of a queue whose creation and deletion the node's metadata both missed.
    @Test func snapshotRemovesReplicaOfQueueThatNodeNeverSawCreated() throws {
        let configuration = ToyNodes.frequentSnapshots
        func clusterWithQueue(_ groups: [NodeID: [RecoveredGroup]]) throws -> (ToyNodes, GroupID) {
            let nodes = ToyNodes(configuration, groups: groups)
            nodes.found()
            nodes.advance(milliseconds: 200)
            nodes.cut(NodeID(3))
            propose(1, nodes)
            let name = try declareQueue(ledBy: NodeID(1), nodes)
            let queue = try #require(nodes[1].topology.queue("q", vhost: name)?.group)
            _ = nodes[1].propose(.deleteQueue(vhost: name, name: "q", expected: nil), now: nodes.now)
            forceSnapshot(nodes)
            return (nodes, queue)
        }
        let (_, queue) = try clusterWithQueue([:])
        let found = [GroupID.topology, queue].map { id in
            var group = group(metadata: nil, mayVote: true)
            group.group = id
            return group
        }
        let (nodes, same) = try clusterWithQueue([NodeID(3): found])
        try #require(same == queue && nodes[3].groups == [.topology, queue])
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes[3].groups == [.topology])
    }

    // MARK: Replica metadata

    /// The record that replaces damaged metadata must not rule out an interrupted transfer or changed members.
    @Test func damagedReplicaMetadataDisablesVotingAcrossRestarts() throws {
        var nodes = makeCluster([group(metadata: Bytes(), mayVote: false)])
        #expect(nodes.topology(of: 3)?.mayVote == false)
        let record = DamagedRecord(.configuration, group: .topology, segment: 1, offset: 0)
        nodes[3].at(nodes.now).repair.scrubbed(ScrubReport(segment: 1, bytes: 0, records: [record]))
        nodes.runUntilIdle()
        let storedMetadata = (nodes.records[NodeID(3)] ?? []).compactMap { record -> Bytes? in
            if case .configuration(.topology, let bytes) = record { bytes } else { nil }
        }
        let metadata = try #require(storedMetadata.last)
        nodes = makeCluster([group(metadata: metadata, mayVote: true)])
        // A later term does not help either, because it does not reveal the members.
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
        // The leader resends the configuration if the replica keeps replying without a voting right.
        nodes.advance(milliseconds: 25_000)
        #expect(nodes.topology(of: 3)?.mayVote == true)
        #expect(nodes[3].readiness.votelessReplicas == 0)
    }

    /// Returns a cluster in which the log of node 3 has an entry of term 3 followed by one of term 2.
    private func withDecreasingTerms(_ unverified: UnverifiedLogRange) -> ToyNodes {
        var found = group(metadata: ReplicaMetadata(unverified).encoded(), mayVote: true)
        found.term = Term(3)
        found.entries = [(1, 1), (2, 3), (3, 2)].map { index, term in
            EntryLocation(
                group: .topology, index: LogIndex(index), term: Term(term), segment: 1, offset: 0, length: 100,
                checksum: 0)
        }
        return ToyNodes(groups: [NodeID(3): [found]])
    }

    @Test func decreasingTermsFromInterruptedTransferKeepVotingRight() throws {
        let nodes = withDecreasingTerms(UnverifiedLogRange(transferredThrough: LogIndex(3)))
        let state = try #require(nodes.topology(of: 3))
        #expect(state.mayVote && !state.isLogVerified && state.lastIndex == LogIndex(2))
        nodes.found()
        nodes.advance(milliseconds: 200)
        propose(6, nodes)
        nodes.advance(milliseconds: 500)
        #expect(nodes.topology(of: 3)?.isLogVerified == true)
    }

    @Test(arguments: [
        UnverifiedLogRange.none, UnverifiedLogRange(transferredThrough: LogIndex(3), lostThrough: LogIndex(3)),
    ])
    func decreasingTermsWithoutTransferDisableVoting(unverified: UnverifiedLogRange) {
        #expect(withDecreasingTerms(unverified).topology(of: 3)?.mayVote == false)
    }

    /// The stray entries must be removed before the log grows, or a later restart could take them for part of the log.
    @Test func interruptedTransferIsTruncatedAtRestart() {
        let nodes = withDecreasingTerms(UnverifiedLogRange(transferredThrough: LogIndex(3)))
        let truncationIndexes = nodes[3].flush(now: nodes.now, wall: .zero).records.compactMap { record -> LogIndex? in
            if case .truncate(.topology, let from) = record { from } else { nil }
        }
        #expect(truncationIndexes == [LogIndex(3)])
    }

    /// If the transfer's entries have plausible terms, the log looks intact and has the snapshot's last entry. The
    /// earlier entries may still be from a divergent log.
    @Test func snapshotOverUnverifiedLogIsMarkedAsReplacingLog() throws {
        func installedSnapshotMark(over found: RecoveredGroup) throws -> SnapshotCommit {
            let nodes = ToyNodes(ToyNodes.frequentSnapshots, groups: [NodeID(3): [found]])
            nodes.cut(NodeID(3))
            nodes.found()
            nodes.advance(milliseconds: 200)
            propose(1, nodes)
            forceSnapshot(nodes)
            nodes.heal(NodeID(3))
            nodes.advance(milliseconds: 1_000)
            let marks = (nodes.records[NodeID(3)] ?? []).compactMap { record -> SnapshotCommit? in
                guard case .snapshotCurrent(let mark) = record, mark.group == .topology else { return nil }
                return mark
            }
            return try #require(marks.first)
        }
        let first = try installedSnapshotMark(over: group(metadata: nil, mayVote: true))
        #expect(first.replacesLog)
        var found = group(
            metadata: ReplicaMetadata(UnverifiedLogRange(transferredThrough: first.index)).encoded(), mayVote: true)
        found.term = first.term
        found.entries = (1...first.index.rawValue).map { index in
            EntryLocation(
                group: .topology, index: LogIndex(index), term: first.term, segment: 1, offset: 0, length: 100,
                checksum: 0)
        }
        let second = try installedSnapshotMark(over: found)
        #expect(second.index == first.index && second.term == first.term && second.replacesLog)
    }

    /// The entries that a leader's snapshot replaced may stay on disk longer than the snapshot's mark. They must not be
    /// recovered if a later snapshot is damaged.
    @Test func laterSnapshotsInheritReplacesLogFlag() {
        let nodes = ToyNodes(ToyNodes.frequentSnapshots)
        func marks(_ node: UInt16) -> [Bool] {
            (nodes.records[NodeID(node)] ?? []).compactMap { record in
                if case .snapshotCurrent(let mark) = record { mark.replacesLog } else { nil }
            }
        }
        nodes.found()
        nodes.advance(milliseconds: 200)
        nodes.cut(NodeID(3))
        forceSnapshot(nodes)
        let own = marks(3).count
        nodes.heal(NodeID(3))
        forceSnapshot(nodes)
        let before = marks(3).count
        nodes.restart()
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 1_000)
        forceSnapshot(nodes)
        #expect(before > own + 1 && marks(3).count > before && !marks(3).dropFirst(own).contains(false))
        #expect(!marks(1).isEmpty && !marks(1).contains(true))
    }
}
