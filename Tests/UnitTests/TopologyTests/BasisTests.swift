import Primitives
import Testing
import Topology

/// Conditional changes (compare-and-set) whose precondition another node may invalidate.
@Suite struct BasisTests {
    private var harness = Harness.bootstrapped()

    init() { harness.apply(.raiseFeatureLevel(.newest)) }

    @Test mutating func conditionalParameterUpdateIsStaleAfterAConcurrentChange() {
        func add(_ name: String, to known: TopologyValue?) -> TopologyCommand {
            .ifUnchanged(.parameter(name: "names", known), .setParameter(name: "names", .list([.string(name)])))
        }
        #expect(harness.apply(add("a", to: nil)) == .done)
        #expect(harness.changes(add("b", to: nil)).isEmpty && harness.apply(add("b", to: nil)) == .stale)
        #expect(harness.topology.parameter("names")?.value == .list([.string("a")]))
        #expect(harness.apply(add("b", to: .list([.string("a")]))) == .done)
    }

    @Test mutating func conditionalQueueMoveIsStaleAfterAConcurrentMove() throws {
        harness.declareQueue("q")
        let queue = try #require(harness.topology.queue("q", vhost: "/"))
        func move(to node: UInt16, from queue: QueueRecord) -> TopologyCommand {
            let move = QueueRebalancer.Move(of: queue, to: [NodeID(node)], preferredLeader: NodeID(node))
            return .ifUnchanged(move.basis, move.command)
        }
        guard case .queue(let moved, created: false) = harness.apply(move(to: 1, from: queue)) else {
            Issue.record("the queue was not moved")
            return
        }
        #expect(harness.apply(move(to: 2, from: queue)) == .stale)
        #expect(harness.topology.queue("q", vhost: "/")?.members == [NodeID(1)])
        #expect(harness.apply(move(to: 2, from: moved)) != .stale)
        harness.apply(.deleteQueue(vhost: "/", name: "q", expected: nil))
        #expect(harness.apply(move(to: 1, from: moved)) == .stale)
    }

    @Test mutating func conditionalVirtualHostUpdateRequiresTheCurrentRecord() {
        let old = VirtualHostRecord(name: "v")
        let new = VirtualHostRecord(name: "v", text: "new")
        #expect(harness.apply(.ifUnchanged(.virtualHost(name: "v", nil), .putVirtualHost(old))) == .done)
        #expect(harness.apply(.ifUnchanged(.virtualHost(name: "v", nil), .putVirtualHost(new))) == .stale)
        #expect(harness.apply(.ifUnchanged(.virtualHost(name: "v", old), .putVirtualHost(new))) == .done)
        #expect(harness.topology.virtualHost("v") == new)
    }
}
