import Gateway
import GatewayHost
import ManagementFormat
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

    var metadataCriticalZones: [String] { topology.criticalZones(of: shard.metadataVoters) }

    /// Whether this node reaches a majority of the nodes that vote, counting itself.
    var isInMajority: Bool { topology.hasMajority(of: intendedVoters, isUp: isUp) }

    /// Whether a node is reachable, and has the data of its replica of the queue.
    func isOnline(_ node: NodeID, for queue: QueueRecord) -> Bool {
        isUp(node) && !topology.isReplicaLost(ofQueue: queue.id, on: node)
            && queue.membership?.replicas.contains { $0.node == node && $0.isJoining } != true
    }

    /// Whether most of the replicas that vote are online. A leader proves that new ones have begun to vote.
    func hasQuorum(_ queue: QueueRecord) -> Bool {
        topology.hasMajority(of: queue.holders) { isOnline($0, for: queue) }
            || queue.membership?.isSettled == false && hasOnlineLeader(queue.group)
    }

    /// Whether this node knows a leader of the queue's group, and that leader is online.
    func hasOnlineLeader(_ group: GroupID) -> Bool {
        leader(of: group).node.map { isUp($0) && !topology.isReplicaLost(ofQueue: group.rawValue, on: $0) } ?? false
    }
}

extension ReplicaSet {
    init(_ replicas: [QueueReplica], in topology: Topology) {
        func names(_ isListed: (QueueReplica) -> Bool) -> [String] {
            replicas.filter(isListed).map { Nodes.name(of: $0.node, in: topology) }
        }
        self.init(members: names { !$0.isLeaving }, joining: names(\.isJoining), leaving: names(\.isLeaving))
    }
}
