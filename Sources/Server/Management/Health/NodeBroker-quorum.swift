import Gateway
import GatewayHost
import NodeRuntime
import Primitives
import Replication
import Topology

extension NodeBroker {
    /// The cluster's nodes, sorted. Configured members that have never registered are included.
    var clusterMembers: [NodeID] {
        Set(topology.nodes.map(\.id) + (replication.shard.progress(of: .topology)?.members ?? [])).sorted()
    }

    /// The nodes that are meant to vote on the metadata.
    var intendedVoters: [NodeID] { replication.shard.chosenVoters ?? clusterMembers }

    /// Whether this node reaches a majority of the nodes that vote, counting itself.
    var isInMajority: Bool { topology.hasMajority(of: intendedVoters, isUp: isUp) }

    /// Whether a node is reachable and still has the data directory that holds its replica of the queue.
    func isOnline(_ node: NodeID, for queue: QueueRecord) -> Bool {
        isUp(node) && !topology.isReplicaLost(ofQueue: queue.id, on: node)
    }

    /// Whether this node knows a leader of the queue's group, and that leader is online.
    func hasOnlineLeader(_ group: GroupID) -> Bool {
        leader(of: group).node.map { isUp($0) && !topology.isReplicaLost(ofQueue: group.rawValue, on: $0) } ?? false
    }
}
