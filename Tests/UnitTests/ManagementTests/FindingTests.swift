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
        #expect(said == ["The queue is empty and idle"])
        consume(.init(held: 900, prefetch: 1_000, quietSince: 10_000))
        (facts.ready, facts.rates.ready) = (300, 40)
        (facts.rates.published, facts.rates.delivered, facts.rates.acknowledged) = (12_000, 11_960, 11_960)
        #expect(said == ["The queue is keeping up: it receives 12,000 messages/s and delivers 11,960 messages/s"])
    }

    @Test mutating func consumersThatHoldOnAreNamed() {
        facts.ready = 4_500
        consume(.init(held: 50, prefetch: 50, quietSince: 9_000))
        #expect(said == ["1 consumer is at its prefetch limit (50) and has not acknowledged since 9000"])
        consume(.init(held: 50, prefetch: 0, quietSince: 9_000), .init(held: 5, prefetch: 5, quietSince: 9_999))
        (facts.rates.published, facts.rates.delivered, facts.rates.acknowledged) = (60, 2.5, 2.5)
        #expect(
            said == [
                "1 of 2 consumers holds 50 messages and has not acknowledged since 9000",
                "2 consumers process 2.5 messages/s while publishers send 60 messages/s. "
                    + "The queue has had a backlog (now 4,500 messages)",
            ])
    }

    @Test mutating func aBacklogThatShrinksIsNoIncident() {
        consume(.init(held: 10, prefetch: 10, quietSince: 10_000))
        (facts.ready, facts.rates.ready, facts.rates.delivered, facts.rates.acknowledged) = (18_000, -100, 100, 100)
        #expect(facts.findings.map(\.cause) == [.draining])
        #expect(said[0].hasSuffix("will clear in about 3 min"))
    }

    @Test mutating func aLimitIsNamedWithItsPolicy() {
        (facts.ready, facts.maxLength) = (10, .init(10, policy: "cap"))
        had([.beyondLimit: 75, .ready: 10])
        #expect(
            said == [
                "Policy 'cap' has been dropping 15 messages/s at max-length 10 since 9940",
                "10 messages are ready, but the queue has had no consumers since 9940",
            ])
        facts.refusesWhenFull = true
        #expect(said[0] == "Policy 'cap' has been rejecting new messages at max-length 10 since 9940")
    }

    @Test mutating func whatIsOverComesBehindWhatGoesOn() {
        (facts.ready, facts.deadLetterExchange) = (1, "dlx")
        had([.rejected: 1], ago: 600)
        #expect(
            said == [
                "1 message is ready, but the queue has had no consumers",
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
        (facts.removals[.expired], facts.messageTTL) = (1_200, .init(500))
        #expect(
            said == ["The queue has dropped 1,200 messages that expired (message-ttl 500 ms, or a per-message TTL)"])
    }

    @Test mutating func aMinorityHidesWhatFollowsFromIt() {
        (facts.members, facts.ready) = (3, 100)
        facts.down = [("a", 9_000), ("b", 9_500)]
        #expect(said == ["2 of 3 replicas are down (a, b), so the queue has had no quorum since 9500"])
    }

    @Test mutating func aNodeInAMinoritySaysWhoseViewItIs() {
        (facts.members, facts.down, facts.minorityNode) = (3, [("a", 9_000), ("b", 9_500)], "c")
        let view = "c cannot reach a or b; they may still be serving. The queue has been unavailable through c"
        #expect(said == [view + " since 9500"])
        #expect(facts.findings.map(\.cause) == [.minority])
        (facts.members, facts.down) = (1, [("a", nil)])
        #expect(said == ["c cannot reach a; it may still be serving. The queue has been unavailable through c"])
        #expect(facts.findings.map(\.cause) == [.noLeader])
    }

    @Test mutating func aByteLimitIsBlamedOnlyNearIt() {
        (facts.ready, facts.rates.published, facts.refusesWhenFull) = (8, 10, true)
        facts.maxLengthBytes = .init(1_000)
        #expect(facts.findings.map(\.cause) == [.noConsumer])
        facts.bytes = 1_100
        #expect(said[0] == "The queue is rejecting 10 messages/s at max-length-bytes 1,000")
    }

    @Test mutating func aConsumerThatDoesNotReadIsNamed() {
        consume(.init(held: 0, prefetch: 0, quietSince: nil, acknowledges: false))
        facts.unacknowledged = 150
        #expect(said == ["150 messages are in transit to a consumer that is not reading from its socket"])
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
        let sentence = "The queue has been dropping 2 messages/s that consumers rejected"
        #expect(said == [sentence + " (its dead-letter exchange 'dlx' does not exist) since 9940"])
    }
}
