import NIOCore
import NodeTypes
import PeerLink
import Primitives
import Synchronization

/// An event that `PeerLinks` reported to its delegate.
enum LinkEvent: Equatable, Sendable {
    case up(PeerIdentity, Bytes)
    case down(NodeID, PeerLinkDownReason)
    case received(Bytes, NodeID)
    case verdict(LivenessVerdict)
    case drained(NodeID)
    case staleIncarnation(Incarnation)
}

/// A delegate that turns calls into a stream, so that a test can await them in order.
final class Recorder: PeerLinksDelegate, Sendable {
    let events: AsyncStream<LinkEvent>
    private let continuation: AsyncStream<LinkEvent>.Continuation
    /// The data directories whose peers are refused.
    let refusedStores = Mutex<[DirectoryID]>([])

    init() { (events, continuation) = AsyncStream.makeStream() }

    func refusal(of peer: AuthenticatedPeer) -> PeerRefusal? {
        refusedStores.withLock { $0.contains(peer.identity.directoryID) }
            ? PeerRefusal(.notAdmitted, "another store") : nil
    }
    func staleIncarnation(by known: Incarnation) { continuation.yield(.staleIncarnation(known)) }
    func peerLinkUp(_ peer: PeerIdentity, bootstrap: Bytes) { continuation.yield(.up(peer, bootstrap)) }
    func peerLinkDown(_ node: NodeID, reason: PeerLinkDownReason) { continuation.yield(.down(node, reason)) }
    func received(_ payload: Bytes, from node: NodeID) { continuation.yield(.received(payload, node)) }
    func peerLinkDrained(_ node: NodeID) { continuation.yield(.drained(node)) }
    func livenessChanged(_ verdicts: [LivenessVerdict]) {
        for verdict in verdicts { continuation.yield(.verdict(verdict)) }
    }

    /// Waits for an event that satisfies `isAwaited`. Returns all events up to and including it.
    func wait(until isAwaited: (LinkEvent) -> Bool) async -> [LinkEvent] {
        var seenEvents: [LinkEvent] = []
        for await event in events {
            seenEvents.append(event)
            if isAwaited(event) { break }
        }
        return seenEvents
    }
}
