package import Primitives

/// Receives the output and events of a `ReplicationNode`. Every call is made on the node's event loop.
package protocol ReplicationNodeDelegate: AnyObject {
    /// A tick is ending: the delegate passes the commands that it has collected to the node.
    func flush(now: Instant)
    /// The shard has been flushed. The node has started the disk and network work that `output` asks for.
    func deliver(_ output: ShardOutput)
    /// The tick is over, and all of its output has been delivered.
    func flushed()
    func observe(_ event: NodeEvent)
    /// The node cannot go on: its disk failed, or its data directory is not the cluster's. The process must end.
    func failed(_ reason: String)
    /// The process has to be restarted. The data directory tells the next start what to do.
    func restart(_ reason: String)
}

/// An event of the clock, the peer links or the disk.
package enum NodeEvent: Sendable {
    case tick(Instant)
    case nodeUp(NodeID)
    case nodeDown(NodeID)
    /// The peer link to a node is closed, and messages in flight are lost.
    case peerLinkReset(NodeID)
    /// The peer link to a node can take more data again.
    case peerLinkDrained(NodeID)
    /// The node log has run short of disk space, or has enough again.
    case logSpaceChanged(LogSpace)
}
