import LogStore
import Primitives
import Replication
import Testing
import Topology

extension ToyNodes {
    /// Node 3 is down while nodes 1 and 2 store 20 messages. Then both go down, and node 2 is restored to its state
    /// before these messages.
    ///
    /// - Parameter elections: how many elections nodes 1 and 2 hold after the copy is taken.
    static func restoredWhileThirdNodeWasDown(elections: Int) throws -> (ToyNodes, QueueRecord) {
        let (one, two, three) = (NodeID(1), NodeID(2), NodeID(3))
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue()
        nodes.cut(three)
        let copy = nodes.records[two]
        for _ in 0..<elections {
            let leader = try #require(nodes.servingLeader(of: queue))
            nodes[leader].inspector.transfer(queue.group, to: NodeID(3 - leader))
            nodes.advance(milliseconds: 50)
        }
        nodes.fill(queue, messages: 10)
        nodes.advance(milliseconds: 1_100)
        nodes.fill(queue, messages: 10, generation: 2)
        #expect(nodes.messages(in: queue, on: 1) == 20)
        for node in [one, two] { nodes.cut(node) }
        nodes.records[two] = copy
        for node in ToyNodes.nodes { nodes.restart(node) }
        return (nodes, queue)
    }

    /// Runs `warren recover` on a node that is cut off, and starts it.
    func recover(_ node: NodeID, by order: ForcedRecovery = .olderCopy) {
        let recoveredDirectory = RecoveredDirectory(
            directoryID: ToyNodes.directoryID(node), incarnation: Incarnation(1), isFresh: false, mayVote: true,
            groups: recovered(of: node), removedGroups: [])
        records[node]? += order.records(for: recoveredDirectory)
        restart(node)
    }

    /// Records each node's start in the metadata, as its gateway would.
    func announceStarts() {
        for shard in shards { _ = shard.propose(.nodeIncarnation(shard.node, shard.incarnation), now: now) }
        advance(milliseconds: 1_000)
    }

    var hasDiverged: Bool {
        events.values.joined().contains { if case .historiesDiverged = $0 { true } else { false } }
    }
}
