import Logging
import Primitives

/// Where the peers are, for the heartbeats' thread and the data links alike.
extension HeartbeatService {
    /// Where to dial a node; nil as long as nothing is known but a name, which is looked up meanwhile.
    func place(of node: NodeID, for kind: PeerConnectionKind) -> PeerAddress? {
        let place = withShared { $0.places[node]?.next(for: kind) }
        if place == nil { lookUpNames(of: node) }
        return place
    }

    /// A dial to `place(of:for:)` failed.
    ///
    /// - Returns: nil when there is another place to dial at once; what came of all when none was left.
    func failed(_ node: NodeID, _ kind: PeerConnectionKind, _ reason: String) -> String? {
        let trouble = withShared { $0.places[node]?.failed(kind, reason) }
        // The node may come back with another address.
        if trouble != nil { lookUpNames(of: node) }
        return trouble
    }

    /// A connection with an authenticated peer stands, which proves that it lives, and tells where it is.
    func opened(_ kind: PeerConnectionKind, _ peer: AuthenticatedPeer, _ opening: PeerPlaces.Opening) {
        let now = MonotonicClock.now()
        let identity = peer.identity
        withShared { shared in
            shared.places[identity.node]?.opened(kind, opening, listen: peer.listen)
            shared.liveness.connected(identity.node, identity.incarnation, now: now, into: &shared.verdicts)
        }
        // It may have come from another address than before, and its name stand for that.
        if case .accepted = opening { lookUpNames(of: identity.node) }
    }

    /// Each name on a thread of its own: one whose servers are silent takes as long as they are, and keeps nobody.
    private func lookUpNames(of node: NodeID) {
        let names = withShared { shared in
            (shared.places[node]?.names ?? []).filter { shared.lookups.insert($0).inserted }
        }
        for name in names {
            let failure = SystemThread.start { [self] in
                let result = SocketAddressBytes.lookUp(name)
                lookedUp(name, result.addresses, failure: result.failure)
            }
            if failure != 0 {
                let reason = SocketFailure(operation: "pthread_create", errno: failure)
                lookedUp(name, [], failure: reason.description)
            }
        }
    }

    private func lookedUp(_ name: String, _ addresses: [String], failure: String?) {
        let isNews = withShared { shared in
            shared.lookups.remove(name)
            for node in shared.places.keys { shared.places[node]?.resolved(name, to: addresses) }
            guard failure != nil else {
                shared.unknownNames.remove(name)
                return false
            }
            return shared.unknownNames.insert(name).inserted
        }
        if isNews, let failure { logger.info("cannot resolve the peer host name \(name): \(failure)") }
    }
}
