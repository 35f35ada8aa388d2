/// Whether a node works, as one node sees it. Status, placement, leases and membership changes all go by this.
package enum NodeState: String, Sendable {
    /// It is connected, and the metadata has its present start. Only such a node is a working replica.
    case serving
    /// It is connected, but is replaying its logs, or waits until its data directory is trusted.
    case starting
    /// It runs, but this node has no working connection to it.
    case cutOff = "cut_off"
    /// Neither this node nor any that it reaches gets its heartbeats.
    case down
}
