import Primitives
import QuorumQueue
import Testing

/// Jobs are messages with a deduplication key. A receipt is the key that deduplicates a moved message.
struct JobTests {
    @Test func keyDeduplicatesOnlyUntilFirstDelivery() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a", "b", job: job(.drop))
        #expect(try queue.consume(prefetch: 1) == ["a"])
        _ = try queue.nack("a")
        try queue.publish("c", job: job(.drop))
        #expect(queue.list(.ready) == ["c"] && queue.machine.traffic.removals.duplicates == 1)
    }

    @Test func keyIsRememberedForItsTTLUnlessMessageIsPurged() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a", job: job(.drop, ttl: 100))
        try queue.send(.purge)
        try queue.consume()
        #expect(try queue.publish("b", job: job(.drop, ttl: 100)) == ["b"])
        #expect(try queue.publish("c", job: job(.drop)) == [])
        queue.index += 100
        #expect(try queue.publish("d", job: job(.drop)) == ["d"])
        #expect(queue.machine.jobKeyCount == 0)
    }

    @Test func theOldestRememberedKeysAreForgottenFirst() throws {
        var queue = try LimitedQueue { _ in }
        try queue.consume()
        for (key, ttl) in [(1, 900), (2, 500), (3, 700)] as [(UInt64, UInt64)] {
            try queue.publish("a", job: job(.drop, key, ttl: ttl))
        }
        for _ in 0..<2 { try queue.send(.forgetKeys(keeping: 2)) }
        var delivered: [String] = []
        for key in 1...3 as ClosedRange<UInt64> { delivered += try queue.publish("b\(key)", job: job(.drop, key)) }
        #expect(delivered == ["b1"])
    }

    @Test func expiredJobAfterQueueHeadDoesNotDeduplicateSuccessor() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a")
        try queue.publish("b", options: PublishOptions(expiration: 5), job: job(.drop))
        queue.index += 10
        try queue.publish("c", job: job(.drop))
        #expect(try queue.consume() == ["a", "c"])
    }

    @Test func rememberedKeysDoNotBlockNewJobsAndExpireWhenIdle() throws {
        var queue = try LimitedQueue { _ in }
        try queue.consume(prefetch: 2_000)
        for key in 0..<1_024 as Range<UInt64> { try queue.publish("a", job: job(.drop, key, ttl: 5_000, size: 2_000)) }
        #expect(try queue.publish("b", job: job(.replace, 5_000, size: 1)) == ["b"])
        _ = try queue.tick(late: 2_000)
        #expect(queue.machine.jobKeyCount == 0 && queue.machine.nextTimeout == nil)
    }

    @Test func fullKeyCacheEvictsForDropAndRejectsForReplace() throws {
        var queue = try LimitedQueue { _ in }
        for key in [1, 2, 3, 1, 3] as [UInt64] { try queue.publish("a\(key)", job: job(.drop, key, size: 2)) }
        try queue.publish("b", job: job(.replace, 4, size: 2))
        #expect(queue.outcomes == [.rejected(.full)] && queue.list(.ready) == ["a1", "a2", "a3", "a1"])
    }

    @Test func fullQueueAcceptsReplacementsThatDoNotGrowIt() throws {
        var queue = try LimitedQueue { ($0.maxLength, $0.maxLengthBytes, $0.overflow) = (1, 3, .rejectPublish) }
        try queue.publish("a", "b", job: job(.replace))
        _ = try queue.apply([.enqueue(1, length: 4)], job: job(.replace))
        #expect(queue.outcomes == [.rejected(.full)] && queue.list(.ready) == ["b"])
        try queue.publish("c", job: job(.replace, 2))
        try queue.publish("d", job: job(.cancel))
        #expect(queue.outcomes.isEmpty && queue.machine.isEmpty && queue.machine.jobKeyCount == 0)
    }

    @Test func replacementKeepsPositionAndGroupOrder() throws {
        var queue = try LimitedQueue { $0.limits.grouping = 1 }
        try queue.publish("a1", job: job(.replace))
        try queue.publish("b1")
        try queue.publish("a2", job: job(.replace))
        try queue.publish("a3")
        try queue.publish("a4", job: job(.replace))
        #expect(try queue.consume() == ["a4", "b1"])
        #expect(try queue.nack("a4") == ["a4"])
    }

    @Test func reschedulingKeepsOneEntry() throws {
        var queue = try LimitedQueue { _ in }
        for _ in 0..<200 { try queue.publish("a", options: PublishOptions(delay: 50), job: job(.replace)) }
        #expect(queue.machine.liveIndices == [LogIndex(queue.index)...LogIndex(queue.index)])
        #expect(queue.machine.nextTimeout?.milliseconds == queue.index + 50)
        try queue.send(.cancelJob(job(.drop).key))
        #expect(queue.outcomes == [.edited(mask: 1)] && queue.machine.isEmpty)
    }

    @Test func aMovedMessageIsStoredOnceEvenAfterItWasConsumed() throws {
        var queue = try LimitedQueue { _ in }
        try queue.consume()
        #expect(try queue.publish("a", job: job(.receipt)) == ["a"])
        _ = try queue.ack("a")
        #expect(try queue.publish("a", job: job(.receipt)) == [])
    }

    @Test func onlyADeletedOrPurgedMessageLosesItsReceipt() throws {
        var queue = try LimitedQueue { _ in }
        try queue.consume(prefetch: 1)
        for key in [1, 2, 3, 4] as [UInt64] { try queue.publish("a\(key)", job: job(.receipt, key)) }
        #expect(try queue.edit(.reserve(destination: 1), .ready, "a2") == 1)
        #expect(try queue.edit(.delete, .ready, "a3") == 1)
        try queue.send(.purge)
        for key in [1, 2, 3, 4] as [UInt64] { try queue.publish("b\(key)", job: job(.receipt, key)) }
        #expect(queue.list(.ready) == ["a2", "b3", "b4"])
    }

    @Test func aPurgedDeadLetterLosesItsReceipt() throws {
        var queue = try LimitedQueue { $0.deliveryLimit = 0 }
        try queue.consume()
        try queue.publish("a", job: job(.receipt))
        _ = try queue.nack("a")
        try queue.send(.purge)
        #expect(try queue.publish("b", job: job(.receipt)) == [])
        try queue.send(.purgeDeadLetters)
        #expect(try queue.publish("c", job: job(.receipt)) == ["c"])
    }

    @Test func expiredMessageAfterQueueHeadIsNotReserved() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a")
        try queue.publish("b", options: PublishOptions(expiration: 5))
        queue.index += 10
        #expect(try queue.edit(.reserve(destination: 1), .ready, "a", "b") == 1)
    }

    @Test func anAbandonedMoveEndsAndKeepsTheGroupsOrder() throws {
        var queue = try LimitedQueue { $0.limits.grouping = 1 }
        try queue.publish("a1", "a2")
        #expect(try queue.edit(.reserve(destination: 1), .ready, "a1") == 1)
        #expect(try queue.edit(.reserve(destination: 2), .ready, "a1") == 0)
        #expect(try queue.consume() == [])
        #expect(try queue.tick() == ["a1"])
    }

    @Test func removingAParkedMessageFreesItsGroup() throws {
        var queue = try LimitedQueue { ($0.limits.grouping, $0.deliveryLimit) = (1, 0) }
        try queue.publish("a1", "a2")
        try queue.consume()
        #expect(try queue.nack("a1") == [])
        #expect(try queue.edit(.delete, .parked, "a1", "a2") == 1)
        #expect(queue.list(.unacknowledged) == ["a2"])
    }
}
