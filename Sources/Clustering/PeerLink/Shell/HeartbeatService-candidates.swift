import Logging
import NIOCore
import Primitives

/// Chooses and resolves peer addresses, for both heartbeat and data connections.
extension HeartbeatService {
    /// Returns the next address to dial. If none is known, starts resolving the node's host names and returns nil.
    func nextAddress(of node: NodeID, for kind: PeerConnectionKind) -> PeerAddress? {
        let candidate = withShared { $0.candidates[node]?.next(for: kind) }
        if candidate == nil { lookUpNames(of: node) }
        return candidate
    }

    /// Records that a dial to the address from `nextAddress(of:for:)` failed.
    ///
    /// - Returns: nil if another address can be dialled at once, and otherwise the errors of all addresses.
    func failed(_ node: NodeID, _ kind: PeerConnectionKind, _ reason: String) -> String? {
        let lastError = withShared { $0.candidates[node]?.failed(kind, reason) }
        // The node may come back with another address.
        if lastError != nil { lookUpNames(of: node) }
        return lastError
    }

    /// Records an authenticated connection, which proves that the peer is alive and updates its known addresses.
    func opened(_ kind: PeerConnectionKind, _ peer: AuthenticatedPeer, _ opening: DialCandidates.Opening) {
        let now = MonotonicClock.now()
        let identity = peer.identity
        withShared { shared in
            shared.candidates[identity.node]?.opened(kind, opening, listen: peer.listen)
            shared.versions[identity.node] = peer.version
            shared.liveness.connected(identity.node, identity.incarnation, now: now, into: &shared.verdicts)
        }
        // The peer may have moved to another IP address, so resolve its host names again.
        if case .accepted = opening { lookUpNames(of: identity.node) }
    }

    /// Resolves each of a node's host names on its own thread, so that a slow DNS server blocks nothing else.
    private func lookUpNames(of node: NodeID) {
        let names = withShared { shared in
            (shared.candidates[node]?.names ?? []).filter { shared.lookups.insert($0).inserted }
        }
        if names.isEmpty { return }
        // A thread inherits its creator's descriptor table, and resolvers may keep descriptors between lookups.
        guard let loop = sharedDescriptorsLoop, !loop.inEventLoop else { return startLookups(of: names) }
        loop.execute { self.startLookups(of: names) }
    }

    private func startLookups(of names: some Sequence<String>) {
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
                shared.unresolvedNames.remove(name)
                return false
            }
            return shared.unresolvedNames.insert(name).inserted
        }
        if hasChanged, let failure { logger.info("cannot resolve the peer host name \(name): \(failure)") }
    }
}
