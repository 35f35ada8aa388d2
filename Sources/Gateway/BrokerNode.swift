package import Primitives
package import QueueClient
package import QuorumQueue
package import Replication
package import Topology

/// Why a change of the topology was not made, or is not known to have been made.
package enum ProposeFailure: Error, Hashable, Sendable {
    /// No leader of the topology group took the command in time. It may still be applied later; all commands are
    /// idempotent, so a client may repeat what it asked for.
    case unavailable
}

/// What a broker needs of the node around it. All calls are made, and all completions run, on the broker's event loop.
///
/// The broker never holds exclusive access to its own state across one of these calls, so an implementation may call
/// back into `BrokerLoop` at once.
package protocol BrokerNode: AnyObject {
    /// This node's configured number.
    var nodeID: NodeID { get }
    /// This start of this node; sessions and transient queues of earlier ones are dead.
    var incarnation: Incarnation { get }
    /// The nodes of the cluster, in order, also those that have not come into the metadata yet.
    var members: [NodeID] { get }
    /// The local copy of the cluster's metadata, with its router.
    var topology: Topology { get }
    /// Who leads a queue's group, as far as this node knows, and in which term. Where that has to be asked for, nobody,
    /// and the answer comes as `NodeNews.leaderChanged`.
    func leader(of group: GroupID) -> (node: NodeID?, term: Term)
    /// Has a queue without a leader elect one before the idle queues, because a client is waiting.
    func expediteElection(of group: GroupID)
    /// Bytes of queues' commands that the way to a node takes in this tick, without bound to this one itself; nil while
    /// the link has more than it can take, until `NodeNews.linkDrained`.
    func commandRoom(to node: NodeID) -> Int?
    /// Hands a message to the leader of a queue, here or elsewhere. It may be lost: the queue client resends.
    func send(_ message: ClientMessage, group: GroupID, to node: NodeID)
    /// Proposes a change of the metadata. `completion` runs once the local copy has applied it.
    func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void)
    /// Asks whether the local copy of the metadata shows all that any node has answered before this call. `completion`
    /// gets false when nobody could tell in time.
    func confirmMetadata(_ completion: @escaping (Bool) -> Void)
    /// Sends bytes to the broker of another event loop, here or on another node: in order, lost when the link is reset.
    func sendToGateway(_ gateway: GatewayID, _ payload: Bytes)
    /// Passes a gateway's frame to this node's replica of an MQTT store. Only the main event loop receives such frames.
    func sendToMQTTStore(_ group: GroupID, _ frame: Bytes, from sender: NodeID) throws(DecodingFailure)
    /// Whether the node is up as far as this one knows; true for itself.
    func isUp(_ node: NodeID) -> Bool
    /// Whether the process of another node is known to have ended.
    func hasEnded(_ node: NodeID) -> Bool
    /// Whether a link to another node stands, so that `NodeNews.linkReset` is yet to come.
    func isLinked(_ node: NodeID) -> Bool
    /// Asks for `BrokerLoop.flush()` at the end of this tick of the event loop.
    func setNeedsFlush()
    /// The last commands for a queue that this node leads hold a traced message.
    func trace(_ trace: String, in group: GroupID)
    /// An alarm of this node was raised, or is over.
    func alarmChanged(_ alarm: NodeAlarm, isRaised: Bool)
    /// The monotonic clock, read now; `BrokerLoop.now` is that of the last tick.
    var instant: Instant { get }
    /// This machine's wall clock, read now.
    var wallTime: WallTime { get }
    /// Text of a dozen letters and digits at least, by the system's generator for keys, that nobody can foresee.
    func newSecret() -> String
    /// Does something on the broker's event loop after a while.
    func schedule(after delay: Interval, _ action: @escaping () -> Void)
}

// For those that have no links of their own, and keep no journals.
extension BrokerNode {
    package func hasEnded(_ node: NodeID) -> Bool { false }
    package func isLinked(_ node: NodeID) -> Bool { isUp(node) }
    package func expediteElection(of group: GroupID) {}
    package func trace(_ trace: String, in group: GroupID) {}
    package func alarmChanged(_ alarm: NodeAlarm, isRaised: Bool) {}
}
