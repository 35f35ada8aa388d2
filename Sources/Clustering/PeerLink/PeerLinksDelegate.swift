package import Primitives

/// Why an established link is gone.
package enum PeerLinkDownReason: Hashable, Sendable {
    /// The far side's kernel closed or reset the connection without a farewell, as it does for a killed process.
    case reset(String)
    /// The peer's process stops.
    case stopping
    /// The peer lives but gave this connection up.
    case closedByPeer
    /// Bytes that are no frames, or frames out of turn.
    case malformed(PeerFrameFailure)
    /// A message that the caller did not understand: `PeerLinks.reset`.
    case notUnderstood
    /// More than `PeerLinkLimits.outboundBytes` waited for the peer's socket.
    case overflow
    /// A newer connection from the same process took its place.
    case replaced
    /// A newer process of the node proved itself.
    case newIncarnation(Incarnation)
    /// Nothing was heard for `PeerLinkLimits.silentLinkTimeout` after the node was suspected of silence.
    case silent
    /// The connection delivered nothing although the peer's heartbeats arrived; see `ConnectionWatchdog`.
    case unresponsive
    /// A worker's own connection did not open in time.
    case workerUnreachable
    /// The caller closed it or removed the peer.
    case closed
    /// This node stops.
    case shutdown
}

extension PeerLinkDownReason: CustomStringConvertible {
    /// The reason as it appears in the log.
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

/// What happens on the peer links. All calls come on the event loop of the `PeerLinks` and must not block. They never
/// come from inside `send` or `flush`.
package protocol PeerLinksDelegate: AnyObject {
    /// Whether a peer that has proved its identity may connect; nil lets it in. The place to compare the store id with
    /// the membership, and the features with those that the cluster needs.
    /// - Returns: `.notAdmitted`, `.retired`, or `.wentBack` and `.older` for a peer that said what it found.
    func refusal(of peer: AuthenticatedPeer) -> PeerRefusal?

    /// A node that is none of the peers has proved who it is: whether it is one from now on. Otherwise it is refused,
    /// and asks again.
    func admits(_ stranger: AuthenticatedPeer, at address: PeerAddress) -> Bool

    /// A peer refused this node by its own `refusal(of:)`.
    func notAdmitted(_ refusal: PeerRefusal)

    /// A peer refuses this process as it knows a later one of this node, `known`: nobody will listen to this one. The
    /// clock may have been behind when the node's first data directory was made.
    func outrun(by known: Incarnation)

    /// Messages can be sent to the node from now on. `bootstrap` is what the peer's `PeerLinks.bootstrap` was.
    func peerLinkUp(_ peer: PeerIdentity, bootstrap: Bytes)

    /// The link is gone, with everything sent and not received; exactly once for each `peerLinkUp`.
    func peerLinkDown(_ node: NodeID, reason: PeerLinkDownReason)

    /// One message, in the order in which the peer sent them. Nothing comes behind one for which the delegate calls
    /// `PeerLinks.reset`.
    func received(_ payload: Bytes, from node: NodeID)

    /// All that a read brought has been handed over: the moment to act on it and flush.
    func receivedAll(from node: NodeID)

    /// No more than half of `PeerLinkLimits.backedUpBytes` waits for the node's socket, after it was more than all of
    /// it.
    func peerLinkDrained(_ node: NodeID)

    /// What the detector believes changed. A killed node is suspected right after its `peerLinkDown`, or before it.
    func livenessChanged(_ verdicts: [LivenessVerdict])

    /// The node's name for log messages, or nil if it is not known yet.
    func name(of node: NodeID) -> String?
}

extension PeerLinksDelegate {
    package func refusal(of peer: AuthenticatedPeer) -> PeerRefusal? { nil }
    package func admits(_ stranger: AuthenticatedPeer, at address: PeerAddress) -> Bool { false }
    package func notAdmitted(_ refusal: PeerRefusal) {}
    package func outrun(by known: Incarnation) {}
    package func receivedAll(from node: NodeID) {}
    package func peerLinkDrained(_ node: NodeID) {}
    package func name(of node: NodeID) -> String? { nil }
}
