import Management
import Testing

@Suite struct WorkQueueFindingTests {
    private var input = QueueDiagnosisInput(now: 10_000)

    private var sentences: [String] { input.findings.map(\.sentence) }
    private var causes: [Finding.Cause] { input.findings.map(\.cause) }

    /// A backlog with an idle consumer. For a plain queue, the finding would be the consumer's prefetch count.
    init() {
        (input.ready, input.consumerCount) = (100, 1)
        input.consumers = [.init(held: 0, prefetch: 1, quietSince: nil)]
    }

    private mutating func block(_ group: MessageGroupInfo) {
        (input.work.groupBy, input.work.groups) = ("header:tenant", [group])
        (input.work.numbers.groups, input.work.numbers.blockedMessages) = (1, group.waiting)
    }

    @Test mutating func intendedRemovalsAreNotThePrimaryFinding() {
        input = QueueDiagnosisInput(now: 10_000)
        input.work.jobs.header = "job"
        input.work.jobs.removals = [.duplicates: 2, .moved: 1]
        #expect(causes == [.nothing, .deduplication, .removed])
        #expect(sentences.last == "As requested, the queue has discarded 2 duplicates and moved 1 message")
        input.work.jobs.replaces = true
        input.work.jobs.keys = 5
        input.work.jobs.capacity = 5
        #expect(sentences.first == "The queue is at cache-size 5, so it refuses messages with new keys")
    }

    @Test mutating func pausedQueueIsReportedInsteadOfItsConsumers() {
        #expect(causes == [.prefetchOne])
        input.work.numbers.isPaused = true
        #expect(sentences == ["The queue is paused until it is resumed, and 100 messages are waiting"])
        input.work.numbers.pausedUntil = 10_300_000
        #expect(sentences == ["The queue is paused for another 5 min, and 100 messages are waiting"])
    }

    @Test mutating func rateLimitIsReportedOnlyIfConsumersCouldTakeMore() {
        (input.work.numbers.rate, input.work.numbers.interval, input.work.numbers.isRateLimited) = (600, 60_000, true)
        #expect(sentences == ["100 messages are waiting for the delivery-rate of 600 per 60 s"])
        (input.consumers[0].held, input.rates.delivered) = (1, 2)
        #expect(causes == [.prefetchOne])
        input.rates.delivered = 10
        #expect(causes == [.deliveryRate])
    }

    @Test mutating func stuckConsumerIsReportedBeforeTheUnackedLimit() {
        (input.work.numbers.maxUnacknowledged, input.work.numbers.isAtUnacknowledgedLimit) = (1, true)
        input.consumers = [.init(held: 1, prefetch: 5, quietSince: 9_997)]
        #expect(causes == [.maxUnacknowledged])
        input.consumers[0].quietSince = 9_000
        #expect(causes == [.notAcknowledging, .maxUnacknowledged])
    }

    @Test mutating func eachReasonForABlockedGroupHasItsOwnCause() {
        block(.init(key: "a", waiting: 100, unacknowledged: 1))
        #expect(causes == [.groupConcurrency])
        block(.init(key: "a", waiting: 100, retrying: 1))
        #expect(sentences == ["Messages are waiting for a retry in their group: 'a' (100 waiting)"])
        block(.init(key: nil, waiting: 100))
        (input.work.groups[0].isRateLimited, input.work.numbers.groupRate) = (true, 5)
        #expect(
            sentences == ["Messages are waiting for the group-delivery-rate of 5 per second: one group (100 waiting)"])
        block(.init(key: "a", waiting: 100, parked: 1))
        (input.work.numbers.parkedGroups, input.work.numbers.groupMaxLength) = (1, 100)
        #expect(causes == [.groupParked, .groupFull])
    }

    @Test mutating func eligibleGroupsWaitForConsumers() {
        block(.init(key: "a", waiting: 95, unacknowledged: 1))
        (input.work.numbers.groups, input.work.numbers.eligibleGroups) = (6, 5)
        #expect(causes == [.prefetchOne, .longestGroups])
        #expect(sentences.last == "The queue has 6 groups. The longest: 'a' (95 waiting)")
    }

    @Test mutating func groupedQueueThatKeepsUpReportsNoProblem() {
        block(.init(key: "a", waiting: 100, unacknowledged: 1))
        (input.rates.delivered, input.rates.acknowledged) = (900, 900)
        #expect(causes == [.nothing])
    }

    @Test mutating func groupingWithoutKeysIsReported() {
        (input.ready, input.work.groupSettings) = (0, ["group-concurrency"])
        #expect(sentences == ["The queue has no group-by, so it ignores group-concurrency"])
        block(.init(key: nil, waiting: 0))
        #expect(causes == [.nothing])
        input.work.groups[0].isKeyless = true
        #expect(causes == [.noGroupKey])
    }

    @Test func aKeyIsShortenedAndPrintable() {
        #expect(MessageGroupInfo.text(ofKey: Array("é\n\u{202E}".utf8) + [0xFF]) == "é\u{FFFD}\u{FFFD}\u{FFFD}")
        #expect(
            MessageGroupInfo.text(ofKey: Array(repeating: 97, count: 61)) == String(repeating: "a", count: 60) + "…")
    }
}
