import History
import Management
import Testing

@Suite struct FindingTests {
    private var facts = QueueFacts(now: 10_000)

    private var said: [String] { facts.findings.map { $0.sentence + ($0.since.map { " since \($0)" } ?? "") } }

    /// The same readings for a minute that ended so long ago.
    private mutating func had(_ readings: KeyValuePairs<Measure, UInt64>, ago: Int = 0) {
        let ends = stride(from: 9_945 - ago, through: 10_000 - ago, by: 5)
        facts.history = (ends.map { Point(start: $0 - 5, end: $0, Readings(readings)) }, 10_000)
    }

    private mutating func consume(_ consumers: QueueFacts.Consumer...) {
        (facts.consumers, facts.consumerCount) = (consumers, consumers.count)
        facts.unacknowledged = consumers.reduce(0) { $0 + $1.held }
    }

    @Test mutating func aQueueThatKeepsUpIsLeftAlone() {
        #expect(said == ["The queue is empty, and nothing comes in"])
        consume(.init(held: 900, prefetch: 1_000, quietSince: 10_000))
        (facts.ready, facts.rates.ready) = (300, 40)
        (facts.rates.published, facts.rates.delivered, facts.rates.acknowledged) = (12_000, 11_960, 11_960)
        #expect(said == ["Nothing piles up: 12,000/s come in and 11,960/s go out"])
    }

    @Test mutating func consumersThatHoldOnAreNamed() {
        facts.ready = 4_500
        consume(.init(held: 50, prefetch: 50, quietSince: 9_000))
        #expect(said == ["1 consumer holds 50 of 50 allowed and acknowledges nothing since 9000"])
        consume(.init(held: 50, prefetch: 0, quietSince: 9_000), .init(held: 5, prefetch: 5, quietSince: 9_999))
        (facts.rates.published, facts.rates.delivered, facts.rates.acknowledged) = (60, 2.5, 2.5)
        #expect(
            said == [
                "1 of 2 consumers holds 50 messages and acknowledges nothing since 9000",
                "2 consumers take only 2.5/s while 60/s come in: 4,500 messages wait",
            ])
    }

    @Test mutating func aBacklogThatShrinksIsNoIncident() {
        consume(.init(held: 10, prefetch: 10, quietSince: 10_000))
        (facts.ready, facts.rates.ready, facts.rates.delivered, facts.rates.acknowledged) = (18_000, -100, 100, 100)
        #expect(facts.findings.map(\.cause) == [.draining])
        #expect(said[0].hasSuffix("gone in about 3 min"))
    }

    @Test mutating func aLimitIsNamedWithItsPolicy() {
        (facts.ready, facts.maxLength) = (10, .init(10, policy: "cap"))
        had([.beyondLimit: 75, .ready: 10])
        #expect(
            said == [
                "Policy 'cap' drops 15/s at max-length 10 since 9940",
                "No consumer takes the 10 messages that wait since 9940",
            ])
        facts.refusesWhenFull = true
        #expect(said[0] == "Policy 'cap' refuses publishes at max-length 10: the queue is full since 9940")
    }

    @Test mutating func whatIsOverComesBehindWhatGoesOn() {
        (facts.ready, facts.deadLetterExchange) = (1, "dlx")
        had([.rejected: 1], ago: 600)
        #expect(
            said == [
                "No consumer takes the message that waits",
                "The queue has dead-lettered 12 messages that consumers rejected since 9340",
            ])
        had([.rejected: 1], ago: 4_000)
        #expect(facts.findings.map(\.cause) == [.noConsumer])
    }

    @Test mutating func aConsumerThatRestartsIsNoPoison() {
        facts.history = ([Point(start: 9_995, end: 10_000, Readings([.redelivered: 500]))], 10_000)
        #expect(facts.findings.map(\.cause) == [.nothing])
        had([.redelivered: 5, .acknowledged: 5, .unacknowledged: 1])
        #expect(facts.findings.map(\.cause) == [.nothing])
        had([.redelivered: 5])
        #expect(facts.findings.map(\.cause) == [.poisonMessage])
    }

    @Test mutating func withoutAHistoryTheCountsSinceTheStartAreTold() {
        (facts.endings[.expired], facts.messageTTL) = (1_200, .init(500))
        #expect(
            said == ["The queue has dropped 1,200 messages that expired at message-ttl 500 ms or their own expiration"])
    }

    @Test mutating func aMinorityHidesWhatFollowsFromIt() {
        (facts.members, facts.ready) = (3, 100)
        facts.down = [("a", 9_000), ("b", 9_500)]
        #expect(said == ["2 of 3 nodes are down (a, b): the queue takes and delivers nothing since 9500"])
    }

    @Test mutating func aByteLimitIsBlamedOnlyNearIt() {
        (facts.ready, facts.rates.published, facts.refusesWhenFull) = (8, 10, true)
        facts.maxLengthBytes = .init(1_000)
        #expect(facts.findings.map(\.cause) == [.noConsumer])
        facts.bytes = 1_100
        #expect(said[0] == "The queue refuses 10/s at max-length-bytes 1,000")
    }

    @Test mutating func aConsumerThatDoesNotReadIsNamed() {
        consume(.init(held: 0, prefetch: 0, quietSince: nil, acknowledges: false))
        facts.unacknowledged = 150
        #expect(said == ["150 messages are on the way to a consumer that does not read its socket"])
    }

    @Test mutating func aConsumerThatHasJustLeftMadeNoGets() {
        (facts.ready, facts.rates.delivered, facts.rates.acknowledged) = (100, 4, 4)
        had([.consumers: 1, .ready: 100])
        #expect(facts.findings.map(\.cause) == [.noConsumer])
    }

    @Test mutating func aLookIsNoConsumerAndNoAnswerIsNotSlow() {
        (facts.ready, facts.rates.delivered) = (100, 4)
        #expect(facts.findings.map(\.cause) == [.noConsumer])
        consume(.init(held: 3, prefetch: 3, quietSince: 9_995))
        #expect(facts.findings.map(\.cause) == [.notAcknowledging])
    }

    @Test mutating func aDeadLetterExchangeThatIsNotThereIsNamed() {
        (facts.deadLetterExchange, facts.lacksDeadLetterExchange) = ("dlx", true)
        had([.rejected: 10])
        let sentence = "The queue drops 2/s that consumers rejected, as its dead letter exchange 'dlx' is not there"
        #expect(said == [sentence + " since 9940"])
    }
}
