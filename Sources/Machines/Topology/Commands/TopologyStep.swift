/// An update that advances another thread's view of the cluster's metadata.
package enum TopologyStep: Sendable {
    /// The main shard has applied an entry of the metadata group.
    case applied(TopologyVersion)
    case replaced(by: Topology)
}
