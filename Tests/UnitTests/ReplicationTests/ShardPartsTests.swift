import LogStore
import Primitives
import Replication
import Testing

/// Small decision-making components of a shard, tested in isolation.
@Suite struct ShardPartsTests {
    private let start = Instant.zero + .seconds(1)
    private let delay = Interval.milliseconds(100)

    @Test func deferrableRecordsAreHeldUntilOldestIsDue() {
        var recordDeferral = RecordDeferral()
        let stays = [0, 99, 100].enumerated().map { (count, age: UInt64) in
            recordDeferral.addDeferrable()
            return recordDeferral.holds(count + 1, bytes: 10, now: start + .milliseconds(age), delay: delay)
        }
        #expect(stays == [true, true, false] && recordDeferral.until == .distantFuture)
    }

    @Test(arguments: [(2, 10), (1, 1 << 20)])
    func heldRecordsAreReleasedByUrgentRecordOrSize(count: Int, bytes: Int) {
        var recordDeferral = RecordDeferral()
        recordDeferral.addDeferrable()
        let stays = recordDeferral.holds(count, bytes: bytes, now: start, delay: delay)
        let nextStays = recordDeferral.holds(1, bytes: 10, now: start, delay: delay)
        #expect(!stays && !nextStays)
    }

    @Test func preferredLeaderTransfersAreDelayedAndBatched() {
        var returns = PreferredLeaderTransfers()
        returns.expect(NodeID(2), at: start)
        #expect(returns.next == start)
        let nodes = [.zero, start, start].map { returns.popNode(due: $0) }
        #expect(nodes == [nil, NodeID(2), nil])
        let groups = (1...20).map { GroupID(UInt64($0)) }
        returns.add(groups, now: start)
        let taken = [start, start, start + delay].map { returns.takeGroups(due: $0, pause: delay) }
        #expect(taken == [Array(groups[..<16]), [], Array(groups[16...])])
        #expect(returns.next == .distantFuture)
    }

    @Test(arguments: [2, 3, 4, 8], 1...8)
    func evenlySpacedGroupIDsSpreadOverShards(shards: Int, step: Int) {
        let layout = ShardLayout(shards: shards)
        let hosts = (0..<16 * shards).map { layout.shard(of: GroupID(UInt64(11 + $0 * step))) }
        for shard in 1...shards { #expect((12...20).contains(hosts.count { $0 == shard })) }
    }

    @Test func laggingReplicaNeedsOnlyFirstObservedCommitIndex() {
        var laggingReplicas = LaggingReplicas()
        let group = GroupID(5)
        laggingReplicas.insert(group)
        laggingReplicas.update(group, has: LogIndex(3), of: LogIndex(10))
        laggingReplicas.update(group, has: LogIndex(9), of: LogIndex(20))
        #expect(laggingReplicas.groups == [group])
        laggingReplicas.update(group, has: LogIndex(10), of: LogIndex(30))
        #expect(laggingReplicas.groups.isEmpty)
    }

    @Test func scrubReadsOneGroupAtATimeAndContinuesAfterDamage() {
        let locations = zip([5, 5, 5, 6] as [UInt64], UInt64(1)...).map { group, index in
            EntryLocation(
                group: GroupID(group), index: LogIndex(index), term: Term(1), segment: 1, offset: 0, length: 100,
                checksum: 0)
        }
        var scrub = Scrub()
        for location in locations { scrub.add(location) }
        let results: [Result<Int, EntryReadFailure>] = [
            .success(1), .failure(.damaged(locations[1])), .success(1), .success(1),
        ]
        var reads = [[UInt64]]()
        var damaged = [EntryLocation?]()
        for result in results {
            reads.append((scrub.beginRead(bytes: 200) + scrub.beginRead(bytes: 200)).map(\.index.rawValue))
            damaged.append(scrub.endRead(result))
        }
        #expect(reads == [[1, 2], [2, 3], [3], [4]])
        #expect(damaged == [nil, locations[1], nil, nil] && !scrub.hasEntries(in: 1))
    }
}
