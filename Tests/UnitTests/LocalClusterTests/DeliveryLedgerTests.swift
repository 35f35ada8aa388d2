import AMQP
import ClientObserver
import Primitives
import Testing

struct DeliveryLedgerTests {
    private let ledger = MessageLedger()

    private var queue: MessageSummary.Queue { ledger.summary(at: 100).queues[0] }

    private func count(_ kind: MessageSummary.Incident.Kind) -> Int {
        ledger.summary(at: 100).incidents.filter { $0.kind == kind }.reduce(0) { $0 + $1.count }
    }

    private func consumer(_ number: Int) -> ObservedClient {
        var client = ObservedClient(number, ledger)
        client.subscribe()
        return client
    }

    /// A queue of the test's own loses acknowledgements and connections. The ledger sees only the frames.
    @Test(arguments: 1...50 as ClosedRange<UInt64>) func everyMessageHasOneFate(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var ready = (0..<40).map { (body: "job \($0)", again: false) }
        var (acknowledged, rejected, connections) = (0, 0, 0)
        while !ready.isEmpty {
            connections += 1
            var client = consumer(connections)
            let batch = ready.prefix(1 + Int(random.next(below: 8)))
            ready.removeFirst(batch.count)
            for (tag, job) in batch.map({ (client.receive($0.body, again: $0.again), $0) }).shuffled(using: &random) {
                let action = random.next(below: 4)
                if action == 0 { client.send(BasicAck(deliveryTag: tag)) }
                if action == 1 || action == 2 { client.send(BasicReject(deliveryTag: tag, requeue: action == 2)) }
                if action > 1 || random.oneIn(4) {
                    ready.append((job.body, true))
                } else if action == 0 {
                    acknowledged += 1
                } else {
                    rejected += 1
                }
            }
            client.suffersFault()
            client.end()
        }
        #expect(queue.acknowledged == acknowledged && queue.rejected == rejected && count(.rejected) == rejected)
        #expect(count(.unsettled) == 0 && count(.repeated) == 0)
    }

    @Test func aJobThatTwoConsumersHoldIsAcknowledgedOnce() {
        var (silent, other) = (consumer(1), consumer(2))
        let tags = (silent.receive("job"), other.receive("job", again: true))
        other.send(BasicAck(deliveryTag: tags.1))
        silent.send(BasicAck(deliveryTag: tags.0))
        #expect(queue.acknowledged == 1 && queue.repeated == 1)
    }

    @Test(arguments: [false, true]) func anAcknowledgementInATransactionCountsAtItsCommit(commits: Bool) {
        var client = consumer(1)
        client.send(TxSelect())
        let tag = client.receive("job")
        client.send(BasicAck(deliveryTag: tag))
        if commits { client.send(TxCommit()) } else { client.send(TxRollback()) }
        #expect(queue.acknowledged == (commits ? 1 : 0) && count(.unsettled) == (commits ? 0 : 1))
    }

    @Test(arguments: [false, true]) func onlyAJobThatWasBegunIsRepeatedByItsWorker(skipsOne: Bool) {
        var first = consumer(1)
        for number in 1...3 { first.receive("job \(number)") }
        first.send(BasicAck(deliveryTag: skipsOne ? 2 : 1))
        first.end()
        var second = consumer(2)
        for number in [skipsOne ? 1 : 2, 3] { second.receive("job \(number)", again: true) }
        #expect(count(.repeated) == (skipsOne ? 1 : 0) && queue.repeated == 2)
    }

    @Test(arguments: [false, true]) func aJobThatKeepsFailingIsReportedUnlessItSucceeds(succeeds: Bool) {
        var client = consumer(1)
        for attempt in 0..<12 {
            let tag = client.receive("job", again: attempt > 0)
            client.send(BasicReject(deliveryTag: tag, requeue: true))
        }
        if succeeds {
            let tag = client.receive("job", again: true)
            client.send(BasicAck(deliveryTag: tag))
        }
        #expect(count(.requeued) == (succeeds ? 0 : 1))
    }

    @Test func prefetchedJobsThatALibraryReturnsAtEachCancelHaveNotFailed() {
        for round in 0..<15 {
            var client = consumer(round)
            let tags = (round..<20).map { client.receive("job \($0)", again: round > 0) }
            client.send(BasicAck(deliveryTag: tags[0]))
            for tag in tags.dropFirst() { client.send(BasicReject(deliveryTag: tag, requeue: true)) }
            client.send(BasicCancel(consumerTag: "c"))
        }
        #expect(queue.acknowledged == 15 && count(.requeued) == 0)
    }

    @Test(arguments: [false, true]) func onlyAJobThatComesBackFromItsOwnWorkerCircles(isSentAgain: Bool) {
        var (publisher, worker) = (ObservedClient(1, ledger), consumer(2))
        for round in 0..<12 {
            if round == 0 || !isSentAgain { publisher.publish("job") }
            let tag = worker.receive("job")
            worker.publish("job")
            worker.send(BasicAck(deliveryTag: tag))
        }
        #expect(count(.republished) == (isSentAgain ? 1 : 0))
    }

    @Test func aJobCirclesAlsoIfItsNextRoundArrivesBeforeTheAcknowledgement() {
        var worker = consumer(1)
        var tag = worker.receive("job")
        for _ in 0..<12 {
            worker.publish("job")
            let next = worker.receive("job")
            worker.send(BasicAck(deliveryTag: tag))
            tag = next
        }
        #expect(count(.republished) == 1)
    }

    @Test func aJobThatItsWorkerFinallyPutsAsideDoesNotCircle() {
        var worker = consumer(1)
        for round in 1...12 {
            let tag = worker.receive("job")
            worker.send(BasicPublish(exchange: "", routingKey: round < 12 ? "q" : "failed"), from: .client, body: "job")
            worker.send(BasicAck(deliveryTag: tag))
        }
        #expect(count(.republished) == 0)
    }

    @Test func theResultsOfAJobThatGoesBackToItsQueueNeedNoCommit() {
        var worker = consumer(1)
        worker.send(TxSelect())
        worker.receive("job")
        worker.publish("result 1", answer: nil)
        worker.send(ChannelClose(replyCode: 200, classID: 0, methodID: 0))
        worker.send(ChannelCloseOk(), from: .node)
        #expect(ledger.summary(at: 100).missing.map(\.reason) == [.unstored])
    }

    @Test func anAcknowledgementAfterTheConsumerTimeoutRemovesNothing() {
        var client = consumer(1)
        let tag = client.receive("job")
        client.send(BasicCancel(consumerTag: "c"), from: .node)
        client.send(BasicAck(deliveryTag: tag))
        client.subscribe()
        client.receive("job", again: true)
        #expect(queue.lastProgress == nil && count(.repeated) == 1)
    }

    @Test func redeliveriesOfEqualMessagesTakeBackOnlyWhatWasCounted() {
        var client = consumer(1)
        let tags = (0..<3).map { _ in client.receive("tick") }
        for tag in tags.dropLast() { client.send(BasicReject(deliveryTag: tag, requeue: false)) }
        client.send(BasicAck(deliveryTag: tags[2]))
        for _ in 0..<2 { client.receive("tick", again: true) }
        #expect(queue.acknowledged == 0 && queue.rejected == 2)
    }

    @Test func messagesThatLookAlikeAreNoJobThatCircles() {
        var client = consumer(1)
        for _ in 0..<30 {
            client.publish("tick")
            let tag = client.receive("tick")
            client.send(BasicAck(deliveryTag: tag))
        }
        #expect(queue.acknowledged == 30 && count(.republished) == 0)
    }
}
