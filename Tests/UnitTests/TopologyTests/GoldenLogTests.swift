import Foundation
import Primitives
import Testing
import Topology

/// Replays the metadata logs that releases wrote, in `Tests/UnitTests/Golden`. Each line has an entry and the hash of
/// the resulting state. Existing logs are never regenerated, because upgraded clusters still hold such entries.
@Suite struct GoldenLogTests {
    private static let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .appendingPathComponent("Golden")
    private static let length = 200

    /// With `WRITE_GOLDEN_LOGS=1` in the environment a missing log is written.
    @Test(arguments: FeatureLevel.first.rawValue...FeatureLevel.newest.rawValue)
    func replayingEachLevelsLogReproducesItsStateHashes(level: UInt8) throws {
        let name = "metadata-\(level).log"
        let file = GoldenLogTests.folder.appendingPathComponent(name)
        let exists = FileManager.default.fileExists(atPath: file.path)
        if !exists, ProcessInfo.processInfo.environment["WRITE_GOLDEN_LOGS"] == "1" {
            try FileManager.default.createDirectory(at: GoldenLogTests.folder, withIntermediateDirectories: true)
            try GoldenLogTests.write(level).write(to: file, atomically: true, encoding: .utf8)
        }
        guard let text = try? String(contentsOf: file, encoding: .utf8) else {
            Issue.record(
                """
                Tests/UnitTests/Golden/\(name) is missing; write it with the release that has this level: \
                WRITE_GOLDEN_LOGS=1 swift test --filter GoldenLogTests
                """)
            return
        }
        let topology = try GoldenLogTests.replay(text)
        #expect(topology.lastApplied == LogIndex(UInt64(GoldenLogTests.length)))
        #expect(topology.featureLevel.rawValue == level)
    }

    /// Release 0.5.0 wrote these logs, most of them in the simulator with `--mixed-releases`. In the last two, queues
    /// have message groups when the level rises.
    @Test(arguments: ["4", "10", "11", "12", "13", "groups-11", "groups-12"])
    func replayPassesThroughUpgrades(from level: String) throws {
        let file = GoldenLogTests.folder.appendingPathComponent("upgrade-metadata-\(level).log")
        #expect(try GoldenLogTests.replay(String(contentsOf: file, encoding: .utf8)).featureLevel.rawValue == 14)
    }

    private static func replay(_ log: String) throws -> Topology {
        var topology = Topology()
        for line in log.split(separator: "\n") {
            let parts = line.split(separator: " ")
            let entry = try Entry(Bytes(Array(try #require(Data(base64Encoded: String(parts[1]))))))
            _ = topology.apply(entry)
            try #require("\(topology.stateHash())" == parts[0], "\(entry.index) has another effect")
        }
        return topology
    }

    private static func write(_ level: UInt8) -> String {
        var random = SeededRandom(seed: UInt64(level))
        var harness = Harness.bootstrapped()
        if level > 1 { harness.apply(.raiseFeatureLevel(FeatureLevel(bits: (1 << UInt64(level - 1)) - 1))) }
        while harness.entries.count < length {
            let isOfLevel = level > 1 && random.oneIn(2)
            if level > 4 && random.oneIn(10) {
                // Requests that are sent again take effect once.
                let index = Int(random.next(below: UInt64(harness.entries.count)))
                _ = harness.append(headers: harness.entries[index].headers)
            } else if level > 13 && random.oneIn(4) {
                harness.apply(spoolCommand(&random, harness))
            } else if level > 11 && random.oneIn(4) {
                harness.apply(untypedQueue(&random))
            } else if level > 9 && random.oneIn(4) {
                harness.apply(conditionalCommand(&random, harness))
            } else if level > 4 && random.oneIn(4) {
                harness.apply(storeCommand(&random, harness))
            } else {
                harness.apply(isOfLevel ? membershipCommand(&random, harness) : DeterminismTests.command(&random))
            }
        }
        var topology = Topology()
        return harness.entries.map { entry in
            _ = topology.apply(entry)
            return "\(topology.stateHash()) \(Data(entry.bytes.toArray()).base64EncodedString())\n"
        }.joined()
    }

    /// Commands added in level 14: spools (hinted handoff) that share chunks.
    private static func spoolCommand(_ random: inout SeededRandom, _ harness: Harness) -> TopologyCommand {
        let (node, incarnation) = (NodeID(1), Incarnation(1_000))
        guard harness.topology.incarnation(of: node) == incarnation else { return .nodeIncarnation(node, incarnation) }
        guard let queue = harness.topology.queue("spooled", vhost: "/") else {
            return .declareQueue(.exclusive("spooled", incarnation: 1_000, connection: nil))
        }
        let ids = (1...3).map {
            SpoolID(queue: queue.group, writer: node, incarnation: incarnation, loop: 0, number: $0)
        }
        guard !random.oneIn(4) else { return .endSpool(ids[0], isDelivered: true) }
        var backlogs = ids.map {
            SpoolAppend.Backlog(
                spool: $0, offset: harness.topology.spools.length(of: $0), chunks: [0, Int(random.next(below: 3))])
        }
        return .appendToSpools(SpoolAppend(taking: &backlogs, of: ["a", "bb", "ccc"].map { Bytes($0) }))
    }

    /// Commands added in level 12: queues with classic defaults, some of which are redeclared as quorum queues.
    private static func untypedQueue(_ random: inout SeededRandom) -> TopologyCommand {
        var declaration = QueueDeclaration.quorum("untyped-\(random.next(below: 8))")
        if random.oneIn(3) {
            declaration.arguments = ["x-queue-type": .string("quorum")]
        } else {
            declaration.wantsClassicDefaults = true
        }
        return .declareQueue(declaration)
    }

    /// Commands added in level 10.
    private static func conditionalCommand(_ random: inout SeededRandom, _ harness: Harness) -> TopologyCommand {
        let isOld = random.oneIn(3)
        let queues = harness.topology.queues.filter { !$0.isTransient }
        switch random.next(below: queues.isEmpty ? 2 : 3) {
        case 0:
            let value = harness.topology.parameter("g")?.value
            let new = TopologyValue.int(Int64(random.next(below: 9)))
            return .ifUnchanged(.parameter(name: "g", isOld ? .void : value), .setParameter(name: "g", new))
        case 1:
            let record = VirtualHostRecord(name: "v1", text: "\(random.next(below: 9))")
            let knownRecord = isOld ? record : harness.topology.virtualHost("v1")
            return .ifUnchanged(.virtualHost(name: "v1", knownRecord), .putVirtualHost(record))
        default:
            let queue = queues[Int(random.next(below: UInt64(queues.count)))]
            let revision = queue.membershipRevision + (isOld ? 1 : 0)
            let node = NodeID(UInt16(1 + random.next(below: 5)))
            return .ifUnchanged(
                .queueMembers(queue.id, revision: revision),
                .setQueueMembers(queue.id, [node], preferredLeader: node))
        }
    }

    /// Commands added in level 5.
    private static func storeCommand(_ random: inout SeededRandom, _ harness: Harness) -> TopologyCommand {
        let node = NodeID(UInt16(1 + random.next(below: 5)))
        let dataDirectories = harness.topology.dataDirectories(of: node).map(\.directoryID)
        let directoryID = dataDirectories.last ?? DirectoryID(high: 1, low: random.next(below: 20))
        switch random.next(below: 3) {
        case 0:
            let isReturn = dataDirectories.count > 1 && random.oneIn(2)
            return .replaceDirectory(
                node, directoryID,
                by: isReturn
                    ? dataDirectories[dataDirectories.count - 2] : DirectoryID(high: 2, low: random.next(below: 1_000)))
        case 1:
            let queues = harness.topology.queues.filter { _ in random.oneIn(2) }.map(\.id)
            return .directoryLeft(dataDirectories.dropLast().last ?? directoryID, queues: queues)
        default:
            let incarnation = Incarnation(UInt32(random.next(below: 9)))
            return .storesReached([
                LogHighWaterMark(
                    node: node, directoryID: directoryID, incarnation: incarnation, frame: random.next(below: 1_000))
            ])
        }
    }

    /// Commands added in level 2.
    private static func membershipCommand(_ random: inout SeededRandom, _ harness: Harness) -> TopologyCommand {
        let node = NodeID(UInt16(1 + random.next(below: 5)))
        let directoryID = DirectoryID(high: 1, low: random.next(below: 20))
        let queues = harness.topology.queues.filter { !$0.isTransient }
        switch random.next(below: queues.isEmpty ? 3 : 8) {
        case 0:
            return .admitNode(
                NodeRecord(
                    id: node, name: "n", directoryID: directoryID, peerAddress: "h:1", clientAddress: "",
                    managementAddress: ""))
        case 1: return .forgetNode(node, harness.topology.directoryID(of: node) ?? directoryID)
        case 2:
            // RabbitMQ's MD5 hash of the password test12.
            return .putUser(UserRecord(name: "u", passwordHash: PasswordHash(base64: "kI3GChNpte2FApYFXScl+0dIluk=")))
        case 3, 4:
            let queue = queues[Int(random.next(below: UInt64(queues.count)))]
            return .queueMembersSettled(queue.id, revision: queue.membershipRevision)
        default:
            let queue = queues[Int(random.next(below: UInt64(queues.count)))]
            let members = (UInt16(1)...5).filter { _ in random.oneIn(2) }.map { NodeID($0) }
            return .setQueueMembers(queue.id, members, preferredLeader: members.first ?? node)
        }
    }
}
