import Primitives
import QueueHost
import Replication
import Testing
import Topology

extension ToyNodes {
    /// A registered cluster with the virtual host `v`.
    static func withVirtualHost(_ configuration: ShardConfiguration = ShardConfiguration()) -> ToyNodes {
        let cluster = registered(configuration)
        _ = cluster[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: cluster.now)
        cluster.runUntilIdle()
        return cluster
    }

    /// Declares a queue on all nodes and waits for its first leader.
    func queue(_ name: String = "q", ledBy leader: UInt16 = 1) throws -> QueueRecord {
        let placement = QueuePlacement.quorum(members: ToyNodes.nodes, preferredLeader: NodeID(leader))
        let queue = try #require(declareQueue(name, placement: placement))
        advance(milliseconds: 30)
        return queue
    }

    /// Publishes messages of 1,000 bytes through node 1, each in an entry of its own.
    @discardableResult
    func fill(_ queue: QueueRecord, messages: Int, generation: UInt32 = 1) -> ToyClient {
        let client = ToyClient(queue, self, generation: generation)
        for _ in 0..<messages { client.publish(String(repeating: "x", count: 1_000)) }
        advance(milliseconds: 30)
        onLeaderMessage = { _, _, _ in }
        return client
    }

    /// Lets a long time pass, in steps of 20 ms.
    func advance(seconds: Int) {
        for _ in 0..<seconds * 50 {
            now = now + .milliseconds(19)
            advance(milliseconds: 1)
        }
    }

    /// Returns the node that leads and serves the queue.
    func servingLeader(of queue: QueueRecord) -> UInt16? {
        shards.first { !cut.contains($0.node) && $0.replicaState(of: queue.group)?.isServing == true }?.node.rawValue
    }

    func messages(in queue: QueueRecord, on node: UInt16) -> Int? {
        self[node].queues.monitor.status(of: queue.group)?.messagesReady
    }
}
