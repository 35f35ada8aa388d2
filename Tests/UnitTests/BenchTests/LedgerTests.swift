import Bench
import Foundation
import Primitives
import Testing

/// A ledger of two queues, with shorthands for sending and delivering. Each step takes a millisecond.
private struct Run {
    var ledger = Ledger(run: 1, queues: 2)
    var now = Instant.zero
    private var sentCounts: [UInt64] = []

    mutating func open(queue: Int = 0) -> UInt32 {
        ledger.record(.opened(queue: queue))
        sentCounts.append(0)
        return UInt32(sentCounts.count - 1)
    }

    mutating func send(_ connection: UInt32, confirmed: Bool = true, isResend: Bool = false) -> MessageStamp {
        now = now + .milliseconds(1)
        let stamp = MessageStamp(run: 1, publisher: connection, sequence: sentCounts[Int(connection)], time: now)
        sentCounts[Int(connection)] += 1
        ledger.record(.sent(connection, end: stamp.sequence + 1, messages: isResend ? 0 : 1, resends: isResend ? 1 : 0))
        if confirmed { confirm(stamp) }
        return stamp
    }

    mutating func send(_ count: Int, on connection: UInt32) -> [MessageStamp] {
        (0..<count).map { _ in send(connection) }
    }

    mutating func confirm(_ stamp: MessageStamp) {
        now = now + .milliseconds(1)
        let end = stamp.sequence + 1
        ledger.record(.confirmed(stamp.publisher, stamp.sequence..<end, answered: end, at: now))
    }

    mutating func deliver(
        _ stamps: MessageStamp?..., redelivered: Bool = false, queue: Int = 0, consumer: Int = 0, acked: Bool = true
    ) {
        for stamp in stamps {
            guard let send = ledger.identify(stamp, queue: queue), let stamp else { continue }
            ledger.deliver(stamp, redelivered: redelivered, group: consumer)
            if acked { ledger.finish(send) }
        }
    }
}

@Suite struct LedgerTests {
    /// All of `count` messages sent, confirmed and then delivered in the given order, unflagged.
    private func integrityAfterDelivering(_ order: [Int], of count: Int) -> Integrity {
        var run = Run()
        let stamps = run.send(count, on: run.open())
        for index in order { run.deliver(stamps[index]) }
        return run.ledger.integrity
    }

    @Test(arguments: [0, 1, 63, 64, 65, 10_000]) func allInOrderIsClean(count: Int) {
        let counts = integrityAfterDelivering(Array(0..<count), of: count)
        #expect(counts.isClean && counts.unconfirmed == 0)
        #expect(counts.sent == count && counts.confirmed == count && counts.deliveries == count)
        #expect(counts.duplicatesFlagged == 0 && counts.duplicatesUnflagged == 0)
    }

    @Test(arguments: [0, 1, 63, 64, 99]) func oneDroppedMessageIsLost(_ dropped: Int) {
        var run = Run()
        for stamp in run.send(100, on: run.open()) where stamp.sequence != dropped { run.deliver(stamp) }
        #expect(!run.ledger.integrity.isClean && run.ledger.integrity.verdict == "lost 1, duplicates 0, reordered 0")
        #expect(run.ledger.findings == ["confirmed but never delivered: send \(dropped) of connection 0 to queue 0"])
    }

    @Test(arguments: [0, 64, 99]) func oneRepeatedMessageIsADuplicate(_ repeated: Int) {
        let counts = integrityAfterDelivering(Array(0...repeated) + Array(repeated..<100), of: 100)
        #expect(counts.duplicatesUnexplained == 1 && counts.duplicatesUnflagged == 1 && counts.duplicatesFlagged == 0)
        #expect(!counts.isClean && counts.lost == 0 && counts.reordered == 0)
    }

    @Test func twoSwappedMessagesAreReordered() {
        var order = Array(0..<100)
        order.swapAt(41, 42)
        let counts = integrityAfterDelivering(order, of: 100)
        #expect(!counts.isClean && counts.reordered == 1 && counts.lost == 0 && counts.duplicatesUnexplained == 0)
        order.swapAt(41, 42)
        order.swapAt(10, 90)
        #expect(integrityAfterDelivering(order, of: 100).reordered == 80)
    }

    @Test func requeuedMessageThatIsNotRedeliveredIsLost() {
        var run = Run()
        let stamp = run.send(run.open())
        run.deliver(stamp, acked: false)
        #expect(run.ledger.integrity.lost == 1 && run.ledger.findings[0].contains("not redelivered"))
        run.deliver(stamp, redelivered: true)
        #expect(run.ledger.integrity.isClean && run.ledger.pending == 0)
    }

    @Test func onlyConfirmedMessagesCanBeLost() {
        var run = Run()
        let connection = run.open()
        let stamps = (0..<2).map { _ in run.send(connection, confirmed: false) }
        run.deliver(stamps[1])
        #expect(run.ledger.integrity.isClean && run.ledger.integrity.unconfirmed == 2)
        // The confirm may arrive after the ack, and twice.
        for _ in 0..<2 { run.confirm(stamps[1]) }
        #expect(run.ledger.pending == 0 && run.ledger.confirmed == 1)
        run.confirm(stamps[0])
        #expect(run.ledger.integrity.lost == 1)
    }

    @Test func redeliveredFlagPermitsDuplicatesAndReordering() {
        var run = Run()
        let stamps = run.send(4, on: run.open())
        run.deliver(stamps[0], stamps[1], stamps[3])
        run.deliver(stamps[2], stamps[1], stamps[2], redelivered: true)
        let counts = run.ledger.integrity
        #expect(counts.isClean && counts.reorderedFlagged == 1)
        #expect(counts.duplicatesFlagged == 2 && counts.duplicatesUnflagged == 0)
    }

    @Test func eachSendPermitsOneUnflaggedDelivery() {
        var run = Run()
        let first = run.send(run.open(), confirmed: false)
        run.ledger.record(.closed(0, isResent: true))
        let second = run.send(run.open(), isResend: true)
        run.deliver(first, second)
        let counts = run.ledger.integrity
        #expect(counts.isClean && counts.sent == 1 && counts.resent == 1 && counts.duplicatesUnflagged == 1)
        run.deliver(second)
        #expect(run.ledger.integrity.duplicatesUnexplained == 1 && run.ledger.integrity.duplicatesUnflagged == 2)
        #expect(run.ledger.notes.count == 1 && run.ledger.notes[0].contains("without the redelivered flag"))
    }

    @Test func orderIsKeptForEachConsumer() {
        var run = Run()
        let stamps = run.send(6, on: run.open())
        run.deliver(stamps[3], consumer: 1)
        run.deliver(stamps[0], stamps[1], stamps[2])
        #expect(run.ledger.integrity.reordered == 0)
        run.deliver(stamps[5], stamps[4], consumer: 1)
        #expect(run.ledger.notes == ["delivered out of order: send 4 of connection 0 to queue 0"])
    }

    @Test(arguments: [false, true]) func anotherConnectionMayOvertakeOnlyAnUnconfirmedMessage(isConfirmed: Bool) {
        var run = Run()
        let (left, right) = (run.open(), run.open())
        let (early, late) = (run.send(left, confirmed: isConfirmed), run.send(right))
        run.confirm(early)
        run.deliver(late, early)
        #expect(run.ledger.integrity.reordered == (isConfirmed ? 1 : 0))
    }

    @Test func foreignAndCorruptMessagesAreCounted() {
        var run = Run()
        let stamp = run.send(run.open(queue: 1))
        var (otherRun, otherConnection, farAhead) = (stamp, stamp, stamp)
        (otherRun.run, otherConnection.publisher, farAhead.sequence) = (2, 9, .max)
        run.deliver(stamp, queue: 0)
        run.deliver(otherRun, otherConnection, farAhead, nil, queue: 1)
        let counts = run.ledger.integrity
        #expect(counts.foreign == 3 && counts.corrupt == 2 && counts.deliveries == 0 && counts.lost == 1)
    }

    @Test func pendingSendsAreCountedByQueueAndTimeOfConfirm() {
        var run = Run()
        let (first, other) = (run.open(), run.open(queue: 1))
        let early = run.send(10_000, on: first)
        _ = run.send(other)
        let horizon = run.now
        _ = run.send(7, on: first)
        run.ledger.record(.closed(first, isResent: true))
        for stamp in early.dropFirst(3) { run.deliver(stamp) }
        #expect(run.ledger.pending(in: 0) == 10 && run.ledger.pending(in: 1) == 1)
        #expect(run.ledger.pending(in: 0, confirmedBefore: horizon) == 3)
        #expect(run.ledger.pending(in: 0, confirmedBefore: .zero) == 0)
    }

    @Test func expiryExplainsAtMostAsManyLossesAsExpiredOffsets() {
        var run = Run()
        for queue in [0, 1] { _ = run.send(3, on: run.open(queue: queue)) }
        run.ledger.expire(2, in: 1)
        #expect(run.ledger.integrity.lost == 4)
        run.ledger.expire(5, in: 1)
        #expect(run.ledger.integrity.lost == 3)
    }

    /// A publisher that the broker deduplicates repeats its send, and any other makes a new one.
    @Test(arguments: [false, true]) func resendMayBeStoredTwiceOnlyWithoutDeduplication(isDeduplicated: Bool) {
        var (run, checker) = (Run(), OffsetChecker(readers: 2))
        let first = run.send(run.open(), confirmed: isDeduplicated)
        let stream = [first, isDeduplicated ? first : run.send(run.open(), isResend: true)]
        for reader in 0..<2 {
            for (offset, stamp) in zip(UInt64(0)..., stream) {
                if checker.record(stamp, offset: offset, reader: reader, now: run.now) { run.deliver(stamp) }
            }
        }
        #expect(checker.isCaughtUp && run.ledger.pending == 0 && run.ledger.integrity.isClean != isDeduplicated)
    }

    @Test func aSavedLedgerKeepsItsMessagesInFlight() throws {
        var run = Run()
        let connection = run.open()
        let (confirmed, delivered) = (run.send(connection), run.send(connection, confirmed: false))
        run.deliver(delivered, consumer: 1)
        run.ledger = try JSONDecoder().decode(Ledger.self, from: JSONEncoder().encode(run.ledger))
        #expect(run.ledger.pending == 1)
        run.deliver(confirmed)
        run.confirm(delivered)
        #expect(run.ledger.integrity.isClean && run.ledger.confirmed == 2 && run.ledger.deliveries == 2)
    }

    @Test func countsAddUp() {
        let lossy = integrityAfterDelivering([0, 1], of: 3)
        let sum = integrityAfterDelivering([0], of: 1) + lossy + integrityAfterDelivering([1, 0, 0], of: 2)
        #expect(sum.sent == 6 && sum.confirmed == 6 && sum.deliveries == 6)
        #expect(sum.lost == 1 && sum.duplicatesUnexplained == 1 && sum.reordered == 1)
    }

    /// Compares the counts for random faults on three connections with a simple reference calculation.
    @Test(arguments: 1...30 as ClosedRange<UInt64>) func matchesAReferenceCount(_ seed: UInt64) {
        var (random, run) = (SeededRandom(seed: seed), Run())
        let connections = (0..<3).map { _ in run.open() }
        var confirmed: Set<MessageStamp> = []
        var order: [(stamp: MessageStamp, isFlagged: Bool)] = []
        for _ in 0..<300 {
            let isConfirmed = !random.oneIn(8)
            let stamp = run.send(connections[Int(random.next(below: 3))], confirmed: isConfirmed)
            if isConfirmed { confirmed.insert(stamp) }
            for _ in 0..<(random.oneIn(9) ? 0 : random.oneIn(7) ? 3 : 1) { order.append((stamp, random.oneIn(4))) }
        }
        for _ in 0..<20 {
            order.swapAt(Int(random.next(below: UInt64(order.count))), Int(random.next(below: UInt64(order.count))))
        }
        var (late, seen) = (0, Set<MessageStamp>())
        for (stamp, isFlagged) in order {
            run.deliver(stamp, redelivered: isFlagged)
            guard seen.insert(stamp).inserted, !isFlagged else { continue }
            let isLate = seen.contains {
                $0.time > stamp.time && ($0.publisher == stamp.publisher || confirmed.contains(stamp))
            }
            if isLate { late += 1 }
        }
        let (counts, plain) = (run.ledger.integrity, order.filter { !$0.isFlagged }.map(\.stamp))
        #expect(counts.lost == confirmed.subtracting(seen).count && counts.unconfirmed == 300 - confirmed.count)
        #expect(counts.duplicatesUnexplained == plain.count - Set(plain).count)
        #expect(counts.duplicatesFlagged + counts.duplicatesUnexplained == order.count - seen.count)
        #expect(counts.reordered == late)
    }

    @Test(arguments: [0, 4_000] as [UInt64]) func bitSetMatchesASet(first: UInt64) {
        var (random, bits, reference) = (SeededRandom(seed: 1), BitSet(), Set<UInt64>())
        for number in Array(first..<13_000) + (0..<5_000).map({ _ in random.next(below: 20_000) }) {
            let isNew = bits.insert(number)
            #expect(isNew == reference.insert(number).inserted)
        }
        #expect(
            bits.count == reference.count && (0..<30_000).allSatisfy { bits.contains($0) == reference.contains($0) })
    }

    @Test func aNumberThatWasNeverSentOrAMessageOfAnotherQueueFailsTheRun() {
        for (sequence, queue, violation) in [(7, 0, "1 unexplained duplicate"), (0, 1, "1 misrouted message")] {
            var run = Run()
            let stamp = run.send(run.open())
            run.deliver(stamp)
            run.deliver(MessageStamp(run: 1, publisher: 0, sequence: UInt64(sequence), time: run.now), queue: queue)
            #expect(!run.ledger.integrity.isClean && run.ledger.integrity.violations == [violation])
        }
    }
}
