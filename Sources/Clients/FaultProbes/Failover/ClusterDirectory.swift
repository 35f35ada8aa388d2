package struct QueueLeader: Hashable, Sendable {
    /// The node's number, from 1.
    package let node: Int
    package let process: Int32

    package init(node: Int, process: Int32) {
        self.node = node
        self.process = process
    }
}

/// Finds leaders in a cluster for which there is no leader command, such as a RabbitMQ cluster with its management API.
package protocol ClusterDirectory: Sendable {
    /// The leader of a queue, or nil while the cluster reports none.
    func leader(of queue: String) async throws -> QueueLeader?
    /// One line for each node that another node cannot reach; empty when all are connected.
    func unreachableNodes() async -> [String]
}
