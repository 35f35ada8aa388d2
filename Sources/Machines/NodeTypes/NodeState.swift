/// A node's health as seen from this node. Status reports, placement, leases and membership changes all use it.
package enum NodeState: String, Sendable {
    /// The node is connected, and the metadata has recorded its current incarnation. Only then do its replicas count.
    case serving
    /// The node is connected, but is replaying its logs or waiting for peers to confirm that its data is current.
    case starting
    /// The node is running, but this node has no working connection to it.
    case cutOff = "cut_off"
    /// Neither this node nor any peer that it can reach receives the node's heartbeats.
    case down
}
