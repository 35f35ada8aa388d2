import Foundation
import MQTTStore
import Primitives
import Testing

/// Replays the MQTT store logs that releases wrote, from `../Golden`. Each line has an entry and the checksum of the
/// snapshot after it. The last two lines are the final snapshot and a backup. An existing log is never rewritten,
/// because an upgraded store still has such entries.
@Suite struct GoldenLogTests {
    private static let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .appendingPathComponent("Golden")
    private static let length = 250

    /// With `WRITE_GOLDEN_LOGS=1` in the environment, a missing log is written.
    @Test(arguments: [1, 2, 3]) func theFormatsAndTheBehaviourOfEachVersionAreUnchanged(version: Int) throws {
        let file = GoldenLogTests.folder.appendingPathComponent("mqtt-\(version).log")
        if ProcessInfo.processInfo.environment["WRITE_GOLDEN_LOGS"] == "1",
            !FileManager.default.fileExists(atPath: file.path)
        {
            try GoldenLogTests.record(version).write(to: file, atomically: true, encoding: .utf8)
        }
        let lines = try String(contentsOf: file, encoding: .utf8).split(separator: "\n").map { line in
            let words = line.split(separator: " ").map { String($0) }
            return (label: words[0], bytes: Bytes(Array(try #require(Data(base64Encoded: words[1])))))
        }
        try #require(lines.count == GoldenLogTests.length + 2)
        let store = TestStore(rules: nil)
        for (checksum, bytes) in lines.dropLast(2) {
            let entry = try Entry(bytes)
            store.log.append(entry)
            store.machine.apply(entry, into: &store.effects)
            try #require("\(CRC32C.checksum(store.machine.snapshot))" == checksum, "\(entry.index) has another effect")
            let commands = try GoldenLogTests.encodeAgain(entry.bodies)
            #expect(Bytes(commands.flatMap(\.self)) == entry.bodies)
        }
        #expect(try GoldenLogTests.hasEveryCommand(store.log, version))
        let (snapshot, backup) = (lines[lines.count - 2].bytes, lines[lines.count - 1].bytes)
        #expect(try MQTTStoreMachine(snapshot: snapshot).snapshot == store.machine.snapshot)
        #expect(try RestoreCommand.all(in: backup) == store.export().flatMap(\.self))
    }

    /// The simulator of release 0.5.0 wrote this log with `--mixed-releases`.
    @Test func replayPassesThroughAnUpgrade() throws {
        let file = GoldenLogTests.folder.appendingPathComponent("upgrade-mqtt-1.log")
        var (machine, effects) = (MQTTStoreMachine(), [MQTTStoreEffect]())
        for line in try String(contentsOf: file, encoding: .utf8).split(separator: "\n") {
            let parts = line.split(separator: " ")
            let entry = try Entry(Bytes(Array(try #require(Data(base64Encoded: String(parts[1]))))))
            machine.apply(entry, into: &effects)
            try #require("\(CRC32C.checksum(machine.snapshot))" == parts[0], "\(entry.index) has another effect")
        }
        #expect(machine.rules.version == 2)
    }

    private static func encodeAgain(_ bodies: Bytes) throws -> [[UInt8]] {
        try bodies.decode { reader throws(DecodingFailure) in
            var commands: [[UInt8]] = []
            while !reader.isAtEnd {
                commands.append(
                    MQTTStoreBatch([try MQTTStoreCommand(decoding: &reader, in: bodies)]).commands.toArray())
            }
            return commands
        }
    }

    private static func hasEveryCommand(_ log: [Entry], _ version: Int) throws -> Bool {
        let commands = try log.flatMap { try encodeAgain($0.bodies) }
        let tags = Set(commands.map { $0[0] })
        return tags
            == Set<UInt8>(1...13).union(32...34).union(version == 1 ? [] : [14, 35]).union(version == 3 ? [36] : [])
    }

    /// Records the first workload that has every kind of command.
    private static func record(_ version: Int, seed: UInt64 = 1) throws -> String {
        func line(_ label: String, _ bytes: Bytes) -> String {
            "\(label) \(Data(bytes.toArray()).base64EncodedString())\n"
        }
        let workload = Workload(seed: seed, upgradeAt: version == 1 ? .max : 40, hasVersion3: version == 3)
        let store = workload.store
        var text = ""
        var hasEndedSessions = false
        for index in 0..<length {
            workload.step()
            for case .endedAbandoned(_, _, let shortage) in store.effects where shortage != .diskAlarm {
                hasEndedSessions = true
            }
            text += line("\(CRC32C.checksum(store.machine.snapshot))", store.log[index].bytes)
        }
        let isComplete = try hasEveryCommand(store.log, version) && (hasEndedSessions || version < 3)
        guard isComplete || seed == 500 else { return try record(version, seed: seed + 1) }
        let records = try store.export().joined()
        let backup = written { writer in records.forEach { $0.encode(into: &writer) } }
        return text + line("snapshot", store.machine.snapshot) + line("backup", backup)
    }
}
