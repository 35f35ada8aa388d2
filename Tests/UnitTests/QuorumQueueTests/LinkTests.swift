import Primitives
import QuorumQueue
import Testing

/// A queue as the target and as the source of shovels and federation links.
@Suite struct LinkTests {
    /// A queue that is restored from its own snapshot after every entry, with one session per runner of a link.
    private struct Target {
        var queue = QueueHarness()
        private var sequences: [UInt64: UInt64] = [:]

        var length: Int { Int(queue.machine.messagesReady) }

        @discardableResult mutating func apply(_ command: Command, by runner: UInt64 = 1) throws -> [QueueEffect] {
            if sequences[runner] == nil { _ = queue.apply(.session(session(runner), 1), .open) }
            sequences[runner, default: 1] += 1
            let effects = queue.apply(.session(session(runner), sequences[runner, default: 0]), command)
            if case .enqueue(let run) = command { sequences[runner, default: 0] += UInt64(run.count - 1) }
            queue.machine = try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings())
            return effects
        }

        mutating func begin(
            _ number: UInt64, epoch: UInt64 = 1, byContent: Bool = false, forgets: Bool = false, shared: Bool = false
        ) throws {
            var round = LinkRound(link: 7, epoch: epoch, number: number, window: 4, matchesContent: byContent)
            round.forgets = forgets
            round.sharesSource = shared
            try apply(.link(round), by: epoch)
        }

        /// Publishes the messages and returns one character for each: `s` (stored), `d` (dropped) or `r` (refused).
        mutating func send(_ fingerprints: UInt64..., again: Bool = false, epoch: UInt64 = 1) throws -> String {
            var verdicts = ""
            for fingerprint in fingerprints {
                var options = PublishOptions()
                options.setLink(7, fingerprint: fingerprint, mayRepeat: again)
                let before = length
                let isRefused = try apply(.enqueue(1, options), by: epoch).contains {
                    if case .outcome(_, _, .rejected) = $0 { true } else { false }
                }
                verdicts += isRefused ? "r" : length > before ? "s" : "d"
            }
            return verdicts
        }

        mutating func limit(to length: UInt64?) {
            var rules = QueueRules()
            rules.maxLength = length
            rules.overflow = .rejectPublish
            _ = queue.apply(.configure(rules, asOf: LogIndex(queue.index + 1)))
        }
    }

    private var target = Target()

    @Test mutating func linkMessageBeforeAnyRoundIsRefused() throws {
        #expect(try target.send(1) == "r")
    }

    @Test mutating func redeliveriesAreDroppedInAnyOrder() throws {
        try target.begin(1)
        #expect(try target.send(1, 2, 3) == "sss")
        try target.begin(2)
        #expect(try target.send(3, 4, 1, again: true) == "dsd")
        try target.begin(3)
        #expect(try target.send(2, 3, 4, 5, again: true) == "ddds")
    }

    @Test mutating func aFirstDeliveryIsAlwaysStored() throws {
        try target.begin(1)
        #expect(try target.send(1) == "s")
        try target.begin(2)
        #expect(try target.send(1) == "s")
    }

    @Test mutating func messagesAfterRefusedOneAreRefusedUntilNextRound() throws {
        target.limit(to: 1)
        try target.begin(1)
        #expect(try target.send(1, 2) == "sr")
        target.limit(to: nil)
        #expect(try target.send(3) == "r")
        try target.begin(2)
        #expect(try target.send(2, 3, again: true) == "ss")
    }

    @Test mutating func runnerOfEarlierEpochIsRefused() throws {
        try target.begin(5)
        #expect(try target.send(1) == "s")
        try target.begin(1, epoch: 2)
        #expect(try target.send(2) == "r")
        try target.begin(6)
        #expect(try target.send(2, again: true) == "r")
        #expect(try target.send(1, 2, again: true, epoch: 2) == "ds")
    }

    @Test mutating func contentIsMatchedFromStartOfRedeliveredSequence() throws {
        try target.begin(1, byContent: true)
        #expect(try target.send(1, 2, 3) == "sss")
        try target.begin(2, byContent: true)
        #expect(try target.send(2, 3, 3, 2, again: true) == "ddss")
    }

    /// Only the last stored message is certain to be redelivered. Dropping more identical ones could lose messages.
    @Test mutating func onlyOneOfIdenticalRedeliveriesIsDropped() throws {
        try target.begin(1, byContent: true)
        #expect(try target.send(9, 9, 9) == "sss")
        try target.begin(2, byContent: true)
        #expect(try target.send(9, 9, 9, again: true) == "dss")
    }

    @Test(arguments: [true, false]) mutating func sharedSourceMatchesOnlyLastStoredContent(before: Bool) throws {
        try target.begin(1, byContent: true, shared: before)
        #expect(try target.send(1, 2, 3) == "sss")
        try target.begin(2, byContent: true, shared: !before)
        #expect(try target.send(1, 2, 3, again: true) == "ssd")
    }

    @Test mutating func forgottenContentMatchesNothing() throws {
        try target.begin(1, byContent: true)
        #expect(try target.send(9) == "s")
        try target.begin(1, byContent: true, forgets: true)
        try target.begin(2, byContent: true)
        #expect(try target.send(9, again: true) == "s")
    }

    @Test mutating func contentIsForgottenAfterTenMinutes() throws {
        try target.begin(1, byContent: true)
        #expect(try target.send(9) == "s")
        try target.begin(2, byContent: true)
        // An entry's time is its index in milliseconds.
        target.queue.index += 11 * 60_000
        #expect(try target.send(9, again: true) == "s")
    }

    @Test mutating func theMemoryForLinksIsBounded() throws {
        var queue = QueueHarness()
        _ = queue.apply(.session(session(1), 1), .open)
        for link in 1...3_000 as ClosedRange<UInt64> {
            let round = LinkRound(link: link, epoch: 1, number: 1, window: 1, matchesContent: false)
            _ = queue.apply(.session(session(1), 1 + link), .link(round))
        }
        #expect(queue.machine.snapshot.count < 1_100 * 64)
    }

    @Test mutating func aLinksConsumerReplacesItsPredecessorAndCountsNoFailure() throws {
        var options = ConsumerOptions(prefetch: 2)
        options.link = 7
        try target.apply(.enqueue(3))
        try target.apply(.attach(consumer: 1, options))
        let effects = try target.apply(.attach(consumer: 1, options), by: 2)
        #expect(effects.contains(.consumerGone(ConsumerID(session: session(1), number: 1))))
        let deliveries = effects.compactMap { if case .deliver(let delivery) = $0 { delivery } else { nil } }
        #expect(deliveries.map(\.ordinals) == [0..<2])
        #expect(
            deliveries.allSatisfy {
                $0.isForShovelOrFederation && $0.deliveryRecord.redelivered && $0.deliveryRecord.deliveryCount == 0
            })
    }
}
