import Logging
import NIOCore
import Primitives

extension PeerLinks {
    /// Dials the peer if this node has the lower ID and no connection is open or being opened.
    func dial(_ index: Int) {
        let node = peers[index].endpoint.node
        guard !isStopped, configuration.identity.node < node else { return }
        guard peers[index].link == nil, peers[index].attempt == nil else { return }
        peers[index].redial?.cancel()
        peers[index].redial = nil
        guard let candidate = heartbeats.nextAddress(of: node, for: .data) else {
            peers[index].lastError = "no address is known for '\(peers[index].endpoint.address.host)'"
            return scheduleDial(index)
        }
        let handler = makeHandler(target: node, remoteHost: candidate.host)
        peers[index].attempt = handler
        peers[index].dialled = candidate
        PeerConnector(configuration: configuration, eventLoop: eventLoop)
            .dial(candidate, preamble: PeerPreamble.bytes(.data), for: handler)
    }

    /// Creates the handler of a new connection, which was dialled to `target` or, if that is nil, accepted.
    private func makeHandler(target: NodeID?, remoteHost: String?) -> PeerChannelHandler {
        let number = order.begin()
        let parameters = configuration.parameters(.data, cluster: cluster, attempt: number, using: &randomness)
        let handshake = target.map { PeerHandshake(dialling: $0, parameters) } ?? PeerHandshake(accepting: parameters)
        return PeerChannelHandler(
            owner: self, number: number, target: target, handshake: handshake, remoteHost: remoteHost)
    }

    /// Takes over an accepted data connection.
    func adopt(_ descriptor: CInt) {
        guard !isStopped, unauthenticated.count < configuration.limits.unauthenticatedConnections else {
            return SystemSocket.close(descriptor)
        }
        let handler = makeHandler(target: nil, remoteHost: SocketAddressBytes(connectedTo: descriptor)?.host)
        unauthenticated.append(handler)
        PeerConnector(configuration: configuration, eventLoop: eventLoop).adopt(descriptor, for: handler)
    }

    /// Handles a failed dial: tries the peer's next address at once, or backs off if all have failed.
    func dialFailed(_ handler: PeerChannelHandler, _ reason: String) {
        guard let index = peers.firstIndex(where: { $0.attempt === handler }) else { return }
        peers[index].attempt = nil
        let endpoint = peers[index].endpoint
        guard let lastError = heartbeats.failed(endpoint.node, .data, reason) else { return dial(index) }
        if peers[index].lastError != lastError {
            peers[index].lastError = lastError
            logger.info("cannot connect to \(name(of: endpoint.node)) at \(endpoint.address): \(lastError)")
        }
        scheduleDial(index)
    }

    func scheduleDial(_ index: Int) {
        guard !isStopped, configuration.identity.node < peers[index].endpoint.node else { return }
        let node = peers[index].endpoint.node
        let pause = peers[index].backoff.pause()
        peers[index].redial?.cancel()
        peers[index].redial = eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(Int64(pause.nanoseconds))) {
            [weak self] in
            guard let self, let index = self.index(of: node) else { return }
            self.dial(index)
        }
    }

    /// Dials a node that is known to be alive. An older attempt is abandoned, as it may be stuck on a dead process.
    func dialNow(_ node: NodeID) {
        guard let index = index(of: node), peers[index].link == nil else { return }
        peers[index].backoff.reset()
        if let attempt = peers[index].attempt, MonotonicClock.now() - attempt.startedAt > .milliseconds(200) {
            peers[index].attempt = nil
            attempt.close(nil)
        }
        dial(index)
    }
}
