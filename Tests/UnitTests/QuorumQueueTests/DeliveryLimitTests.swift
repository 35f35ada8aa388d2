import Primitives
import QuorumQueue
import Testing

@Suite struct DeliveryLimitTests {
    @Test(arguments: [10, 60, 333] as [UInt32])
    func lateTicksDoNotLowerTheRate(_ rate: UInt32) throws {
        var queue = try LimitedQueue { $0.limits.rate = rate }
        try queue.send(.enqueue(1_000))
        #expect(queue.machine.nextTimeout == nil)
        try queue.consume()
        var (delivered, ticks) = (0, 0)
        while queue.index < 2_000 {
            delivered += try queue.tick(late: 4).count
            ticks += 1
        }
        #expect(abs(delivered - 2 * Int(rate)) <= 1 && ticks <= 200)
    }

    @Test func outageAllowsOnlyOneBurstAndRedeliveriesUseRate() throws {
        var queue = try LimitedQueue {
            $0.limits.rate = 1
            $0.limits.burst = 2
        }
        try queue.publish("1", "2", "3", "4")
        #expect(try queue.consume() + queue.nack("1") == ["1", "2"])
        #expect(try queue.tick(late: 60_000) == ["1", "3"])
        #expect(try queue.send(.get(autoAck: true)) == [])
        #expect(try queue.tick() == ["4"] && queue.machine.nextTimeout == nil)
    }

    @Test(arguments: [false, true])
    func unacknowledgedMessagesAreLimited(isSingleActive: Bool) throws {
        var queue = try LimitedQueue {
            $0.limits.maxUnacknowledged = 2
            $0.singleActiveConsumer = isSingleActive
        }
        try queue.publish("1", "2", "3", "4")
        #expect(try queue.consume() == ["1", "2"] && queue.machine.nextTimeout == nil)
        #expect(try queue.ack("2") == ["3"])
    }

    @Test func aPauseEndsAtItsTimeOrOnRequest() throws {
        var queue = try LimitedQueue { _ in }
        try queue.consume()
        try queue.send(.pause(until: WallTime(milliseconds: 500)))
        #expect(try queue.publish("1") + queue.send(.get(autoAck: true)) == [])
        #expect(try queue.tick() == ["1"] && queue.index == 500)
        try queue.send(.pause(until: QueueMachine.indefinitely))
        #expect(try queue.publish("2", "3") == [] && queue.machine.nextTimeout == nil)
        #expect(try queue.send(.take) + queue.send(.pause(until: .zero)) == ["2", "3"])
    }

    @Test func aBatchOfTakesEndsAfterALongMessage() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("1", "2", "3")
        #expect(try queue.send(.takeMore(afterAtMost: 3)) == [] && queue.outcomes == [.getEmpty])
        #expect(try queue.send(.take) + queue.send(.takeMore(afterAtMost: 3)) == ["1", "2"])
        #expect(try queue.send(.takeMore(afterAtMost: 2)) == [] && queue.outcomes == [.getEmpty])
        #expect(try queue.send(.take) == ["3"])
    }

    @Test func extremeLimitsDoNotOverflow() throws {
        for rate in [1, UInt32.max] {
            for interval in [0, UInt32.max] {
                var queue = try LimitedQueue {
                    ($0.limits.rate, $0.limits.interval, $0.limits.burst) = (rate, interval, .max)
                }
                #expect(try queue.consume() + queue.publish("1", "2") == ["1", "2"])
            }
        }
    }
}
