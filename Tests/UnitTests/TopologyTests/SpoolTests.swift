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

    @Test mutating func piecesAreAppendedOnceAndInOrder() throws {
        #expect(harness.apply(.appendToSpool(id, offset: 3, Bytes("d"))) == .stale)
        for _ in 0..<2 { #expect(harness.apply(.appendToSpool(id, offset: 2, Bytes("c"))) == .done) }
        for topology in [harness.topology, try harness.restored()] {
            #expect(topology.spools.contents(of: id) == Bytes("abc"))
            #expect(topology.spools.orphans(of: id.queue).isEmpty)
        }
        harness.apply(.endSpool(id, isDelivered: true))
        #expect(harness.topology.spools.isEmpty && harness.topology.spools.size == 0)
    }

    @Test(arguments: 0..<3) mutating func aSpoolOutlastsItsWriter(ending: Int) throws {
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

    @Test func aSnapshotAnswersOnlyForThePiecesThatItHas() {
        let commands: [TopologyCommand] = [
            .appendToSpool(id, offset: 0, Bytes("ab")), .appendToSpool(id, offset: 2, Bytes("c")),
        ]
        #expect(harness.topology.answers(to: commands) == [.done, .stale])
    }

    @Test mutating func aSpoolEndsWithItsQueue() {
        harness.apply(.deleteQueue(vhost: "/", name: "q", expected: nil))
        #expect(harness.apply(.appendToSpool(id, offset: 0, Bytes("ab"))) == .stale)
        #expect(harness.topology.spools.isEmpty && harness.topology.spools.size == 0)
    }

    @Test mutating func spoolsAreBounded() {
        let piece = Bytes([UInt8](repeating: 1, count: Spools.pieceLimit))
        let pieces = Spools.byteLimit / piece.count
        let accepted = (0..<pieces).count {
            harness.apply(.appendToSpool(id, offset: UInt32(2 + $0 * piece.count), piece)) == .done
        }
        #expect(accepted == pieces - 1)
    }
}
