import Primitives
import QuorumQueue
import TestSeeds
import Testing

/// A damaged snapshot is either rejected or yields a working machine. It never crashes the process.
struct SnapshotDamageTests {
    private func machine(seed: UInt64, entries: UInt64 = 120) -> QueueMachine {
        var stream = CommandStream(seed: seed)
        var machine = QueueMachine()
        var effects: [QueueEffect] = []
        for step in 1...entries { machine.apply(entry(step, stream.next()), into: &effects) }
        return machine
    }

    private func restoredMachine(_ bytes: [UInt8]) -> QueueMachine? {
        try? QueueMachine(snapshot: Bytes(bytes), settings: QueueSettings())
    }

    @Test func everyTruncatedSnapshotIsRejected() {
        for seed in 0..<UInt64(5) {
            let intact = machine(seed: seed).snapshot.toArray()
            for length in intact.indices { #expect(restoredMachine(Array(intact[..<length])) == nil) }
            #expect(restoredMachine(intact) != nil)
            #expect(restoredMachine(intact + [0]) == nil)
        }
    }

    @Test func otherVersionsAreRefused() {
        var bytes = machine(seed: 1).snapshot.toArray()
        #expect(bytes[..<2] == [2, 1])
        for format in [1, 3] as [UInt8] {
            bytes[0] = format
            #expect(restoredMachine(bytes) == nil)
        }
        bytes[0] = 2
        for version in [0, UInt8(QueueMachine.versions.upperBound) + 1] {
            bytes[1] = version
            #expect(restoredMachine(bytes) == nil)
            #expect(throws: DecodingFailure.invalid("machine version")) {
                try QueueSnapshotSummary(snapshot: Bytes(bytes))
            }
        }
    }

    @Test(arguments: TestSeeds.sample(0..<20))
    func damagedSnapshotsNeverTrap(seed: UInt64) throws {
        let intact = machine(seed: seed, entries: 40 + seed * 12).snapshot.toArray()
        var random = SeededRandom(seed: seed ^ 0xdead)
        var acceptedCount = 0
        for _ in 0..<1_000 {
            var bytes = intact
            for _ in 0..<1 + random.next(below: 3) {
                let at = Int(random.next(below: UInt64(bytes.count)))
                switch random.next(below: 6) {
                case 0: bytes[at] = UInt8(truncatingIfNeeded: random.next())
                case 1: bytes[at] = random.oneIn(2) ? 0xff : 0
                case 2: bytes.insert(UInt8(truncatingIfNeeded: random.next()), at: at)
                case 3 where bytes.count > 1: bytes.remove(at: at)
                case 4 where random.oneIn(4): bytes.removeLast(bytes.count - max(1, at))
                default: bytes[at] ^= 1 << UInt8(random.next(below: 8))
                }
            }
            _ = try? QueueSnapshotSummary(snapshot: Bytes(bytes))
            guard var machine = restoredMachine(bytes) else { continue }
            acceptedCount += 1
            // An accepted snapshot must be a valid state.
            let restoredAgain = try QueueMachine(snapshot: machine.snapshot, settings: QueueSettings())
            try #require(restoredAgain.snapshot == machine.snapshot)
            let live = machine.liveIndices
            try #require(zip(live, live.dropFirst()).allSatisfy { $0.upperBound.next < $1.lowerBound })
            try exercise(&machine, seed: random.next())
        }
        // Most damage is detected without a checksum. Times, tags and delivery counts can have any value.
        #expect(acceptedCount < 500)
        #expect(acceptedCount > 0)
    }

    /// Applies more commands, then expires every session that the damaged snapshot contained.
    private func exercise(_ machine: inout QueueMachine, seed: UInt64) throws {
        var stream = CommandStream(seed: seed)
        var effects: [QueueEffect] = []
        let index = machine.appliedIndex.rawValue
        guard index < 1 << 40 else { return }
        for step in 1...UInt64(4) { machine.apply(entry(index + step, stream.next()), into: &effects) }
        let nodes = machine.gatewayNodes
        var leaderCommands: [Command] = nodes.map { .gatewayDown($0.node) }
        leaderCommands += nodes.map { .gatewayUp($0.node, $0.incarnation) }
        leaderCommands += nodes.map { .gatewayDown($0.node) } + nodes.map { .gatewayExpired($0.node) }
        machine.apply(entry(index + 5, leaderCommands), into: &effects)
        try #require(machine.sessionCount == 0)
        try #require(machine.messagesUnacknowledged == 0)
        try #require(machine.consumerCount == 0)
    }

    /// Each case changes one byte of a valid snapshot to a value that no machine can have.
    @Test func impossibleStatesAreRefused() throws {
        var queue = QueueHarness()
        let id = session(1)
        _ = queue.apply(
            .session(id, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 2)), .enqueue(7))
        let bytes = queue.machine.snapshot.toArray()
        // Header: format, version, index 1, time 1, 5 ready, 2 unacknowledged, 1 session, 1 consumer. Then no faults;
        // rules with a delivery limit of 20, backoff for repeated rejections and metadata index 0; one node.
        #expect(bytes[..<17] == [2, 1, 1, 1, 5, 2, 1, 1, 0, 136, 0, 0, 20, 4, 0, 0, 1])
        for (at, value) in [
            (2, 0), (4, 4), (5, 3), (6, 0), (6, 2), (7, 0), (7, 2), (10, 8), (11, 9), (13, 0), (13, 5), (16, 0),
            (16, 2),
        ] {
            var changedBytes = bytes
            changedBytes[at] = UInt8(value)
            #expect(restoredMachine(changedBytes) == nil, "byte \(at)")
        }
        // Tail: no waiting consumer, nothing requeued, one priority (4), one run (entry 1, ordinal 2, 5 messages, 1
        // entry), no states, nothing delayed, no dead letters, no publishers.
        #expect(bytes.suffix(13) == [0, 0, 1, 4, 1, 1, 2, 5, 1, 0, 0, 0, 0])
        for (index, value) in [(5, 0), (5, 2), (6, 0), (6, 4), (6, 6), (7, 0), (7, 1), (8, 0), (8, 2), (9, 2), (11, 2)]
        {
            var changedBytes = bytes
            changedBytes[bytes.count - index] = UInt8(value)
            #expect(restoredMachine(changedBytes) == nil, "byte \(index) from the end")
        }
    }
}
