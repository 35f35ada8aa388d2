import History
import Management
import Testing

@Suite struct FindingTests {
    private var input = QueueDiagnosisInput(now: 10_000)

    private var lines: [String] { input.findings.map { $0.sentence + ($0.since.map { " since \($0)" } ?? "") } }

    /// Sets the metrics history to one minute of constant readings, ending `ago` seconds before now.
    private mutating func recordHistory(_ readings: KeyValuePairs<Measure, UInt64>, ago: Int = 0) {
        let ends = stride(from: 9_945 - ago, through: 10_000 - ago, by: 5)
        input.history = (ends.map { Point(start: $0 - 5, end: $0, Readings(readings)) }, 10_000)
    }

    private mutating func setConsumers(_ consumers: QueueDiagnosisInput.Consumer...) {
        (input.consumers, input.consumerCount) = (consumers, consumers.count)
        input.unacknowledged = consumers.reduce(0) { $0 + $1.held }
    }

    @Test mutating func queueThatKeepsUpReportsNoProblem() {
        #expect(lines == ["The queue is empty and idle"])
        setConsumers(.init(held: 900, prefetch: 1_000, quietSince: 10_000))
        (input.ready, input.rates.ready) = (300, 40)
        (input.rates.published, input.rates.delivered, input.rates.acknowledged) = (12_000, 11_960, 11_960)
        #expect(lines == ["The queue is keeping up: it receives 12,000 messages/s and delivers 11,960 messages/s"])
    }

    @Test mutating func reportsConsumersThatDoNotAcknowledge() {
        input.ready = 4_500
        setConsumers(.init(held: 50, prefetch: 50, quietSince: 9_000))
        #expect(lines == ["1 consumer is at its prefetch limit (50) and has not acknowledged since 9000"])
        setConsumers(.init(held: 50, prefetch: 0, quietSince: 9_000), .init(held: 5, prefetch: 5, quietSince: 9_999))
        (input.rates.published, input.rates.delivered, input.rates.acknowledged) = (60, 2.5, 2.5)
        #expect(
            lines == [
                "1 of 2 consumers holds 50 messages and has not acknowledged since 9000",
                "2 consumers process 2.5 messages/s while publishers send 60 messages/s. "
                    + "The queue has had a backlog (now 4,500 messages)",
            ])
    }

    @Test mutating func shrinkingBacklogIsReportedAsDraining() {
        setConsumers(.init(held: 10, prefetch: 10, quietSince: 10_000))
        (input.ready, input.rates.ready, input.rates.delivered, input.rates.acknowledged) = (18_000, -100, 100, 100)
        #expect(input.findings.map(\.cause) == [.draining])
        #expect(lines[0].hasSuffix("will clear in about 3 min"))
    }

    @Test mutating func lengthLimitIsReportedWithItsPolicy() {
        (input.ready, input.maxLength) = (10, .init(10, policy: "cap"))
        recordHistory([.beyondLengthLimit: 75, .ready: 10])
        #expect(
            lines == [
                "Policy 'cap' has been dropping 15 messages/s at max-length 10 since 9940",
                "10 messages are ready, but the queue has had no consumers since 9940",
            ])
        input.refusesWhenFull = true
        #expect(lines[0] == "Policy 'cap' has been rejecting new messages at max-length 10 since 9940")
    }

    @Test mutating func pastFindingsAreListedAfterOngoingOnes() {
        (input.ready, input.deadLetterExchange) = (1, "dlx")
        recordHistory([.rejected: 1], ago: 600)
        #expect(
            lines == [
                "1 message is ready, but the queue has had no consumers",
                "The queue has dead-lettered 12 messages that consumers rejected since 9340",
            ])
        recordHistory([.rejected: 1], ago: 4_000)
        #expect(input.findings.map(\.cause) == [.noConsumer])
    }

    @Test mutating func consumerRestartIsNotReportedAsAPoisonMessage() {
        input.history = ([Point(start: 9_995, end: 10_000, Readings([.redelivered: 500]))], 10_000)
        #expect(input.findings.map(\.cause) == [.nothing])
        recordHistory([.redelivered: 5, .acknowledged: 5, .unacknowledged: 1])
        #expect(input.findings.map(\.cause) == [.nothing])
        recordHistory([.redelivered: 5])
        #expect(input.findings.map(\.cause) == [.poisonMessage])
    }

    @Test mutating func withoutMetricsHistoryReportsTotalsSinceStart() {
        (input.removals[.expired], input.messageTTL) = (1_200, .init(500))
        #expect(
            lines == ["The queue has dropped 1,200 messages that expired (message-ttl 500 ms, or a per-message TTL)"])
    }

    @Test mutating func lostQuorumSuppressesOtherFindings() {
        (input.members, input.ready) = (3, 100)
        input.down = [("a", 9_000), ("b", 9_500)]
        #expect(lines == ["2 of 3 replicas are down (a, b), so the queue has had no quorum since 9500"])
    }

    @Test mutating func minorityNodeReportsOnlyItsOwnView() {
        (input.members, input.down, input.minorityNode) = (3, [("a", 9_000), ("b", 9_500)], "c")
        let view = "c cannot reach a or b; they may still be serving. The queue has been unavailable through c"
        #expect(lines == [view + " since 9500"])
        #expect(input.findings.map(\.cause) == [.minority])
        (input.members, input.down) = (1, [("a", nil)])
        #expect(lines == ["c cannot reach a; it may still be serving. The queue has been unavailable through c"])
        #expect(input.findings.map(\.cause) == [.noLeader])
    }

    @Test mutating func byteLimitIsReportedOnlyWhenTheQueueIsNearIt() {
        (input.ready, input.rates.published, input.refusesWhenFull) = (8, 10, true)
        input.maxLengthBytes = .init(1_000)
        #expect(input.findings.map(\.cause) == [.noConsumer])
        input.bytes = 1_100
        #expect(lines[0] == "The queue is rejecting 10 messages/s at max-length-bytes 1,000")
    }

    @Test mutating func reportsAConsumerThatDoesNotRead() {
        setConsumers(.init(held: 0, prefetch: 0, quietSince: nil, acknowledges: false))
        input.unacknowledged = 150
        #expect(lines == ["150 messages are in transit to a consumer that is not reading from its socket"])
    }

    @Test mutating func deliveriesToADepartedConsumerAreNotMistakenForGets() {
        (input.ready, input.rates.delivered, input.rates.acknowledged) = (100, 4, 4)
        recordHistory([.consumers: 1, .ready: 100])
        #expect(input.findings.map(\.cause) == [.noConsumer])
    }

    @Test mutating func unackedDeliveriesImplyNeitherPollingNorASlowConsumer() {
        (input.ready, input.rates.delivered) = (100, 4)
        #expect(input.findings.map(\.cause) == [.noConsumer])
        setConsumers(.init(held: 3, prefetch: 3, quietSince: 9_995))
        #expect(input.findings.map(\.cause) == [.notAcknowledging])
    }

    @Test mutating func reportsAMissingDeadLetterExchange() {
        (input.deadLetterExchange, input.lacksDeadLetterExchange) = ("dlx", true)
        recordHistory([.rejected: 10])
        let rest = "2 messages/s that consumers rejected (its dead-letter exchange 'dlx' does not exist) since 9940"
        #expect(lines == ["The queue has been dead-lettering " + rest])
        input.deadLetterStrategy = "at-most-once"
        #expect(lines == ["The queue has been dropping " + rest])
    }
}
