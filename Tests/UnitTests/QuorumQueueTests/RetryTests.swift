import Primitives
import QuorumQueue
import TestSeeds
import Testing

/// A queue with one session. It is restored from its snapshot after every entry, so the tests also cover the format.
private struct RetryQueue {
    private var queue = QueueHarness(settings: QueueSettings(version: 5))
    private var sequence: UInt64 = 1
    /// The deliveries that the test has not handled yet. A message is identified by its ordinal.
    var inbox: [(numbers: ClosedRange<UInt64>, message: Int)] = []
    var machine: QueueMachine { queue.machine }

    /// The messages are stored before the queue is upgraded.
    init(messages: Int, version: UInt32 = 8, _ change: (inout QueueRules) -> Void = { _ in }) throws {
        var rules = QueueRules()
        change(&rules)
        try apply(.open, .enqueue(messages), .configure(rules, asOf: .zero), .upgrade(version))
    }

    mutating func apply(_ commands: Command...) throws {
        for case .deliver(let one) in ModelTests.single(queue.apply([.session(session(1), sequence)] + commands)) {
            inbox.append((one.firstNumber...one.firstNumber, Int(one.firstOrdinal)))
        }
        for command in commands where !command.isLeaderOnly { sequence += UInt64(command.count) }
        var writer = ByteWriter()
        machine.encodeSnapshot(into: &writer)
        queue.machine = try QueueMachine(snapshot: writer.take(), settings: QueueSettings())
    }

    mutating func awaitTimeout() throws {
        queue.index = try #require(machine.nextTimeout).milliseconds - 1
        try apply(.tick)
    }

    /// Refuses the first message until it backs off.
    mutating func refuseFirst(by consumer: UInt32 = 1) throws {
        for _ in 0..<11 {
            if consumer == 0 { try apply(.get(autoAck: false)) }
            let index = try #require(inbox.firstIndex { $0.message == 0 })
            try apply(.return(consumer: consumer, inbox.remove(at: index).numbers, .refused))
        }
    }

    /// Acknowledges messages for as long as more arrive.
    mutating func acknowledgeAll() throws -> [Int] {
        var done: [Int] = []
        while let next = inbox.first {
            done.append(inbox.removeFirst().message)
            try apply(.settle(consumer: 1, next.numbers))
        }
        return done
    }
}

struct RetryTests {
    @Test(arguments: TestSeeds.sample(0..<12))
    func aConsumerWithAPrefetchOfOneSeesTheQueuesOrder(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        var queue = try RetryQueue(messages: 6) { $0.singleActiveConsumer = seed % 2 == 0 }
        try queue.apply(.attach(consumer: 1, ConsumerOptions(prefetch: 1)))
        var backOffs = 0
        for message in 0..<6 {
            for left in (0...8 + random.next(below: 13)).reversed() {
                if queue.inbox.isEmpty {
                    backOffs += 1
                    if random.oneIn(3) {
                        try queue.apply(.detach(consumer: 1), .attach(consumer: 1, ConsumerOptions(prefetch: 1)))
                    }
                    try queue.awaitTimeout()
                }
                try #require(queue.inbox.map(\.message) == [message])
                let numbers = queue.inbox.removeFirst().numbers
                try queue.apply(left == 0 ? .settle(consumer: 1, numbers) : .return(consumer: 1, numbers, .refused))
            }
        }
        #expect(backOffs > 0 && queue.machine.isEmpty)
    }

    @Test(arguments: [false, true]) func otherMessagesBypassBackoffUnlessSingleActiveConsumer(isSingle: Bool) throws {
        var queue = try RetryQueue(messages: 5) { $0.singleActiveConsumer = isSingle }
        try queue.apply(.attach(consumer: 1, ConsumerOptions(prefetch: 2)))
        try queue.refuseFirst()
        #expect(queue.inbox.count == (isSingle ? 1 : 2))
        #expect(try queue.acknowledgeAll() == (isSingle ? [1] : [1, 2, 3, 4]))
        try queue.awaitTimeout()
        #expect(try queue.acknowledgeAll() == (isSingle ? [0, 2, 3, 4] : [0]))
    }

    @Test(arguments: [6, 7] as [UInt32]) func aFailingJobDoesNotStopOtherWorkers(version: UInt32) throws {
        var queue = try RetryQueue(messages: 3, version: version)
        try queue.apply(.attach(consumer: 1, ConsumerOptions(prefetch: 1)))
        try queue.refuseFirst()
        try queue.apply(.attach(consumer: 2, ConsumerOptions(prefetch: 1)))
        #expect(queue.inbox.map(\.message) == (version == 6 ? [1] : [1, 2]))
    }

    @Test(arguments: [(7, false), (8, false), (8, true)] as [(UInt32, Bool)])
    func aFailingJobStopsASoleWorkerForLessThanAMinute(version: UInt32, hasChosenLimit: Bool) throws {
        var queue = try RetryQueue(messages: 2, version: version) { $0.hasExplicitDefaultLimit = hasChosenLimit }
        try queue.apply(.attach(consumer: 1, ConsumerOptions(prefetch: 1)))
        var passed: UInt64?
        while queue.machine.messagesDead == 0 {
            if queue.inbox.isEmpty { try queue.awaitTimeout() }
            let (numbers, message) = queue.inbox.removeFirst()
            if message == 1 { passed = queue.machine.time.milliseconds }
            try queue.apply(message == 1 ? .settle(consumer: 1, numbers) : .return(consumer: 1, numbers, .refused))
        }
        let parkedAt = queue.machine.time.milliseconds
        #expect(passed ?? parkedAt < 36_000)
        #expect((version == 7 || hasChosenLimit ? 0..<36_000 : 900_000..<1_200_000).contains(parkedAt))
    }

    @Test(arguments: [nil, 500] as [UInt64?]) func aDelayGrowsByItsMultiplier(cap: UInt64?) throws {
        var queue = try RetryQueue(messages: 1) {
            ($0.delayedRetry, $0.delayedRetryMin, $0.delayedRetryMax, $0.delayedRetryMultiplier) = (.all, 100, cap, 3)
        }
        try queue.apply(.attach(consumer: 1, ConsumerOptions()))
        for delay in [100, 300, 900, 2_700] as [UInt64] {
            try queue.apply(.return(consumer: 1, queue.inbox.removeFirst().numbers, .refused))
            #expect(
                queue.machine.nextTimeout?.milliseconds == queue.machine.time.milliseconds + min(delay, cap ?? .max))
            try queue.awaitTimeout()
        }
    }

    @Test func jitterSpreadsMessagesThatFailedTogether() throws {
        var queue = try RetryQueue(messages: 50) {
            ($0.delayedRetry, $0.delayedRetryMin, $0.delayedRetryJitter) = (.all, 10_000, 40)
        }
        try queue.apply(.attach(consumer: 1, ConsumerOptions()))
        try queue.apply(.return(consumer: 1, 1...50, .refused))
        let start = queue.machine.time.milliseconds
        var delays: Set<UInt64> = []
        while let due = queue.machine.nextTimeout {
            delays.insert(due.milliseconds - start)
            try queue.awaitTimeout()
        }
        #expect(delays.count > 40 && delays.allSatisfy { (6_000...10_000).contains($0) })
    }

    @Test func pollingSessionWaitsForBackoffOfMessageItRejected() throws {
        var queue = try RetryQueue(messages: 2)
        try queue.refuseFirst(by: 0)
        try queue.apply(.get(autoAck: false))
        try queue.awaitTimeout()
        try queue.apply(.get(autoAck: false))
        #expect(queue.inbox.map(\.message) == [0])
    }

    /// Runs a worker that processes all its messages at once and crashes as soon as it receives the poison message.
    private func run(poison: Int, limit: UInt32, version: UInt32 = 6) throws -> (deaths: UInt32, dead: Int) {
        var queue = try RetryQueue(messages: 14, version: version) { $0.deliveryLimit = limit }
        let attach = Command.attach(consumer: 1, ConsumerOptions(prefetch: 10))
        var deaths: UInt32 = 0
        try queue.apply(attach)
        while !queue.inbox.isEmpty {
            if queue.inbox.contains(where: { $0.message == poison }) {
                deaths += 1
                queue.inbox = []
                try queue.apply(.return(consumer: 1, 1...99, .lost), .detach(consumer: 1), attach)
            } else {
                try queue.apply(.settle(consumer: 1, queue.inbox.removeFirst().numbers))
            }
        }
        #expect(queue.machine.messagesReady == 0)
        return (deaths, queue.machine.messagesDead)
    }

    @Test(arguments: [0, 3, 9, 13], [1, 2, 5, 20] as [UInt32])
    func onlyPoisonMessageIsDeadLetteredWithinLimitPlusTwoCrashes(poison: Int, limit: UInt32) throws {
        let (deaths, dead) = try run(poison: poison, limit: limit)
        #expect(deaths == limit + (poison == 0 ? 1 : 2) && dead == 1)
    }

    @Test func versionFiveBlamesOnlyTheOldestMessage() throws {
        let (deaths, dead) = try run(poison: 3, limit: 2, version: 5)
        #expect(deaths == 12 && dead == 4)
    }

    @Test func consumerHoldingPoisonCandidateGetsOtherMessagesAfterTimeout() throws {
        var queue = try RetryQueue(messages: 4) { $0.deliveryLimit = 1 }
        try queue.apply(.attach(consumer: 1, ConsumerOptions()))
        queue.inbox = []
        try queue.apply(.return(consumer: 1, 1...4, .lost))
        #expect(queue.inbox.count == 1)
        try queue.awaitTimeout()
        #expect(queue.inbox.map(\.message) == [0, 1, 2, 3])
    }
}
