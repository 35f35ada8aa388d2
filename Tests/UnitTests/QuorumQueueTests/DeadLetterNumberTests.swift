import Primitives
import QuorumQueue
import Testing

/// A source queue numbers its dead letters so that the target can drop duplicates. The source has settled all
/// numbers below its "floor", so the target can forget them.
@Suite struct DeadLetterNumberTests {
    private let forward = Command.attach(consumer: 2, ConsumerOptions(takesDeadLetters: true))

    private func source() throws -> LimitedQueue {
        try LimitedQueue { ($0.hasDeadLetterExchange, $0.messageTTL) = (true, 0) }
    }

    private func numbers(_ queue: LimitedQueue) -> [UInt64] {
        queue.deliveries.flatMap { delivery in
            delivery.ordinals.map { Position(index: delivery.index, ordinal: $0).rawValue &+ delivery.deadLetterOffset }
        }
    }

    @Test func deadLetterKeepsItsNumberUntilRevived() throws {
        var queue = try source()
        try queue.publish("a", "b")
        try queue.publish("c")
        try queue.send(forward)
        let first = numbers(queue)
        #expect(first == [first[0], first[0] + 1, first[0] + 2])
        let leave: [Command] = [.detach(consumer: 2), .return(consumer: 2, 1...3, .unused)]
        _ = try queue.apply(leave + [forward])
        #expect(numbers(queue) == first)
        try queue.configure { $0.maxLength = 0 }
        _ = try queue.apply(leave + [.reviveDeadLetters, forward])
        #expect(numbers(queue) == first.map { $0 + 3 })
    }

    /// The clock stands still, as it does after it has been far ahead.
    @Test func logThatLostItsTailReusesNoNumber() throws {
        let survivor = try source()
        let issued = try [1, 1_000_000_001].map { (term: UInt64) in
            var queue = survivor
            queue.begin(term: term)
            try queue.send(forward)
            try queue.publish("a")
            return try #require(numbers(queue).first)
        }
        #expect(issued[0].distance(to: issued[1]).magnitude > 1 << 24)
    }

    @Test func targetDropsRecentDuplicatesWithBoundedState() throws {
        var queue = QueueHarness(settings: QueueSettings(version: 7))
        _ = queue.apply(.session(session(1), 1), .open)
        let numbers = (1...3_000).map { UInt64($0) * 100 }
        for (offset, number) in (numbers + numbers.suffix(100)).enumerated() {
            var options = PublishOptions(publishingID: PublishingID(publisher: 1, number: number))
            options.isDeadLetter = true
            _ = queue.apply(.session(session(1), UInt64(offset) + 2), .enqueue(1, options))
        }
        var writer = ByteWriter()
        queue.machine.encodeSnapshot(into: &writer)
        let size = writer.count
        #expect(queue.machine.messagesReady == 3_000 && size < 2_000)
    }

    private func floor(of queue: inout LimitedQueue) throws -> DeadLetterFloor {
        try queue.send(.readFloor)
        guard case .floor(let floor)? = queue.outcomes.first else { throw DecodingFailure.invalid("no floor") }
        return floor
    }

    private func deadLetter(_ number: UInt64) -> Command {
        var options = PublishOptions(publishingID: PublishingID(publisher: 1, number: number))
        options.isDeadLetter = true
        return .enqueue(1, options)
    }

    @Test(arguments: [false, true]) func targetForgetsOnlyNumbersSettledAtSource(isBlocked: Bool) throws {
        var (queue, target) = (try source(), try LimitedQueue { _ in })
        try queue.send(forward)
        _ = try queue.apply([.enqueue(400)])
        let all = numbers(queue)
        _ = try target.apply(stride(from: 1, to: 398, by: 2).map { deadLetter(all[$0]) }, floor: try floor(of: &queue))
        let size = target.snapshotSize
        try queue.send(.settle(consumer: 2, (isBlocked ? 2 : 1)...399))
        let later = try floor(of: &queue)
        _ = try target.apply([deadLetter(all[399]), deadLetter(all[1]), deadLetter(all[0])], floor: later)
        #expect(target.machine.messagesReady == (isBlocked ? 201 : 200))
        #expect((target.snapshotSize < size / 2) == !isBlocked)
    }

    @Test func floorDoesNotPassMoveInTransit() throws {
        var (queue, target) = (try LimitedQueue { _ in }, try LimitedQueue { _ in })
        try queue.publish("a")
        try queue.edit(.beginMove(MoveOrder(destination: 9)), .ready, "a")
        guard case .moving(let number)? = queue.outcomes.last else { throw DecodingFailure.invalid("no number") }
        try queue.configure { ($0.hasDeadLetterExchange, $0.messageTTL) = (true, 0) }
        try queue.send(forward)
        try queue.publish("b", "c")
        let issuedNumbers = numbers(queue)
        try queue.send(.settle(consumer: 2, 1...1))
        _ = try target.apply([deadLetter(issuedNumbers[1]), deadLetter(number)], floor: try floor(of: &queue))
        #expect(target.machine.messagesReady == 2)
    }

    /// The floor of the lost log is above the numbers that the survivor still has to send.
    @Test func floorFromEarlierEpochDropsNoMessage() throws {
        var (survivor, target) = (try source(), try LimitedQueue { _ in })
        try survivor.send(forward)
        try survivor.publish("a", "b")
        let all = numbers(survivor)
        var lostReplica = survivor
        try lostReplica.send(.settle(consumer: 2, 1...1))
        let staleFloor = try floor(of: &lostReplica)
        _ = try target.apply([deadLetter(all[1])], floor: staleFloor)
        survivor.begin(term: 1_000_000_001)
        _ = try target.apply([deadLetter(all[0]), deadLetter(all[1])], floor: try floor(of: &survivor))
        #expect(target.machine.messagesReady == 2)
    }

    @Test func theGapsAboveAFloorAreBounded() throws {
        var queue = try source()
        let floor = try floor(of: &queue)
        var target = QueueHarness(settings: QueueSettings(version: 8))
        _ = target.apply(.session(session(1), 1), .open)
        var effects: [QueueEffect] = []
        for first in stride(from: 0 as UInt64, to: 600_000, by: 2_000) {
            var encoder = CommandEncoder()
            encoder.session(session(1), firstSequence: first + 2, lowWater: 0)
            for offset in first..<first + 2_000 {
                guard case .enqueue(let run) = deadLetter((1 << 60) + 2 * offset) else { return }
                encoder.enqueue(run.options, job: nil, floor: floor, length: 0) { _ in }
            }
            target.index += 1
            target.machine.apply(entry(target.index, encoder.take()), into: &effects)
        }
        var writer = ByteWriter()
        target.machine.encodeSnapshot(into: &writer)
        let size = writer.count
        #expect(target.machine.messagesReady == 600_000 && (2_000_000..<2_700_000).contains(size))
    }

    /// Returns a target with every other of a source's 400 dead letters, and its numbers. The first one is blocked.
    private func targetWithGaps(of queue: inout LimitedQueue) throws -> (LimitedQueue, [UInt64]) {
        var target = try LimitedQueue { _ in }
        try queue.send(forward)
        _ = try queue.apply([.enqueue(400)])
        let all = numbers(queue)
        _ = try target.apply(stride(from: 1, to: 400, by: 2).map { deadLetter(all[$0]) }, floor: try floor(of: &queue))
        #expect(target.machine.deadLetterGapCount == 200)
        return (target, all)
    }

    @Test func targetClosesOnlyTheGapsOfSettledNumbers() throws {
        var queue = try source()
        var (target, all) = try targetWithGaps(of: &queue)
        let floor = try floor(of: &queue)
        let settled = RangeSet([all[1]..<all[100], all[101]..<all[399]])
        try target.send(.closeGaps(try #require(SettledDeadLetters(settled, above: floor, of: 1))))
        #expect(target.machine.deadLetterGapCount == 2)
        _ = try target.apply([0, 100, 399, 0, 100].map { deadLetter(all[$0]) }, floor: floor)
        #expect(target.machine.messagesReady == 202)
        queue.begin(term: 1_000_000_001)
        _ = try target.apply([deadLetter(all[50])], floor: try self.floor(of: &queue))
        #expect(target.machine.messagesReady == 203, "a forced recovery may have lost the settlement")
    }

    @Test func forgottenGapsLoseNoDeadLetter() throws {
        var queue = try source()
        var (target, all) = try targetWithGaps(of: &queue)
        try target.send(.forgetGaps(keeping: 10))
        #expect(target.machine.deadLetterGapCount == 10)
        _ = try target.apply([deadLetter(all[0]), deadLetter(all[399])], floor: try floor(of: &queue))
        #expect(target.machine.messagesReady == 201)
    }

    @Test func targetRefusesTheCopiesOfAReplacedForwarder() throws {
        var (queue, target) = (try source(), try LimitedQueue { _ in })
        try queue.send(forward)
        try queue.publish("a", "b")
        let all = numbers(queue)
        let (old, new) = (try floor(of: &queue), try floor(of: &queue))
        _ = try target.apply([deadLetter(all[0])], floor: new)
        _ = try target.apply([deadLetter(all[0]), deadLetter(all[1])], floor: old)
        #expect(target.outcomes == [.rejected(.superseded)] && target.machine.messagesReady == 1)
    }

    @Test(arguments: [nil, "full"]) func deletionWaitsOnlyForDeadLettersWithATarget(target: String?) throws {
        var queue = try source()
        try queue.send(forward)
        try queue.publish("a", "b")
        try queue.send(.blocked(consumer: 2, BlockedDeadLetters(count: 2, bytes: 6, queue: target, routingKey: "k")))
        try queue.send(.seal(.ifDeadLettersForwarded))
        #expect(!queue.machine.isSealed)
        try queue.send(.seal([.ifDeadLettersForwarded, .ignoringUnroutable]))
        #expect(queue.machine.isSealed == (target == nil))
    }

    @Test func editSkipsDeadLettersThatMayBeInTransit() throws {
        var queue = try source()
        try queue.send(forward)
        try queue.publish("a", "b", "c")
        try queue.send(.blocked(consumer: 2, BlockedDeadLetters(count: 3, bytes: 9, queue: "q", routingKey: nil)))
        try queue.send(.markIdle(consumer: 2, 2...3))
        try queue.send(.reread(consumer: 2, 2...2, numberedFrom: 1))
        #expect(try queue.edit(.delete, .parked, "a", "b", "c") == 0b100)
        _ = try queue.apply([.detach(consumer: 2), .return(consumer: 2, 1...3, .unused)])
        #expect(try queue.edit(.beginMove(MoveOrder(destination: 9)), .parked, "a") == 0)
        try queue.configure { $0.hasDeadLetterExchange = false }
        #expect(try queue.edit(.delete, .parked, "a", "b") == 0b11)
    }

    @Test func editRecallsOnlySelectedDeadLetter() throws {
        var queue = try source()
        try queue.send(forward)
        try queue.publish("a", "b", "c")
        try queue.send(.blocked(consumer: 2, BlockedDeadLetters(count: 3, bytes: 9, queue: "q", routingKey: nil)))
        try queue.send(.markIdle(consumer: 2, 1...3))
        #expect(try queue.edit(.delete, .parked, "b") == 1)
        #expect(queue.list(.parked) == ["a", "c"] && queue.deliveries.isEmpty)
        let forwarder = ConsumerID(session: session(1), number: 2)
        #expect(queue.machine.recalledDeadLetters(from: forwarder, through: 3) == [2...2])
    }
}
