package import NodeTypes
package import Primitives

package enum PeerLinkDownReason: Hashable, Sendable {
    /// The peer's kernel closed or reset the connection without a close frame, as it does for a killed process.
    case reset(String)
    case stopping
    /// The peer is still running but closed this connection.
    case closedByPeer
    case malformed(PeerFrameFailure)
    /// The delegate could not decode a message and called `PeerLinks.reset`.
    case notUnderstood
    /// The unsent bytes exceeded `PeerLinkLimits.outboundBytes` or the `SendBudget`, or a message was too large.
    case overflow
    /// A newer connection from the same process replaced this one.
    case replaced
    /// The peer restarted, and its new process has authenticated.
    case newIncarnation(Incarnation)
    /// The peer was suspected, and has sent nothing for `PeerLinkLimits.silentLinkTimeout`.
    case silent
    /// The connection delivered nothing although the peer's heartbeats arrived; see `ConnectionWatchdog`.
    case unresponsive
    /// A worker's own connection did not open in time.
    case workerUnreachable
    case closed
    case shutdown
}

extension PeerLinkDownReason: CustomStringConvertible {
    package var description: String {
        switch self {
        case .reset(let cause): "the connection was reset (\(cause))"
        case .stopping: "the peer is shutting down"
        case .closedByPeer: "the peer closed it"
        case .malformed(let failure): "the peer sent an invalid frame (\(failure))"
        case .notUnderstood: "the peer sent a message that cannot be decoded"
        case .overflow: "too much data was waiting to be sent to the peer"
        case .replaced: "a newer connection replaced it"
        case .newIncarnation: "the peer was restarted"
        case .silent: "the peer stopped sending heartbeats"
        case .unresponsive: "a connection delivered nothing although heartbeats arrived; check for a firewall"
        case .workerUnreachable: "the connection of a shard could not be opened"
        case .closed: "this node closed it"
        case .shutdown: "this node is shutting down"
        }
    }
}

/// Receives the events of the peer links. All calls are made on the event loop of the `PeerLinks` and must not block.
/// None is made from inside `send` or `flush`.
package protocol PeerLinksDelegate: AnyObject {
    /// Returns why an authenticated peer may not connect, or nil to admit it. Implementations check its data
    /// directory's ID against the membership, and its features against those that the cluster needs.
    /// - Returns: `.notAdmitted` or `.retired`; `.wentBack` or `.older` only if `peer.positionAtStartup` is set.
    func refusal(of peer: AuthenticatedPeer) -> PeerRefusal?

    /// Returns whether to add an authenticated but unknown node as a peer. If not, it is refused and retries.
    func admits(_ unknown: AuthenticatedPeer, at address: PeerAddress) -> Bool

    func notAdmitted(_ refusal: PeerRefusal)

    /// A peer refused this process because it has seen this node with the higher start counter `known`, so no peer will
    /// accept it. The clock may have been behind when the data directory was created.
    func staleIncarnation(by known: Incarnation)

    /// Messages can now be sent to the node. `bootstrap` is the value of the peer's `PeerLinks.bootstrap`.
    func peerLinkUp(_ peer: PeerIdentity, bootstrap: Bytes)

    /// The peer link has closed, and messages in transit are lost. Called exactly once for each `peerLinkUp`.
    func peerLinkDown(_ node: NodeID, reason: PeerLinkDownReason)

    /// Delivers one message, in the order sent. If the delegate calls `PeerLinks.reset`, no further message follows.
    func received(_ payload: Bytes, from node: NodeID)

    /// All messages of one socket read have been delivered, so the delegate can process the batch and flush.
    func receivedAll(from node: NodeID)

    /// Backpressure has ended: the unsent bytes for the node have fallen to half of `PeerLinkLimits.backedUpBytes`.
    func peerLinkDrained(_ node: NodeID)

    /// Reports the failure detector's changes. A killed node is suspected before or right after its `peerLinkDown`.
    func livenessChanged(_ verdicts: [LivenessVerdict])

    /// The node's name for log messages, or nil if it is not known yet.
    func name(of node: NodeID) -> String?
}

extension PeerLinksDelegate {
    package func refusal(of peer: AuthenticatedPeer) -> PeerRefusal? { nil }
    package func admits(_ unknown: AuthenticatedPeer, at address: PeerAddress) -> Bool { false }
    package func notAdmitted(_ refusal: PeerRefusal) {}
    package func staleIncarnation(by known: Incarnation) {}
    package func receivedAll(from node: NodeID) {}
    package func peerLinkDrained(_ node: NodeID) {}
    package func name(of node: NodeID) -> String? { nil }
}
