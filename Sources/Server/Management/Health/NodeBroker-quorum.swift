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
        Set(topology.nodes.map(\.id) + (mainShard.progress(of: .topology)?.members ?? [])).sorted()
    }

    /// The nodes that are meant to vote on the metadata.
    var intendedVoters: [NodeID] { mainShard.chosenVoters ?? clusterMembers }

    var metadataCriticalZones: [String] { topology.criticalZones(of: mainShard.metadataVoters) }

    /// Whether this node reaches a majority of the nodes that vote, counting itself.
    var isInMajority: Bool { topology.hasMajority(of: intendedVoters, where: reaches) }
}

extension ReplicaSet {
    init(_ replicas: [QueueReplica], in topology: Topology) {
        func names(_ isListed: (QueueReplica) -> Bool) -> [String] {
            replicas.filter(isListed).map { Nodes.name(of: $0.node, in: topology) }
        }
        self.init(members: names { !$0.isLeaving }, joining: names(\.isJoining), leaving: names(\.isLeaving))
    }
}
