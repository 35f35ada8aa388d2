import Glibc
import Logging
import NIOCore
import NIOPosix
import Primitives

extension PeerLinks {
    /// Connects to the peer, if that is our part, and there is neither a link nor an attempt.
    func dial(_ index: Int) {
        let node = peers[index].endpoint.node
        guard !isStopped, configuration.identity.node < node else { return }
        guard peers[index].link == nil, peers[index].attempt == nil else { return }
        peers[index].redial?.cancel()
        peers[index].redial = nil
        guard let place = heartbeats.place(of: node, for: .data) else {
            peers[index].trouble = "no address is known for '\(peers[index].endpoint.address.host)'"
            return scheduleDial(index)
        }
        let handler = makeHandler(target: node, remoteHost: place.host)
        peers[index].attempt = handler
        guard let target = SocketAddressBytes(resolving: place, numericOnly: true), let address = target.socketAddress
        else { return dialFailed(handler, "\(place.host) is not an IP address") }
        let bound = NIOLoopBound((self, handler), eventLoop: eventLoop)
        let limits = configuration.limits
        var bootstrap = ClientBootstrap(group: eventLoop)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.tcpOption(PeerLinks.userTimeout), value: Int(SystemSocket.answerTimeout))
            .channelOption(.writeBufferWaterMark, value: PeerLinks.waterMark(limits))
            .connectTimeout(.nanoseconds(Int64(limits.connectTimeout.nanoseconds)))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try bound.value.0.addHandlers(to: channel, for: bound.value.1)
                }
            }
        if let own = SocketAddressBytes(sourceOf: configuration.listen), own.family == target.family,
            let source = own.socketAddress
        {
            bootstrap = bootstrap.bind(to: source)
        }
        bootstrap.connect(to: address).whenFailure { error in
            let (links, handler) = bound.value
            let refusal = (error as? IOError).map { SocketFailure(operation: "connect", errno: $0.errnoCode) }
            links.dialFailed(handler, refusal?.description ?? "\(error)")
        }
    }

    private static let userTimeout = NIOBSDSocket.Option(rawValue: TCP_USER_TIMEOUT)

    private static func waterMark(_ limits: PeerLinkLimits) -> ChannelOptions.Types.WriteBufferWaterMark {
        ChannelOptions.Types.WriteBufferWaterMark(low: limits.backedUpBytes / 2, high: limits.backedUpBytes)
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
        guard !isStopped, strangers.count < configuration.limits.unauthenticatedConnections else {
            return SystemSocket.close(descriptor)
        }
        let handler = makeHandler(target: nil, remoteHost: SocketAddressBytes(connectedTo: descriptor)?.host)
        strangers.append(handler)
        let bound = NIOLoopBound((self, handler), eventLoop: eventLoop)
        ClientBootstrap(group: eventLoop)
            .channelOption(.writeBufferWaterMark, value: PeerLinks.waterMark(configuration.limits))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try bound.value.0.addHandlers(to: channel, for: bound.value.1)
                }
            }
            .withConnectedSocket(descriptor)
            .whenFailure { error in
                let (links, handler) = bound.value
                links.handshakeFailed(handler, "\(error)")
            }
    }

    /// Dials the next place, or when all were tried later.
    func dialFailed(_ handler: PeerChannelHandler, _ reason: String) {
        guard let index = peers.firstIndex(where: { $0.attempt === handler }) else { return }
        peers[index].attempt = nil
        let endpoint = peers[index].endpoint
        guard let trouble = heartbeats.failed(endpoint.node, .data, reason) else { return dial(index) }
        if peers[index].trouble != trouble {
            peers[index].trouble = trouble
            logger.info("cannot connect to \(name(of: endpoint.node)) at \(endpoint.address): \(trouble)")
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

    /// The node is known to live: dials it at once. An attempt that is older than the news may hang on its dead
    /// process.
    func kick(_ node: NodeID) {
        guard let index = index(of: node), peers[index].link == nil else { return }
        peers[index].backoff.reset()
        if let attempt = peers[index].attempt, MonotonicClock.now() - attempt.startedAt > .milliseconds(200) {
            peers[index].attempt = nil
            attempt.close(nil)
        }
        dial(index)
    }
}
