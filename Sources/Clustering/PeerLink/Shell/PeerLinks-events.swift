import Logging
import NIOCore
import NodeTypes
package import Primitives

extension PeerLinks: PeerConnectionOwner {
    func received(_ payload: Bytes, from node: NodeID) { delegate?.received(payload, from: node) }
    func receivedAll(from node: NodeID) { delegate?.receivedAll(from: node) }
    func peerLinkDrained(_ node: NodeID) { delegate?.peerLinkDrained(node) }

    func handshakeFailed(_ handler: PeerChannelHandler, _ reason: String) {
        if handler.target != nil { return dialFailed(handler, reason) }
        unauthenticated.removeAll { $0 === handler }
        logger.warning("a peer connection from \(handler.remoteHost ?? "an unknown address") failed: \(reason)")
    }

    func refusal(of peer: AuthenticatedPeer, on handler: PeerChannelHandler) -> PeerRefusal? {
        let node = peer.identity.node
        // Ask the delegate first: a new data directory resets the start counter, so "stale" would be the wrong reason.
        if let refusal = decideAdmission(peer) { return refusal }
        considerUnknownPeer(peer)
        guard !isStopped, let index = index(of: node) else {
            return PeerRefusal(.unknownNode, "\(node) is not a peer of \(configuration.identity.node)")
        }
        if let current = peers[index].link?.peer?.identity, current.directoryID != peer.identity.directoryID,
            case .up = heartbeats.status(of: node)
        {
            return .duplicateNode(node)
        }
        if let known = heartbeats.incarnation(of: node), known > peer.identity.incarnation {
            return .staleIncarnation(peer.identity, by: known)
        }
        if handler.target == nil, let current = peers[index].link?.peer,
            current.identity.incarnation == peer.identity.incarnation, current.attempt >= peer.attempt
        {
            return PeerRefusal(.stale, "a newer connection from \(node) is open")
        }
        return nil
    }

    /// Asks the delegate whether to admit a peer, and applies the decision to its heartbeat connections too.
    private func decideAdmission(_ peer: AuthenticatedPeer) -> PeerRefusal? {
        let refusal = delegate?.refusal(of: peer)
        heartbeats.recordAdmission(peer.identity, refusal)
        return refusal
    }

    private func considerUnknownPeer(_ unknownPeer: AuthenticatedPeer) {
        guard !isStopped, index(of: unknownPeer.identity.node) == nil else { return }
        let address = unknownPeer.listen
        if delegate?.admits(unknownPeer, at: address) ?? false {
            add(PeerEndpoint(node: unknownPeer.identity.node, address: address))
        }
    }

    func refused(_ refusal: PeerRefusal) {
        if let known = refusal.known { delegate?.staleIncarnation(by: known) }
        if refusal.needsAction { delegate?.notAdmitted(refusal) }
    }

    /// The node's name for log messages; its number until the delegate knows the name.
    func name(of node: NodeID) -> String { delegate?.name(of: node) ?? "node \(node.rawValue)" }

    func linkOpened(_ handler: PeerChannelHandler, _ peer: AuthenticatedPeer, bootstrap: Bytes) {
        unauthenticated.removeAll { $0 === handler }
        let node = peer.identity.node
        guard let index = index(of: node) else { return handler.close(.closing) }
        if handler.target == nil && !order.open(handler.number, with: node) { return handler.close(.closing) }
        if peers[index].attempt === handler { peers[index].attempt = nil }
        if let old = peers[index].link?.peer?.identity {
            let isRestart = old.incarnation < peer.identity.incarnation
            close(index, isRestart ? .newIncarnation(peer.identity.incarnation) : .replaced, closeReason: .closing)
        }
        guard let index = self.index(of: node) else { return handler.close(.closing) }
        peers[index].lastError = nil
        invariant(peers[index].link == nil, "the previous link is reported as down before the next one opens")
        peers[index].link = handler
        peers[index].linkedAt = MonotonicClock.now()
        logger.info("connected to \(name(of: node)) (\(peer.identity))")
        if peer.workerCode != configuration.layout {
            logger.info(
                "\(name(of: node)) has another number of shards, so one thread relays its traffic",
                metadata: ["own": "\(max(configuration.workers, 1))", "peer": "\(max(peer.workerCode & 0xFF, 1))"])
        }
        // Tell the delegate that the peer's process is alive before telling it that the peer link is up.
        heartbeats.connected(peer, handler.target == nil ? .accepted(from: handler.remoteHost) : .dialled)
        deliverVerdicts()
        guard let index = self.index(of: node), peers[index].link === handler else { return }
        delegate?.peerLinkUp(peer.identity, bootstrap: bootstrap)
    }

    /// Handles an open connection that has failed, was closed by the peer, or has delivered invalid frames.
    func linkLost(_ handler: PeerChannelHandler, _ peer: AuthenticatedPeer, _ reason: PeerLinkDownReason) {
        let node = peer.identity.node
        switch reason {
        case .reset: heartbeats.linkReset(node, peer.identity.incarnation)
        case .stopping: heartbeats.stopping(node, peer.identity.incarnation)
        default: break
        }
        if let index = index(of: node), peers[index].link === handler {
            close(index, reason, closeReason: .closing)
            if let index = self.index(of: node) { scheduleDial(index) }
        }
        deliverVerdicts()
    }

    /// Closes the peer link to a node, if open, and reconnects: after an undecodable message, or to send new data in a
    /// fresh handshake. May be called from within `PeerLinksDelegate.received`.
    package func reset(_ node: NodeID, _ reason: PeerLinkDownReason = .notUnderstood) {
        guard let index = index(of: node), peers[index].link != nil else { return }
        close(index, reason, closeReason: .closing)
        if let index = self.index(of: node) { scheduleDial(index) }
    }

    func close(_ index: Int, _ reason: PeerLinkDownReason, closeReason: PeerCloseReason?) {
        guard let link = peers[index].link else { return }
        let node = peers[index].endpoint.node
        peers[index].link = nil
        // Keep the backoff after a short-lived connection, so that incompatible nodes do not reconnect in a tight loop.
        if MonotonicClock.now() - peers[index].linkedAt >= .seconds(1) { peers[index].backoff.reset() }
        link.close(closeReason)
        logger.info("lost the connection to \(name(of: node)): \(reason)")
        delegate?.peerLinkDown(node, reason: reason)
    }

    // MARK: - Liveness

    func deliverVerdicts() {
        if isStopped { return }
        for unknownPeer in heartbeats.takeUnknownPeers() {
            if decideAdmission(unknownPeer) == nil { considerUnknownPeer(unknownPeer) }
        }
        if let refusal = heartbeats.takeRefusal() { refused(refusal) }
        let verdicts = heartbeats.takeVerdicts()
        if verdicts.isEmpty { return }
        for verdict in verdicts {
            logger.log(level: verdict.logLevel, "\(verdict.message(naming: name(of:)))")
        }
        delegate?.livenessChanged(verdicts)
        for verdict in verdicts {
            switch verdict {
            case .up(let node, let incarnation): nodeIsUp(node, incarnation)
            case .suspected(let node, _): closeIfStillSilent(of: node)
            case .late, .stalled: break
            }
        }
    }

    private func nodeIsUp(_ node: NodeID, _ incarnation: Incarnation) {
        if let index = index(of: node), let linkedIdentity = peers[index].link?.peer?.identity,
            linkedIdentity.incarnation < incarnation
        {
            close(index, .newIncarnation(incarnation), closeReason: nil)
        }
        dialNow(node)
    }

    /// Closes the peer link of a suspected node that stays silent, because TCP's backoff would delay its recovery.
    private func closeIfStillSilent(of node: NodeID) {
        guard let index = index(of: node) else { return }
        let limit = configuration.limits.silentLinkTimeout
        peers[index].watch?.cancel()
        peers[index].watch = eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(Int64(limit.nanoseconds))) {
            [weak self] in
            guard let self, !self.isStopped, let index = self.index(of: node), self.peers[index].link != nil,
                case .suspected = self.heartbeats.status(of: node)
            else { return }
            guard self.heartbeats.silence(of: node) >= limit else { return self.closeIfStillSilent(of: node) }
            self.close(index, .silent, closeReason: .closing)
            if let index = self.index(of: node) { self.dial(index) }
        }
    }
}

extension LivenessVerdict {
    fileprivate var logLevel: Logger.Level {
        switch self {
        case .late: .debug
        case .up, .suspected(_, .neverHeard), .suspected(_, .stopping), .suspected(_, .newIncarnation): .info
        case .suspected, .stalled: .warning
        }
    }
}
