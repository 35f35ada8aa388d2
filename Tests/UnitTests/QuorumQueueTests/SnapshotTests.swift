import Primitives
import QuorumQueue
import TestSeeds
import Testing

extension QueueMachine {
    var snapshot: Bytes {
        var writer = ByteWriter()
        encodeSnapshot(into: &writer)
        return writer.take()
    }
}

/// A machine restored from a snapshot behaves like the original.
struct SnapshotTests {
    @Test func lossOfTheLastConsumerSurvivesASnapshot() throws {
        var queue = QueueHarness()
        func hasLostLastConsumer() throws -> Bool {
            try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings()).hasLostLastConsumer
        }
        _ = queue.apply(.upgrade(9), .session(session(1), 1), .open)
        #expect(try !hasLostLastConsumer())
        _ = queue.apply(.session(session(1), 2), .attach(consumer: 1, ConsumerOptions()))
        #expect(try !hasLostLastConsumer())
        _ = queue.apply(.session(session(1), 3), .close)
        #expect(try hasLostLastConsumer())
    }

    /// At random points, restores a machine from a snapshot of the original or of the restored machine, and applies the
    /// same entries to both. State that a snapshot omits shows up as different bytes or different effects.
    @Test(arguments: TestSeeds.sample(1_000..<1_120))
    func restoredMachineBehavesLikeOriginal(seed: UInt64) throws {
        let version: UInt32 = seed >= 1_100 ? 3 : seed >= 1_080 ? 2 : 1
        try compareRestored(seed: seed, version: version, hasRules: seed >= 1_040, hasCredit: false)
    }

    @Test(arguments: TestSeeds.sample(0..<12))
    func creditAndAnnotationsSurviveSnapshots(seed: UInt64) throws {
        try compareRestored(seed: seed, version: QueueMachine.versions.upperBound, hasRules: seed >= 2, hasCredit: true)
    }

    @Test(arguments: TestSeeds.sample(0..<16))
    func groupsLimitsAndPausesSurviveSnapshots(seed: UInt64) throws {
        try compareRestored(
            seed: seed, version: QueueMachine.versions.upperBound, hasRules: true, hasCredit: seed >= 12,
            hasGroups: true)
    }

    private func compareRestored(
        seed: UInt64, version: UInt32, hasRules: Bool, hasCredit: Bool, hasGroups: Bool = false
    ) throws {
        var stream = CommandStream(
            seed: seed, hasRules: hasRules, version: version, hasCredit: hasCredit, hasGroups: hasGroups)
        var random = SeededRandom(seed: seed ^ 0x5afe)
        // Tight limits reveal errors in the counts that a restore recomputes.
        let settings =
            seed % 2 == 0
            ? QueueSettings(version: version)
            : QueueSettings(
                version: version, sessionLimit: 4, consumerLimit: 3, defaultPrefetch: 9, outcomeLimit: 6)
        var original = QueueMachine(settings: settings)
        var restored = QueueMachine(settings: settings)
        for step in 1...UInt64(300) {
            if random.oneIn(7) {
                let source = random.oneIn(2) ? original : restored
                restored = try QueueMachine(snapshot: source.snapshot, settings: settings)
                try #require(restored.snapshot == source.snapshot)
                try #require(restored.summary == source.summary)
                try #require(restored.time == source.time)
                try #require(restored.ignoredCount == source.ignoredCount)
                try #require(restored.consumerStatus == source.consumerStatus)
                try #require(restored.suspendedNodes == source.suspendedNodes)
            }
            var next = entry(step, stream.next())
            if seed % 4 == 3 && random.oneIn(20) { next = Self.damagedEntry(next, &random) }
            var effects: [[QueueEffect]] = [[], []]
            original.apply(next, into: &effects[0])
            restored.apply(next, into: &effects[1])
            try #require(effects[0] == effects[1], "seed \(seed) entry \(step)")
            try #require(original.snapshot == restored.snapshot, "seed \(seed) entry \(step)")
            try #require(original.stateHash() == restored.stateHash())
            try #require(original.liveMessages() == restored.liveMessages())
            try #require(original.liveIndices == Self.ranges(original.liveMessages()))
            let size = original.snapshot.count
            try #require((size / 4...size * 4).contains(original.approximateSnapshotSize))
        }
        #expect(original.messagesReady + original.messagesUnacknowledged > 0)
    }

    /// The entry with a byte of its headers changed.
    private static func damagedEntry(_ good: Entry, _ random: inout SeededRandom) -> Entry {
        var headers = good.headers.toArray()
        headers[Int(random.next(below: UInt64(headers.count)))] = UInt8(truncatingIfNeeded: random.next())
        return entry(
            good.index.rawValue, CommandBatch(headers: Bytes(headers), bodies: good.bodies, commandCount: 0))
    }

    /// Merges the log indexes of ascending messages into ranges, one message at a time.
    static func ranges(_ messages: [MessageID]) -> [ClosedRange<LogIndex>] {
        var ranges: [ClosedRange<LogIndex>] = []
        for message in messages {
            if let last = ranges.last, message.index.rawValue <= last.upperBound.rawValue + 1 {
                ranges[ranges.count - 1] = last.lowerBound...message.index
            } else {
                ranges.append(message.index...message.index)
            }
        }
        return ranges
    }

    /// Checks that the random streams reach every state that a snapshot could get wrong.
    @Test func randomStreamsCoverAllSnapshotFields() throws {
        var seenCounts: [String: Int] = [:]
        for seed in 1_000..<UInt64(1_040) {
            var stream = CommandStream(seed: seed)
            var machine = QueueMachine()
            var effects: [QueueEffect] = []
            for step in 1...UInt64(300) {
                machine.apply(entry(step, stream.next()), into: &effects)
                let status = machine.consumerStatus
                if status.contains(where: \.options.exclusive) { seenCounts["exclusive", default: 0] += 1 }
                if status.contains(where: { !$0.isActive }) { seenCounts["suspended", default: 0] += 1 }
                if machine.messagesReady == 0 && status.count > 2 { seenCounts["waiting in turn", default: 0] += 1 }
                let sessions = (1...UInt16(3)).flatMap { machine.sessions(of: NodeID($0)) }
                if sessions.contains(where: { !machine.outcomes(of: $0, after: 0).isEmpty }) {
                    seenCounts["outcomes", default: 0] += 1
                }
                let allConsumers = sessions.flatMap { machine.consumers(of: $0) }
                if allConsumers.contains(where: { $0.number == 0 }) { seenCounts["got", default: 0] += 1 }
                let attached = Set(status.map(\.id))
                if allConsumers.contains(where: { $0.number != 0 && !attached.contains($0) }) {
                    seenCounts["detached", default: 0] += 1
                }
                let held = allConsumers.flatMap { machine.deliveries(to: $0, after: 0) }
                if held.contains(where: { $0.deliveryRecord.deliveryCount > 0 }) {
                    seenCounts["returned", default: 0] += 1
                }
            }
        }
        let states = ["exclusive", "suspended", "waiting in turn", "outcomes", "got", "detached", "returned"]
        for state in states { #expect(seenCounts[state, default: 0] > 100, "\(state)") }
    }

    /// The highest session number and the newest incarnation must be remembered after their sessions have closed.
    @Test func closedSessionsStayClosedAfterRestore() throws {
        var queue = QueueHarness()
        let closedSession = session(5)
        _ = queue.apply(.session(closedSession, 1), .open, .enqueue(1), .close)
        _ = queue.apply(.session(session(1, node: 2), 1), .open, .close)
        _ = queue.apply(.gatewayUp(NodeID(2), Incarnation(2)), .gatewayUp(NodeID(3), Incarnation(4)))
        queue.machine = try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings())
        #expect(queue.machine.sessionCount == 0)
        #expect(queue.apply(.session(closedSession, 1), .open, .enqueue(1)) == [.refused(closedSession, .stale)])
        #expect(queue.apply(.session(closedSession, 2), .enqueue(1)) == [.refused(closedSession, .unknown)])
        for old in [session(9, node: 2), session(1, node: 3, incarnation: 3)] {
            #expect(queue.apply(.session(old, 1), .open) == [.refused(old, .stale)])
        }
        for new in [session(6), session(1, node: 2, incarnation: 2), session(1, node: 3, incarnation: 4)] {
            #expect(queue.apply(.session(new, 1), .open) == [.applied(new, through: 1)])
        }
        #expect(queue.machine.messagesReady == 1)
    }

    /// Adjacent runs of the same shape are merged in a snapshot, even if they are separate in memory.
    @Test func snapshotBytesDoNotDependOnRunBoundaries() throws {
        var queue = QueueHarness()
        let id = session(1)
        _ = queue.apply(.session(id, 1), .open, .enqueue(4))
        // The first of these four messages is a duplicate, so the new ones are ordinals 1 to 3.
        for entry in 0..<UInt64(5) { _ = queue.apply(.session(id, 5 + entry * 3), .enqueue(4)) }
        let last = try #require(queue.machine.lastApplied(id))
        _ = queue.apply(.session(id, last + 1), .get(autoAck: false))
        #expect(queue.machine.messagesReady == 18)
        // The get took ordinal 0 of entry 1, which leaves one run: index 1, ordinal 1, 3 messages, 6 entries. Then no
        // states, nothing delayed, no dead letters, no publishers.
        #expect(queue.machine.snapshot.toArray().suffix(9) == [1, 1, 1, 3, 6, 0, 0, 0, 0])
        var other = queue
        other.machine = try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings())
        for number in 0..<UInt64(6) {
            let commands: [Command] = [
                .session(id, last + 2 + number * 4), .get(autoAck: false), .enqueue(1), .enqueue(2),
            ]
            #expect(queue.apply(commands) == other.apply(commands))
            #expect(queue.machine.snapshot == other.machine.snapshot)
            other.machine = try QueueMachine(snapshot: other.machine.snapshot, settings: QueueSettings())
        }
    }

    /// A snapshot's size grows with the number of runs, and a backlog of equal entries is one run.
    @Test func snapshotOfUniformBacklogIsSmall() throws {
        var queue = QueueHarness()
        let id = session(1)
        _ = queue.apply(.session(id, 1), .open)
        for number in 0..<UInt64(4_000) { _ = queue.apply(.session(id, 2 + number * 250), .enqueue(250, length: 0)) }
        #expect(queue.machine.messagesReady == 1_000_000)
        #expect(queue.machine.snapshot.count < 80)
        #expect(queue.machine.liveIndices == [LogIndex(2)...LogIndex(4_001)])
        let restored = try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings())
        #expect(restored.messagesReady == 1_000_000)
        // Unequal entries are one run each.
        var sequence: UInt64 = 1_000_002
        for number in 0..<4_000 {
            let count = 1 + number % 7
            _ = queue.apply(.session(id, sequence), .enqueue(count, length: 0))
            sequence += UInt64(count)
        }
        #expect(queue.machine.snapshot.count < 80 + 4_000 * 5)
        #expect(queue.machine.liveIndices == [LogIndex(2)...LogIndex(8_001)])
    }

    @Test func liveIndicesTrackUnsettledMessages() {
        var queue = QueueHarness()
        let id = session(1)
        _ = queue.apply(.session(id, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 6)))
        #expect(queue.machine.liveIndices.isEmpty)
        for number in 0..<UInt64(5) { _ = queue.apply(.session(id, 3 + number * 2), .enqueue(2)) }
        #expect(queue.machine.liveIndices == [LogIndex(2)...LogIndex(6)])
        // Entries 2 and 4 are fully settled. Entry 3 stays live, because one of its messages is unsettled.
        _ = queue.apply(.session(id, 13), .settle(consumer: 1, 1...3))
        _ = queue.apply(.session(id, 14), .settle(consumer: 1, 5...6))
        #expect(queue.machine.liveIndices == [LogIndex(3)...LogIndex(3), LogIndex(5)...LogIndex(6)])
        _ = queue.apply(.session(id, 15), .return(consumer: 1, 4...4, .failed))
        #expect(queue.machine.liveIndices == [LogIndex(3)...LogIndex(3), LogIndex(5)...LogIndex(6)])
        _ = queue.apply(.session(id, 16), .close)
        #expect(queue.machine.liveIndices == [LogIndex(3)...LogIndex(3), LogIndex(5)...LogIndex(6)])
    }

    @Test func snapshotHeaderHasSummary() throws {
        var queue = QueueHarness()
        let id = session(1)
        _ = queue.apply(
            .session(id, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 2)), .enqueue(7))
        let summary = try QueueSnapshotSummary(snapshot: queue.machine.snapshot)
        #expect(summary == queue.machine.summary)
        #expect(summary.appliedIndex == LogIndex(1))
        #expect(summary.time == WallTime(milliseconds: 1))
        #expect(summary.version == 1)
        #expect(summary.messagesReady == 5)
        #expect(summary.messagesUnacknowledged == 2)
        #expect(summary.sessionCount == 1)
        #expect(summary.consumerCount == 1)
    }

    /// A tag of invalid UTF-8 bytes triples in size when it is decoded.
    @Test func longestConsumerTagSurvivesSnapshot() throws {
        var queue = QueueHarness()
        let id = session(1)
        let tag = String(repeating: "\u{fffd}", count: CommandLimits.tag)
        var encoder = CommandEncoder()
        encoder.session(id, firstSequence: 1, lowWater: 0)
        encoder.open()
        encoder.attach(consumer: 1, options: ConsumerOptions(tag: String(repeating: "x", count: CommandLimits.tag)))
        let batch = encoder.take()
        let headers = Bytes(batch.headers.toArray().map { $0 == UInt8(ascii: "x") ? 0xff : $0 })
        var effects: [QueueEffect] = []
        queue.machine.apply(
            entry(1, CommandBatch(headers: headers, bodies: batch.bodies, commandCount: 2)), into: &effects)
        #expect(queue.machine.consumerStatus.map(\.options.tag) == [tag])
        let restored = try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings())
        #expect(restored.consumerStatus == queue.machine.consumerStatus)
    }
}
