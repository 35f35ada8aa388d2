import LogStore
import Replication
import Topology

extension NodeBroker {
    /// Whether it is for this node to load the definitions that all nodes are configured with; nil while that is not to
    /// be told. A new cluster is given them by the node that founds it, before any node serves clients. One that exists
    /// is given what is new of them by the nodes that come back with their stores.
    package var loadsDefinitions: Bool? {
        guard isAnnounced else { return nil }
        if topology.isBootstrapped { return replication.opening.report.segments > 0 }
        return replication.shard.topologyLeader == nodeID ? true : nil
    }
}
