import Gateway
import GatewayHost
import LogStore
import Replication
import Topology

extension NodeBroker {
    /// Whether this node should load the definitions that all nodes are configured with; nil if that is not known yet.
    /// In a new cluster, the bootstrapping node loads them before any node serves clients. In an existing cluster,
    /// nodes that restart with their data load the definitions that are new.
    package var loadsDefinitions: Bool? {
        guard isAnnounced else { return nil }
        if topology.isBootstrapped { return replication.opening.report.segments > 0 }
        return replication.shard.topologyLeader == nodeID ? true : nil
    }
}
