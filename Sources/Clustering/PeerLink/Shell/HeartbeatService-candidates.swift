import Logging
import Primitives

/// Where the peers are, for the heartbeats' thread and the data links alike.
extension HeartbeatService {
    /// Where to dial a node; nil as long as nothing is known but a name, which is looked up meanwhile.
    func nextAddress(of node: NodeID, for kind: PeerConnectionKind) -> PeerAddress? {
        let candidate = withShared { $0.candidates[node]?.next(for: kind) }
        if candidate == nil { lookUpNames(of: node) }
        return candidate
    }

    /// A dial to `place(of:for:)` failed.
    ///
    /// - Returns: nil when there is another place to dial at once; what came of all when none was left.
    func failed(_ node: NodeID, _ kind: PeerConnectionKind, _ reason: String) -> String? {
        let lastError = withShared { $0.candidates[node]?.failed(kind, reason) }
        // The node may come back with another address.
        if lastError != nil { lookUpNames(of: node) }
        return lastError
    }

    /// A connection with an authenticated peer stands, which proves that it lives, and tells where it is.
    func opened(_ kind: PeerConnectionKind, _ peer: AuthenticatedPeer, _ opening: DialCandidates.Opening) {
        let now = MonotonicClock.now()
        let identity = peer.identity
        withShared { shared in
            shared.candidates[identity.node]?.opened(kind, opening, listen: peer.listen)
            shared.liveness.connected(identity.node, identity.incarnation, now: now, into: &shared.verdicts)
        }
        // It may have come from another address than before, and its name stand for that.
        if case .accepted = opening { lookUpNames(of: identity.node) }
    }

    /// Each name on a thread of its own: one whose servers are silent takes as long as they are, and keeps nobody.
    private func lookUpNames(of node: NodeID) {
        let names = withShared { shared in
            (shared.candidates[node]?.names ?? []).filter { shared.lookups.insert($0).inserted }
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
        let hasChanged = withShared { shared in
            shared.lookups.remove(name)
            for node in shared.candidates.keys { shared.candidates[node]?.resolved(name, to: addresses) }
            guard failure != nil else {
                shared.unknownNames.remove(name)
                return false
            }
            return shared.unknownNames.insert(name).inserted
        }
        if hasChanged, let failure { logger.info("cannot resolve the peer host name \(name): \(failure)") }
    }
}
