import Bench
import FaultProbes
import Primitives
import Testing

/// A storm's ledger with shorthands for sending and delivering.
private struct StormFixture {
    var ledger = StormLedger(run: 1, queues: 2, start: .zero)
    var now = Instant.zero

    mutating func open(queue: Int = 0) -> UInt32 { ledger.open(publisher: 0, queue: queue, at: now) }

    mutating func send(_ connection: UInt32, confirmed: Bool = true) -> StormLedger.Send {
        let stamp = ledger.send(on: connection, at: now)
        let send = StormLedger.Send(connection: stamp.publisher, sequence: stamp.sequence)
        if confirmed { ledger.confirm(send, at: now) }
        return send
    }

    @discardableResult
    mutating func deliver(
        _ send: StormLedger.Send, redelivered: Bool = false, queue: Int = 0, consumer: Int = 0, acked: Bool = true
    ) -> StormLedger.Send? {
        let stamp = MessageStamp(run: 1, publisher: send.connection, sequence: send.sequence, time: now)
        let found = ledger.deliver(stamp, queue: queue, consumer: consumer, redelivered: redelivered, at: now)
        if acked, let found { ledger.acknowledge(found) }
        return found
    }
}

@Suite struct StormLedgerTests {
    @Test func everythingDeliveredOnceInOrderIsClean() {
        var storm = StormFixture()
        let connection = storm.open()
        let sends = (0..<100).map { _ in storm.send(connection) }
        #expect(storm.ledger.unackedCount == 100)
        for send in sends { #expect(storm.deliver(send) == send) }
        let counts = storm.ledger.integrity
        #expect(counts.isClean && counts.confirmed == 100 && counts.deliveries == 100)
        #expect(storm.ledger.unackedCount == 0 && storm.ledger.notes.isEmpty && storm.ledger.lostNames.isEmpty)
    }

    @Test func confirmedSendThatIsNeverDeliveredIsLost() {
        var storm = StormFixture()
        let connection = storm.open()
        let sends = (0..<3).map { _ in storm.send(connection) }
        storm.deliver(sends[0])
        storm.deliver(sends[2])
        #expect(storm.ledger.integrity.lost == 1)
        #expect(storm.ledger.lostNames.count == 1 && storm.ledger.lostNames[0].contains("never delivered: send 1 "))
    }

    @Test func requeuedMessageThatIsNotRedeliveredIsLost() {
        var storm = StormFixture()
        let send = storm.send(storm.open())
        storm.deliver(send, acked: false)
        #expect(storm.ledger.integrity.lost == 1 && storm.ledger.lostNames[0].contains("after a requeue"))
        storm.deliver(send, redelivered: true)
        #expect(storm.ledger.integrity.isClean && storm.ledger.unackedCount == 0)
    }

    @Test func unconfirmedSendsNeedNotBeDelivered() {
        var storm = StormFixture()
        let connection = storm.open()
        let sends = (0..<2).map { _ in storm.send(connection, confirmed: false) }
        storm.deliver(sends[1])
        #expect(storm.ledger.integrity.isClean && storm.ledger.unackedCount == 0)
        // The confirm may arrive after the ack.
        storm.ledger.confirm(sends[1], at: .zero)
        #expect(storm.ledger.unackedCount == 0)
        storm.ledger.confirm(sends[0], at: .zero)
        #expect(storm.ledger.integrity.lost == 1)
    }

    @Test func eachSendPermitsOneUnflaggedDelivery() {
        var storm = StormFixture()
        // The same message on two connections: two sends.
        let first = storm.send(storm.open(), confirmed: false)
        let second = storm.send(storm.open())
        storm.deliver(first)
        storm.deliver(second)
        #expect(storm.ledger.integrity.isClean)
        storm.deliver(second)
        #expect(storm.ledger.integrity.duplicatesUnexplained == 1)
        #expect(storm.ledger.notes.count == 1 && storm.ledger.notes[0].contains("without the redelivered flag"))
    }

    @Test func redeliveredFlagPermitsDuplicates() {
        var storm = StormFixture()
        let send = storm.send(storm.open())
        storm.deliver(send, acked: false)
        storm.deliver(send, redelivered: true)
        storm.deliver(send, redelivered: true)
        #expect(storm.ledger.integrity.isClean && storm.ledger.redeliveries == 2)
    }

    @Test func orderIsCheckedPerConnectionAndConsumer() {
        var storm = StormFixture()
        let (left, right) = (storm.open(), storm.open())
        let a = (0..<4).map { _ in storm.send(left) }
        let b = (0..<2).map { _ in storm.send(right) }
        for send in [b[0], a[0], b[1], a[1]] { storm.deliver(send) }
        storm.deliver(a[3], consumer: 1)
        storm.deliver(a[2])
        #expect(storm.ledger.integrity.reordered == 0)
        let lateSends = (0..<2).map { _ in storm.send(right) }
        storm.deliver(lateSends[1])
        storm.deliver(lateSends[0])
        #expect(storm.ledger.integrity.reordered == 1)
        #expect(storm.ledger.notes.last?.contains("delivered out of order: send 2 of connection 1") == true)
    }

    @Test func redeliveryAfterASettledAckIsAViolation() {
        var storm = StormFixture()
        let send = storm.send(storm.open())
        storm.deliver(send)
        // The ack is not known to be applied yet: it may have been lost with the consumer's node.
        storm.deliver(send, redelivered: true)
        #expect(storm.ledger.acksUndone == 0)
        storm.ledger.settle(send)
        storm.deliver(send, redelivered: true)
        #expect(storm.ledger.acksUndone == 1)
        #expect(storm.ledger.notes.last?.contains("delivered after its ack") == true)
    }

    @Test func foreignAndCorruptMessagesAreCounted() {
        var storm = StormFixture()
        let send = storm.send(storm.open(queue: 1))
        #expect(storm.deliver(send, queue: 0) == nil)
        #expect(storm.ledger.foreign == 1)
        #expect(storm.deliver(StormLedger.Send(connection: 9, sequence: 0)) == nil)
        #expect(storm.ledger.foreign == 2)
        #expect(storm.deliver(StormLedger.Send(connection: 0, sequence: 1), queue: 1) == nil)
        #expect(storm.ledger.deliver(nil, queue: 1, consumer: 0, redelivered: false, at: .zero) == nil)
        #expect(storm.ledger.corrupt == 2 && storm.ledger.integrity.corrupt == 2)
        #expect(!storm.ledger.integrity.isClean)
    }

    @Test func findsTheLongestConfirmGapOfAnyQueue() {
        var storm = StormFixture()
        let connections = [storm.open(queue: 0), storm.open(queue: 1)]
        for (milliseconds, queue) in [(0, 0), (0, 1), (10, 0), (300, 1), (310, 0), (320, 1)] {
            storm.now = .zero + .milliseconds(UInt64(milliseconds))
            _ = storm.send(connections[queue])
        }
        let longest = storm.ledger.endRound(at: .zero + .milliseconds(330))
        #expect(longest.queue == 0 || longest.queue == 1)
        #expect(longest.gap.length == .milliseconds(300))
        #expect(storm.ledger.endRound(at: nil).gap.length == .zero)
        // A gap that is still open counts too.
        let open = storm.ledger.endRound(at: .zero + .milliseconds(810))
        #expect(open.queue == 0 && open.gap.length == .milliseconds(500))
        #expect(open.gap.began == .zero + .milliseconds(310))
    }

    /// Random histories of a correct queue are clean, and each injected violation is detected.
    @Test(arguments: 1...30 as ClosedRange<UInt64>)
    func lossesDuplicatesAndSwapsAreFoundInRandomHistories(_ seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var storm = StormFixture()
        var queue: [StormLedger.Send] = []
        for _ in 0..<5 {
            let connection = storm.open()
            for _ in 0..<100 { queue.append(storm.send(connection, confirmed: !random.oneIn(9))) }
        }
        // Requeued messages are redelivered with the flag, immediately or later.
        func replay(_ order: [StormLedger.Send]) -> StormLedger {
            var storm = storm
            var random = random
            var requeuedSends: [StormLedger.Send] = []
            for send in order {
                let isAcked = !random.oneIn(6)
                storm.deliver(send, acked: isAcked)
                if !isAcked { requeuedSends.append(send) }
                if random.oneIn(10) {
                    while let requeuedSend = requeuedSends.popLast() { storm.deliver(requeuedSend, redelivered: true) }
                }
            }
            while let requeuedSend = requeuedSends.popLast() { storm.deliver(requeuedSend, redelivered: true) }
            return storm.ledger
        }
        #expect(replay(queue).integrity.isClean)
        let index = Int(random.next(below: 99)) + 100 * Int(random.next(below: 5))
        var faulty = queue
        faulty.swapAt(index, index + 1)
        #expect(replay(faulty).integrity.reordered == 1)
        faulty = queue
        faulty.insert(queue[index], at: index + Int(random.next(below: 20)) + 1 < queue.count ? index + 1 : queue.count)
        #expect(replay(faulty).integrity.duplicatesUnexplained == 1)
        faulty = queue
        let confirmed = storm.ledger.integrity.confirmed
        faulty.remove(at: index)
        let isOwed = replay(faulty).integrity.lost == 1
        storm.ledger.confirm(queue[index], at: .zero)
        #expect(isOwed == (storm.ledger.integrity.confirmed == confirmed))
    }
}

@Suite struct StormSubscriptionTests {
    private func send(_ number: UInt64) -> StormLedger.Send { StormLedger.Send(connection: 0, sequence: number) }

    @Test func prefetchLimitImpliesWhichAcksWereApplied() {
        var subscription = StormSubscription(prefetch: 3)
        for number in 0..<3 as Range<UInt64> { #expect(subscription.deliver(send(number)) == nil) }
        #expect(subscription.acknowledge(1) == send(0))
        #expect(subscription.acknowledge(1) == nil)
        subscription.requeue(2)
        #expect(subscription.acknowledge(3) == send(2))
        #expect(subscription.deliver(send(3)) == send(0))
        #expect(subscription.deliver(send(4)) == nil)
        #expect(subscription.deliver(send(5)) == send(2))
        #expect(subscription.prefetchOverruns == 0)
        #expect(subscription.acknowledge(4) == send(3))
        #expect(subscription.close() == [send(3)])
    }

    @Test func deliveriesBeyondThePrefetchAreCounted() {
        var subscription = StormSubscription(prefetch: 2)
        for number in 0..<3 as Range<UInt64> { #expect(subscription.deliver(send(number)) == nil) }
        #expect(subscription.prefetchOverruns == 1)
    }

    @Test func deliveriesBeyondThePrefetchCanStillBeAcked() {
        var subscription = StormSubscription(prefetch: 2)
        for number in 0..<3 as Range<UInt64> { _ = subscription.deliver(send(number)) }
        #expect((1...3).map { subscription.acknowledge($0) } == [send(0), send(1), send(2)])
        #expect(subscription.acknowledge(1) == nil)
    }
}
