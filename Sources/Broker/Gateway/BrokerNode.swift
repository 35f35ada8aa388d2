package import Logging
package import NodeTypes
package import Primitives
package import QueueClient
package import Topology

/// Why a metadata change failed, or why its outcome is unknown.
package enum ProposeFailure: Error, Hashable, Sendable {
    /// No metadata leader accepted the command in time. It may still be applied later. All commands are idempotent, so
    /// a client may retry its request.
    case unavailable
}

/// The gateway's interface to its node. All calls and completions run on the gateway's event loop.
///
/// The gateway never holds exclusive access to its own state across one of these calls, so an implementation may call
/// back into `GatewayLoop` synchronously.
package protocol BrokerNode: AnyObject {
    var nodeID: NodeID { get }
    /// Identifies this run of the node. Sessions and transient queues of earlier incarnations are no longer valid.
    var incarnation: Incarnation { get }
    /// The nodes of the cluster, in order, including those that are not recorded in the metadata yet.
    var members: [NodeID] { get }
    /// The local metadata replica, with its router.
    var topology: Topology { get }
    /// Returns the last known leader of a queue's Raft group, and its term. If the leader must be looked up first,
    /// `node` is nil and the result arrives as `GatewayEvent.leaderChanged`.
    func leader(of group: GroupID) -> (node: NodeID?, term: Term)
    /// Reports that a client waits, so that a late leader is replaced, and the election goes before idle queues'.
    func expediteElection(of group: GroupID)
    /// Starts the election of a queue that a client needs, if it was put off because the queue was idle.
    func wakeQueue(_ group: GroupID)
    /// Returns how many bytes of queue commands may be sent to a node in this tick. The local node has no limit.
    /// Returns nil while the peer link is congested, until `GatewayEvent.peerLinkDrained`.
    func commandBudget(to node: NodeID) -> Int?
    /// Sends a message to a queue's local or remote leader. If it is lost, the queue client resends it.
    func send(_ message: ClientMessage, group: GroupID, to node: NodeID)
    /// Calls `done` when no other event loop can overtake the messages that this one has sent to a node.
    func whenSent(to node: NodeID, _ done: @escaping () -> Void)
    /// Pauses or resumes the deliveries from the queues that this node leads to one of its event loops.
    func setBackedUp(loop: UInt16, _ isBackedUp: Bool)
    /// Proposes a metadata change. `completion` runs once the local replica has applied it, or on failure.
    func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void)
    /// Checks that the local metadata replica has every change that any node acknowledged before this call.
    /// `completion` receives false if that could not be confirmed in time.
    func confirmMetadata(_ completion: @escaping (Bool) -> Void)
    /// Sends bytes to another gateway on any node. Payloads arrive in order, but a peer link reset can lose them.
    func sendToGateway(_ gatewayID: GatewayID, _ payload: Bytes)
    /// Passes a gateway's frame to this node's replica of an MQTT store. Only the main event loop receives such frames.
    func sendToMQTTStore(_ group: GroupID, _ frame: Bytes, from sender: NodeID) throws(DecodingFailure)
    /// Whether a node's heartbeats arrive; true for this node. See also `reaches`.
    func isUp(_ node: NodeID) -> Bool
    /// Whether the process of another node is known to have ended.
    func hasEnded(_ node: NodeID) -> Bool
    /// Whether the peer link to a node is established, so that `GatewayEvent.peerLinkReset` will report its loss.
    func isLinked(_ node: NodeID) -> Bool
    /// Asks for `GatewayLoop.flush()` at the end of this tick of the event loop.
    func setNeedsFlush()
    /// Reports that the latest commands for a queue that this node leads contain a traced message.
    func trace(_ trace: String, in group: GroupID)
    func alarmChanged(_ alarm: NodeAlarm, isRaised: Bool)
    func setAlarmedNodes(_ nodes: [NodeID])
    /// Counts, for each replica on this node, the deduplication keys that it remembers for delivered messages.
    func countKeys(_ done: @escaping ([Int]) -> Void)
    /// Makes each queue that this node leads, and that has a replica on `node`, keep at most `ceiling` of those keys.
    func forgetKeys(above ceiling: Int, for node: NodeID, logger: Logger)
    /// The current monotonic time. `GatewayLoop.now` is the time of the last tick.
    var instant: Instant { get }
    /// This machine's clock. Compare a time that a client has given with `clusterTime` instead.
    var wallTime: WallTime { get }
    /// The milliseconds by which `wallTime` is ahead of the clocks of the majority; negative if it is behind.
    var clockCorrection: Int64 { get }
    /// Returns at least 12 letters and digits from the system's cryptographic random number generator.
    func newSecret() -> String
    func schedule(after delay: Interval, _ action: @escaping () -> Void)
}

extension BrokerNode {
    /// Whether a node's heartbeats arrive and its peer link is established; true for this node. Count majorities with
    /// this, because a node that only sends heartbeats replicates nothing.
    package func reaches(_ node: NodeID) -> Bool { node == nodeID || isUp(node) && isLinked(node) }

    /// The time by the clocks of the majority, which one wrong clock does not change.
    package var clusterTime: WallTime {
        WallTime(milliseconds: UInt64(clamping: Int64(clamping: wallTime.milliseconds) - clockCorrection))
    }
}
