import Primitives
import QuorumQueue
import Testing

struct MoveTests {
    private func beginMove(_ name: String, to destination: UInt64 = 1, in queue: inout LimitedQueue) throws -> UInt64? {
        try queue.edit(.beginMove(MoveOrder(destination: destination, address: .origin, mustFit: true)), .ready, name)
        return if case .moving(let number)? = queue.outcomes.first { number } else { nil }
    }

    private func movedMessageOptions(_ number: UInt64, from publisher: UInt64 = 1) -> PublishOptions {
        var options = PublishOptions(publishingID: PublishingID(publisher: publisher, number: number), isKept: true)
        options.isDeadLetter = true
        return options
    }

    @Test func moveKeepsItsNumberAndNeverExpires() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a")
        let number = try #require(try beginMove("a", in: &queue))
        #expect(OverdueMove(in: queue.machine.backlog, at: queue.machine.time, after: 0) == nil)
        queue.index += 2 * MessageEdit.reservationTime
        #expect(try queue.consume() == [] && queue.machine.nextTimeout == nil)
        #expect(try beginMove("a", in: &queue) == number)
        #expect(try beginMove("a", to: 2, in: &queue) == nil)
        #expect(try queue.edit(.release(destination: 1), .ready, "a") == 0)
        let overdue = try #require(OverdueMove(in: queue.machine.backlog, at: queue.machine.time, after: 0))
        #expect(overdue.messages.map(\.number) == [number] && overdue.order.address == .origin && overdue.order.mustFit)
        try queue.edit(.endMove(number: number, isStored: true), .ready, "a")
        #expect(queue.machine.isEmpty)
    }

    @Test func lateReplyDoesNotEndNextMove() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a")
        let first = try #require(try beginMove("a", in: &queue))
        #expect(try queue.edit(.endMove(number: first, isStored: false), .ready, "a") == 1)
        #expect(try beginMove("a", in: &queue) == first + 1)
        for isStored in [false, true] {
            #expect(try queue.edit(.endMove(number: first, isStored: isStored), .ready, "a") == 0)
        }
    }

    @Test func aMoveFromBeforeTheUpgradeContinuesWithoutANumber() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a")
        try queue.edit(.reserve(destination: 1), .ready, "a")
        #expect(try beginMove("a", in: &queue) == 0)
    }

    @Test func overdueMovesRotateAmongDestinations() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a", "b")
        _ = try (beginMove("a", in: &queue), beginMove("b", to: 2, in: &queue))
        let later = WallTime(milliseconds: queue.index + OverdueMove.timeout)
        #expect(
            [0, 1, 2].map { OverdueMove(in: queue.machine.backlog, at: later, after: $0)?.order.destination } == [
                1, 2, 1,
            ])
    }

    @Test func retriedMoveGetsItsFirstOutcome() throws {
        var queue = try LimitedQueue { ($0.maxLength, $0.overflow) = (1, .rejectPublish) }
        for (name, number) in [("a", 5), ("b", 6)] as [(String, UInt64)] {
            try queue.publish(name, options: movedMessageOptions(number), job: job(.move, 0))
        }
        try queue.send(.purge)
        try queue.publish("a", options: movedMessageOptions(5), job: job(.move, 0))
        #expect(queue.outcomes.isEmpty)
        try queue.publish("b", options: movedMessageOptions(6), job: job(.move, 0))
        #expect(queue.outcomes == [.rejected(.full)] && queue.machine.isEmpty)
    }

    @Test func aMovedJobTakesItsKeyOnlyIfThatIsFree() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a1", job: job(.replace, 1))
        try queue.publish("a2", options: movedMessageOptions(1), job: job(.move, 1))
        try queue.publish("b", options: movedMessageOptions(2), job: job(.move, 2))
        for key in [1, 2] as [UInt64] { try queue.publish("-", job: job(.cancel, key)) }
        #expect(queue.list(.ready) == ["a2"])
    }

    @Test func duplicateOlderThanTrackedGapsIsStoredAgainAndCounted() throws {
        var queue = try LimitedQueue { _ in }
        for number in 1...70 as ClosedRange<UInt64> {
            try queue.publish("a", options: movedMessageOptions(number * 2_000))
        }
        #expect(queue.machine.traffic.removals.unchecked == 0)
        for number in [1, 2, 70] as [UInt64] { try queue.publish("a", options: movedMessageOptions(number * 2_000)) }
        #expect(queue.machine.messagesReady == 72 && queue.machine.traffic.removals.unchecked == 2)
    }

    @Test func messagesFromBeforeAForcedRecoveryAreCountedAsTheyLeave() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a")
        queue.index += 1
        let none = UnsafeRawBufferPointer(start: nil, count: 0)
        var effects: [QueueEffect] = []
        let start = Entry(
            kind: .noop, group: GroupID(7), index: LogIndex(queue.index), term: Term(Term.countPerEpoch + 1),
            timestamp: .zero, headers: none, bodies: none)
        queue.machine.apply(start, into: &effects)
        try queue.publish("b")
        _ = try (beginMove("a", in: &queue), beginMove("a", in: &queue), beginMove("b", in: &queue))
        #expect(queue.machine.traffic.removals.unchecked == 1)
    }
}
