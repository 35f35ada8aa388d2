import Primitives
import Testing
import Topology

@Suite struct SpoolTests {
    private var harness = Harness.bootstrapped()
    private let id: SpoolID

    init() throws {
        harness.apply(.raiseFeatureLevel(.newest))
        harness.apply(.nodeIncarnation(NodeID(3), Incarnation(1)))
        harness.apply(.declareQueue(.exclusive("q", node: 2, connection: nil)))
        let queue = try #require(harness.topology.queue("q", vhost: "/"))
        id = SpoolID(queue: queue.group, writer: NodeID(3), incarnation: Incarnation(1), loop: 0, number: 1)
        #expect(harness.apply(.appendToSpool(id, offset: 0, Bytes("ab"))) == .done)
    }

    @Test mutating func chunksAreAppendedOnceAndInOrder() throws {
        #expect(harness.apply(.appendToSpool(id, offset: 3, Bytes("d"))) == .stale)
        for _ in 0..<2 { #expect(harness.apply(.appendToSpool(id, offset: 2, Bytes("c"))) == .done) }
        for topology in [harness.topology, try harness.restored()] {
            #expect(topology.spools.contents(of: id) == Bytes("abc"))
            #expect(topology.spools.orphans(of: id.queue).isEmpty)
        }
        harness.apply(.endSpool(id, isDelivered: true))
        #expect(harness.topology.spools.isEmpty && harness.topology.spools.size == 0)
    }

    @Test(arguments: 0..<3) mutating func spoolBecomesAnOrphanWhenItsWriterEnds(ending: Int) throws {
        let commands: [TopologyCommand] = [
            .nodeLost(id.writer, id.incarnation), .nodeIncarnation(id.writer, Incarnation(2)),
            .endSpool(id, isDelivered: false),
        ]
        #expect(harness.topology.hasTransientState(of: id.writer))
        #expect(harness.changes(commands[ending]).contains(.spoolOrphaned(id.queue)))
        #expect(!harness.topology.hasTransientState(of: id.writer))
        #expect(harness.apply(.appendToSpool(id, offset: 2, Bytes("c"))) == .stale)
        #expect(try harness.restored().spools.orphans(of: id.queue) == [id])
    }

    /// Appends the chunks to 100 new spools.
    private mutating func appendToNewSpools(_ chunks: [Bytes]) -> [SpoolID] {
        let ids = (2...101).map {
            SpoolID(queue: id.queue, writer: id.writer, incarnation: id.incarnation, loop: 0, number: $0)
        }
        var backlogs = ids.map { SpoolAppend.Backlog(spool: $0, offset: 0, chunks: Array(chunks.indices)) }
        while case let append = SpoolAppend(taking: &backlogs, of: chunks), !append.isEmpty {
            for _ in 0..<2 { harness.apply(.appendToSpools(append)) }
        }
        return ids
    }

    @Test mutating func spoolsShareIdenticalChunks() throws {
        let chunks = (0..<200).map { Bytes([UInt8](repeating: $0, count: 10_000)) }
        let joinedChunks = Bytes(chunks.flatMap { $0.toArray() })
        let ids = appendToNewSpools(chunks)
        for topology in [harness.topology, try harness.restored()] {
            #expect(
                topology.spools.size < joinedChunks.count * 5 / 4 && topology.spools.contents(of: id) == Bytes("ab"))
            #expect(topology.stateHash() == harness.topology.stateHash())
        }
        for other in ids.dropLast() { harness.apply(.endSpool(other, isDelivered: true)) }
        #expect(try harness.restored().spools.contents(of: ids[99]) == joinedChunks)
        harness.apply(.deleteQueue(vhost: "/", name: "q", expected: nil))
        #expect(harness.topology.spools.size == 0)
    }

    /// Writers rely on the length, because a command's outcome is lost if the command arrives in a snapshot.
    @Test mutating func lengthCountsOnlyStoredChunks() {
        let count = Spools.byteLimit / Spools.chunkLimit
        let ids = appendToNewSpools((0..<count).map { Bytes([UInt8](repeating: UInt8($0), count: Spools.chunkLimit)) })
        let spools = harness.topology.spools
        #expect(spools.size <= Spools.byteLimit)
        #expect((count * 9 / 10..<count).contains(spools.length(of: ids[0]) / Spools.chunkLimit))
        #expect(spools.contents(of: ids[0]).count == spools.length(of: ids[0]))
    }

    @Test mutating func spoolIsDeletedWithItsQueue() {
        harness.apply(.deleteQueue(vhost: "/", name: "q", expected: nil))
        #expect(harness.apply(.appendToSpool(id, offset: 0, Bytes("ab"))) == .stale)
        #expect(harness.topology.spools.isEmpty && harness.topology.spools.size == 0)
    }

    @Test mutating func spoolsAreBounded() {
        let chunk = Bytes([UInt8](repeating: 1, count: Spools.chunkLimit))
        let chunks = Spools.byteLimit / chunk.count
        let accepted = (0..<chunks).count {
            harness.apply(.appendToSpool(id, offset: UInt32(2 + $0 * chunk.count), chunk)) == .done
        }
        #expect(accepted == chunks - 1)
    }
}
