import Foundation
import Primitives
import QuorumQueue
import Testing

/// Replays the logs that releases wrote, from `Tests/UnitTests/Golden`. Each line has an entry and the resulting state
/// hash. An existing log is never rewritten, because an upgraded queue still has such entries.
@Suite struct GoldenLogTests {
    private static let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .appendingPathComponent("Golden")
    private static let length = 200

    /// With `WRITE_GOLDEN_LOGS=1` in the environment a missing log is written.
    @Test(arguments: QueueMachine.versions)
    func replayReproducesRecordedStateHashes(version: UInt32) throws {
        let name = "queue-\(version).log"
        let file = GoldenLogTests.folder.appendingPathComponent(name)
        let exists = FileManager.default.fileExists(atPath: file.path)
        if !exists, ProcessInfo.processInfo.environment["WRITE_GOLDEN_LOGS"] == "1" {
            try FileManager.default.createDirectory(at: GoldenLogTests.folder, withIntermediateDirectories: true)
            try GoldenLogTests.write(version).write(to: file, atomically: true, encoding: .utf8)
        }
        guard let text = try? String(contentsOf: file, encoding: .utf8) else {
            Issue.record(
                """
                Tests/UnitTests/Golden/\(name) is missing; write it with the release that has this version: \
                WRITE_GOLDEN_LOGS=1 swift test --filter GoldenLogTests
                """)
            return
        }
        let machine = try GoldenLogTests.replay(text, on: QueueMachine(settings: QueueSettings(version: version)))
        #expect(machine.appliedIndex == LogIndex(UInt64(GoldenLogTests.length)))
    }

    /// The simulator of release 0.5.0 wrote these logs with `--mixed-releases`. They start with a new machine.
    @Test(arguments: [1, 4, 5, 6, 7]) func replayPassesThroughUpgrades(from version: Int) throws {
        let file = GoldenLogTests.folder.appendingPathComponent("upgrade-queue-\(version).log")
        #expect(try GoldenLogTests.replay(String(contentsOf: file, encoding: .utf8), on: QueueMachine()).version == 8)
    }

    private static func replay(_ log: String, on initial: QueueMachine) throws -> QueueMachine {
        var (machine, effects) = (initial, [QueueEffect]())
        for line in log.split(separator: "\n") {
            let parts = line.split(separator: " ")
            let entry = try Entry(Bytes(Array(try #require(Data(base64Encoded: String(parts[1]))))))
            machine.apply(entry, into: &effects)
            try #require("\(machine.stateHash())" == parts[0], "\(entry.index) has another effect")
        }
        return machine
    }

    /// Commands that cause a backoff, a poison message and blocked dead letters, which random commands seldom do.
    private static var retries: [[Command]] {
        var commands: [Command] = [.open, .attach(consumer: 1, ConsumerOptions(prefetch: 3))]
        commands += [.enqueue(1)] + repeatElement(.return(consumer: 1, 1...99, .refused), count: 11)
        commands += repeatElement(.enqueue(1), count: 3)
        commands += repeatElement(.return(consumer: 1, 1...99, .lost), count: 23)
        commands += [
            .attach(consumer: 2, ConsumerOptions(prefetch: 1, takesDeadLetters: true)),
            .blocked(consumer: 2, BlockedDeadLetters(count: 1, bytes: 3, queue: "q", routingKey: "k")),
            .reread(consumer: 2, 1...1, numberedFrom: 1), .reviveDeadLetters, .purge, .close,
        ]
        return commands.enumerated().map { [.session(session(1, node: 9), UInt64($0 + 1)), $1] }
    }

    /// A staged transaction that another message overtakes, one that is discarded, and a requeue with a TTL of 0.
    private static var transactions: [[Command]] {
        var staged = PublishOptions()
        (staged.isInTransaction, staged.isStaged) = (true, true)
        let entries: [[Command]] = [
            [.open, .attach(consumer: 1, ConsumerOptions(prefetch: 1))],
            [.enqueue(1, PublishOptions(expiration: 0)), .serve, .return(consumer: 1, 1...1, .unused)],
            [.enqueue(2, staged)], [.enqueue(2)], [.stageSettlements, .settle(consumer: 1, 2...2)],
            [.commit(messages: 2)], [.enqueue(1, staged)], [.close],
        ]
        var sequence: UInt64 = 1
        return entries.map { commands in
            defer { sequence += UInt64(commands.reduce(0) { $0 + $1.count }) }
            return [.session(session(1, node: 8), sequence)] + commands
        }
    }

    /// Two dead letters with non-adjacent numbers and a deduplication floor. The queue acts as its own source.
    private static func deadLetters(_ round: UInt64, floor: DeadLetterFloor, version: UInt32) -> CommandBatch {
        var encoder = CommandEncoder()
        encoder.session(session(2, node: 9), firstSequence: (version >= 9 ? 5 : 3) * round + 1, lowWater: 0)
        if round == 0 { encoder.open() } else { encoder.readFloor() }
        for number in [round, (1 << 60) + 2 * round] {
            var options = PublishOptions(publishingID: PublishingID(publisher: 77, number: number))
            options.isDeadLetter = true
            encoder.enqueue(options, job: nil, floor: floor, length: 0) { _ in }
        }
        guard version >= 9 else { return encoder.take() }
        encoder.readNextNumber()
        let first: UInt64 = 1 << 60
        let settled = SettledDeadLetters(RangeSet(first..<first + round + 1), above: floor, of: 77)
        if let settled { encoder.closeGaps(settled) } else { encoder.markIdle(consumer: 2, 1...1) }
        if round % 8 == 7 { encoder.forgetGaps(keeping: 2) }
        return encoder.take()
    }

    private static func write(_ version: UInt32) -> String {
        var machine = QueueMachine(settings: QueueSettings(version: version))
        var effects: [QueueEffect] = []
        var stream = CommandStream(seed: 1, hasRules: true, version: version)
        var text = ""
        let opening = (version >= 6 ? retries : []) + (version >= 9 ? transactions : [])
        for index in 1...length {
            let entry =
                if version >= 8, index > 150, index % 2 == 1 {
                    entry(
                        UInt64(index),
                        deadLetters(UInt64(index - 151) / 2, floor: DeadLetterFloor(of: &machine), version: version))
                } else {
                    entry(UInt64(index), index <= opening.count ? opening[index - 1] : stream.next())
                }
            machine.apply(entry, into: &effects)
            text += "\(machine.stateHash()) \(Data(entry.bytes.toArray()).base64EncodedString())\n"
        }
        return text
    }
}
