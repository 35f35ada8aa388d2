package import NodeTypes
package import Primitives

/// Receives the output and events of a ``NodeDriver``. Every call is made on the node's main event loop.
package protocol NodeDelegate: AnyObject {
    /// A tick is ending: the delegate passes the commands that it has collected to the node.
    func flush()
    /// A shard has been flushed. The node has started the disk and network work that `output` asks for.
    func deliver(_ output: ShardOutput)
    /// The tick is over, and all of its output has been delivered.
    func flushed()
    func observe(_ event: NodeEvent)
}

/// An event of the clock, the peer links or the disk.
package enum NodeEvent: Sendable {
    case tick(Instant)
    /// A verdict on a peer.
    case liveness(LivenessVerdict)
    /// The peer link to a node is closed, and messages in flight are lost.
    case peerLinkReset(NodeID)
    /// The peer link to a node can take more data again.
    case peerLinkDrained(NodeID)
    /// The node log has run short of disk space, or has enough again.
    case logSpaceChanged(LogSpace)
}
