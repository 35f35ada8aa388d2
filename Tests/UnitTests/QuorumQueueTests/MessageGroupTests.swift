import Primitives
import QuorumQueue
import Testing

@Suite struct MessageGroupTests {
    private func groupedQueue(_ change: (inout QueueRules) -> Void = { _ in }) throws -> LimitedQueue {
        try LimitedQueue {
            $0.limits.grouping = 1
            change(&$0)
        }
    }

    @Test func eachKeyHasOneMessageInProgress() throws {
        var queue = try groupedQueue()
        try queue.publish("a1", "a2", "b1", "-1", "a3", "-2")
        #expect(try queue.consume() == ["a1", "b1", "-1", "-2"])
        #expect(queue.machine.deliveryStatus.blockedMessages == 2)
        #expect(try queue.nack("a1") == ["a1"])
        #expect(try queue.ack("a1") + queue.ack("b1") == ["a2"])
        #expect(queue.machine.liveRanges.map(\.ordinals) == [1..<2, 3..<6])
    }

    @Test(arguments: [1, 2] as [UInt32])
    func ungroupedBacklogAlternatesWithGroupsUnlessConcurrencyIsOne(concurrency: UInt32) throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a1", "a2", "a3")
        try queue.configure { ($0.limits.grouping, $0.limits.groupConcurrency) = (1, concurrency) }
        try queue.publish("b1", "b2")
        var order = try queue.consume(prefetch: 1)
        for _ in 0..<4 { order += try queue.ack(try #require(order.last)) }
        #expect(order == (concurrency == 1 ? ["a1", "a2", "a3", "b1", "b2"] : ["a1", "b1", "a2", "b2", "a3"]))
    }

    @Test func aDelayedRetryDoesNotWaitForAllOtherKeys() throws {
        var queue = try groupedQueue { ($0.delayedRetry, $0.delayedRetryMin) = (.all, 50) }
        try queue.publish("a1", "b1", "c1", "d1", "e1")
        try queue.consume(prefetch: 1)
        for other in ["b1", "c1"] {
            #expect(try queue.nack("a1") == [other])
            #expect(try queue.tick() + queue.ack(other) == ["a1"])
        }
    }

    @Test func aNewKeyOvertakesALongBacklog() throws {
        var queue = try groupedQueue()
        try queue.publish("a1", "a2", "a3")
        try queue.consume(prefetch: 1)
        try queue.publish("b1", "b2")
        #expect(try queue.ack("a1") == ["b1"])
        #expect(try queue.nack("b1") == ["b1"])
        #expect(try queue.nack("b1") == ["a2"])
        #expect(try queue.ack("a2") == ["b1"])
    }

    @Test func theGroupWithTheFewestMessagesInProgressIsNext() throws {
        var queue = try groupedQueue { $0.limits.groupConcurrency = 0 }
        try queue.publish("a1", "a2", "b1", "b2", "b3")
        #expect(try queue.consume(prefetch: 2) == ["a1", "b1"])
        #expect(try queue.ack("b1") + queue.ack("b2") == ["b2", "b3"])
    }

    @Test func prioritiesOrderGroupsButNotMessagesWithinGroup() throws {
        var queue = try groupedQueue()
        try queue.publish("a1")
        try queue.publish("a2", "b1", options: PublishOptions(priority: 9))
        #expect(try queue.consume() == ["b1", "a1"])
    }

    @Test func delayedRetryBlocksItsGroupButPublishDelayDoesNot() throws {
        var queue = try groupedQueue {
            $0.delayedRetry = .all
            $0.delayedRetryMin = 100
        }
        try queue.publish("a0", options: PublishOptions(delay: 500))
        try queue.publish("a1", "a2")
        #expect(try queue.consume() + queue.nack("a1") + queue.publish("b1") == ["a1", "b1"])
        #expect(try queue.tick() == ["a1"])
        #expect(try queue.tick() + queue.ack("a1") == ["a0"])
        #expect(try queue.nack("a0") + queue.send(.purge) + queue.publish("a3") == ["a3"])
    }

    @Test(arguments: [(Command.reviveDeadLetters, "a1"), (.purgeDeadLetters, "a2")])
    func parkedMessageBlocksItsGroup(until command: Command, next: String) throws {
        var queue = try groupedQueue { $0.deliveryLimit = 0 }
        try queue.publish("a1", "a2")
        #expect(try queue.consume() + queue.nack("a1") == ["a1"])
        #expect(queue.machine.notableGroups(limit: 3).parked.map(\.waiting) == [1])
        #expect(try queue.send(command) == [next])
        #expect(queue.machine.deliveryStatus.parkedGroups == 0)
    }

    @Test func aFullGroupRefusesOnlyItsOwnMessages() throws {
        var queue = try groupedQueue { $0.limits.groupMaxLength = 2 }
        try queue.publish("a1", "a2", "a3", "b1", "a4")
        #expect(queue.machine.outcomes(of: session(1), after: 0).map(\.sequence) == [4, 6])
        #expect(queue.machine.messagesReady == 3)
    }

    @Test func aFullGroupTakesDeadLetters() throws {
        var queue = try groupedQueue { $0.limits.groupMaxLength = 1 }
        var deadLetter = PublishOptions()
        deadLetter.isDeadLetter = true
        try queue.publish("a1", "a2", options: deadLetter)
        #expect(queue.outcomes.isEmpty && queue.machine.messagesReady == 2)
    }

    @Test func limitsAndExpiryRemoveMessagesOfBlockedGroups() throws {
        var queue = try groupedQueue { $0.maxLength = 2 }
        try queue.consume()
        try queue.publish("a1", "b1", "b2")
        try queue.publish("a2", options: PublishOptions(expiration: 50))
        try queue.publish("a3")
        #expect(try queue.tick() + queue.ack("b1") + queue.ack("a1") == ["a3"])
    }

    @Test func theOlderBacklogGoesFirstWhenGroupingBeginsAndEnds() throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a1")
        try queue.configure { $0.limits.grouping = 1 }
        try queue.publish("b1", "b2")
        #expect(try queue.consume(prefetch: 1) == ["a1"])
        try queue.configure { $0.limits.grouping = 0 }
        try queue.publish("c1")
        #expect(try queue.ack("a1") + queue.ack("b1") + queue.ack("b2") == ["b1", "b2", "c1"])
    }

    @Test func aShovelGetsItsOwnMessagesAgainBeforeOthers() throws {
        var queue = try groupedQueue()
        var options = ConsumerOptions(prefetch: 1)
        options.link = 9
        try queue.publish("a1", "b1")
        #expect(try queue.send(.attach(consumer: 1, options)) + queue.nack("a1") == ["a1", "a1"])
    }

    @Test func thousandsOfGroupsExpireWhileBlockedGroupRemains() throws {
        var queue = try groupedQueue()
        try queue.publish("a1", "a2")
        try queue.consume(prefetch: 1)
        for first in stride(from: UInt32(1_000), to: 21_000, by: 4_000) {
            _ = try queue.apply(
                (first..<first + 4_000).map { group in
                    var options = PublishOptions(expiration: 100)
                    options.group = group
                    return .enqueue(1, options)
                })
        }
        #expect(queue.machine.deliveryStatus.groups == 20_001)
        #expect(try queue.tick(late: 100) == [] && queue.machine.deliveryStatus.blockedMessages == 1)
        #expect(try queue.ack("a1") == ["a2"])
    }

    @Test func peekAndTakeReachBlockedMessages() throws {
        var queue = try groupedQueue()
        try queue.publish("a1", "a2")
        try queue.consume()
        #expect(try queue.send(.get(autoAck: false)) == [] && queue.outcomes == [.getEmpty])
        #expect(try queue.send(.peek(skipped: 0, count: 5)) + queue.send(.take) == ["a2", "a2"])
        #expect(try queue.publish("a3") + queue.ack("a1") == [])
    }

    @Test func anEmptyGroupRemembersItsRate() throws {
        var queue = try groupedQueue { $0.limits.groupRate = 1 }
        try queue.consume()
        #expect(try queue.publish("a1") + queue.ack("a1") == ["a1"])
        #expect(queue.machine.nextTimeout == nil)
        #expect(try queue.publish("a2", "b1") == ["b1"])
        #expect(try queue.tick() == ["a2"] && queue.index == 1_010)
    }
}
