import Logging
package import NIOCore
import Primitives
import Replication

/// The clients of the node, on all of its event loops.
extension NodeBroker {
    /// A listener that cannot be opened again is tried once more after this.
    private static let listeningRetry = TimeAmount.milliseconds(100)

    /// Listens for the clients of an adapter on `address`, unless the node is out of service or does so already.
    ///
    /// - Parameter certificates: for TLS; nil for plain text.
    /// - Returns: done when the address is bound, failed when it cannot be. Of a node that comes back from `drain` it
    ///   was the own address a moment ago: there it is tried until it can be bound, and that is not waited for.
    package func listen(
        for adapter: (some ProtocolAdapter).Type, on address: ListenAddress, certificates: TLSCertificates? = nil
    )
        -> EventLoopFuture<Void>
    {
        let done = replication.eventLoop.makeSucceededVoidFuture()
        guard let main = brokers?.main, !isListening(address, encrypted: certificates != nil) else { return done }
        guard !isDrained else {
            // Drained while it started: `revive` comes back to this.
            main.isShuttingDown = true
            return done
        }
        let opened = open(adapter, address, certificates)
        guard main.isShuttingDown else { return opened }
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        opened.whenFailure { [logger = main.logger] error in
            logger.error("cannot resume listening for clients yet: \(error)", metadata: ["address": "\(address)"])
            bound.value.listenAgain(adapter, address, certificates)
        }
        return done
    }

    private func listenAgain(
        _ adapter: (some ProtocolAdapter).Type, _ address: ListenAddress, _ certificates: TLSCertificates?
    ) {
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        replication.eventLoop.scheduleTask(in: NodeBroker.listeningRetry) {
            let node = bound.value
            guard let main = node.brokers?.main, !node.isDrained, !main.isShuttingDown,
                !node.isListening(address, encrypted: certificates != nil)
            else { return }
            node.open(adapter, address, certificates).whenFailure { _ in
                bound.value.listenAgain(adapter, address, certificates)
            }
        }
    }

    private func isListening(_ address: ListenAddress, encrypted: Bool) -> Bool {
        brokers?.main.listeners.contains { $0.asked == address && $0.isEncrypted == encrypted } ?? false
    }

    /// Binds an address. What stands for all of them is bound for IPv4, and where there is IPv6, for that as well.
    private func open(
        _ adapter: (some ProtocolAdapter).Type, _ address: ListenAddress, _ certificates: TLSCertificates?
    )
        -> EventLoopFuture<Void>
    {
        guard address.host == ListenAddress.everywhere else { return open(adapter, address, of: address, certificates) }
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        let old = ListenAddress(host: "0.0.0.0", port: address.port)
        return open(adapter, old, of: address, certificates).flatMap {
            // Any free port is the same one for both.
            let port = bound.value.brokers?.main.listeners.last { $0.asked == address }?.address.port
            let new = ListenAddress(host: address.host, port: port ?? address.port)
            return bound.value.open(adapter, new, of: address, certificates).flatMapErrorThrowing { error in
                bound.value.brokers?.main.logger.notice(
                    "clients are served over IPv4 only: \(error)", metadata: ["address": "\(new)"])
            }
        }
    }

    private func open<Kind: ProtocolAdapter>(
        _ adapter: Kind.Type, _ address: ListenAddress, of asked: ListenAddress, _ certificates: TLSCertificates?
    ) -> EventLoopFuture<Void> {
        guard let brokers else { return replication.eventLoop.makeSucceededVoidFuture() }
        let places = self.places.map { place in
            (place: place, outgoing: NIOLoopBoundBox.makeBoxSendingValue(WriteBuffer(), eventLoop: place.eventLoop))
        }
        let dealer = ConnectionDealer(loops)
        let logger = brokers.main.logger
        let isEncrypted = certificates != nil
        let count = brokers.connectionCount
        let limit = brokers.main.configuration.connectionLimit
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return brokers.main.listen(
            for: Kind.name, at: address, of: asked, on: replication.eventLoop, isEncrypted: isEncrypted, loops: loops
        ) { channel in
            guard let (place, outgoing) = places.first(where: { $0.place.eventLoop === channel.eventLoop }),
                let broker = place.broker()
            else { throw ChannelError.eof }
            // Some are let in beyond the limit to be told of it. Where it is small, for want of descriptors perhaps, so
            // are they.
            guard !count.isAbove(2 * limit) else {
                logger.warning("connection refused: connection limit reached")
                throw ChannelError.eof
            }
            try certificates?.addHandlers(to: channel, logger: logger)
            let handler = ClientHandler<Kind>(broker: broker, outgoing: outgoing.value, isEncrypted: isEncrypted)
            try channel.pipeline.syncOperations.addHandler(handler)
            dealer.dealt(to: channel.eventLoop, until: channel.closeFuture)
        }.map { _ in
            // The farewell came while the address was being bound.
            if let main = bound.value.brokers?.main, bound.value.isDrained, main.isShuttingDown { main.stopListening() }
        }
    }

    /// Runs `look` on each event loop with its broker, and joins what comes back: the main loop's first.
    package func lookIntoLoops<Value: Sendable>(
        _ look: @escaping @Sendable (BrokerLoop) -> Value
    ) -> EventLoopFuture<[Value]> {
        let looks = places.map { place in place.eventLoop.submit { place.broker().map { look($0) } } }
        return EventLoopFuture.whenAllSucceed(looks, on: replication.eventLoop).map { $0.compactMap { $0 } }
    }

    // MARK: Maintenance

    // Operators change their minds, and commands take seconds. Each leaves its aim in `isDrained` and in whether the
    // shard hands over; what an earlier one has under way looks at that before each step, and ends where it is not
    // wanted any more.

    /// Takes the node out of service: its leaderships go to others, its clients are told goodbye, and it takes none
    /// until `revive`.
    package func drain() -> EventLoopFuture<Void> {
        isDrained = true
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return replication.handOver().flatMap {
            bound.value.isDrained ? bound.value.closeClients() : bound.eventLoop.makeSucceededVoidFuture()
        }
    }

    /// Hands all leaderships to others; the clients stay.
    package func transferLeaderships() -> EventLoopFuture<Void> {
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return replication.handOver().map { if !bound.value.isDrained { bound.value.replication.revive() } }
    }

    /// Takes the node into service again after `drain`, wherever that is, and ends a transfer of its leaderships.
    package func revive() {
        replication.revive()
        guard isDrained else { return }
        isDrained = false
        replication.reclaimLeaderships()
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        // Behind a farewell that is on its way to the loops.
        lookIntoLoops { if !$0.isHome { $0.reopen() } }.whenSuccess { _ in bound.value.reopen() }
    }

    /// Listens again, if clients were told goodbye.
    private func reopen() {
        guard let main = brokers?.main, main.isShuttingDown, !isDrained else { return }
        // `listen` sees by the farewell that the addresses were this node's own.
        onReady?()
        main.reopen()
    }

    /// Tells the clients goodbye for good: the node stops.
    package func stop() -> EventLoopFuture<Void> {
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return closeClients().map { for link in bound.value.brokers?.links ?? [] { link.stop() } }
    }

    /// Tells the clients goodbye (320) and waits until they have gone, for five seconds at most, or until others may
    /// come.
    private func closeClients() -> EventLoopFuture<Void> {
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return lookIntoLoops { $0.shutDown() }.flatMap { _ in
            let promise = bound.eventLoop.makePromise(of: Void.self)
            bound.value.awaitClients(until: .now + .seconds(5), promise)
            return promise.futureResult
        }
    }

    private func awaitClients(until deadline: Instant, _ promise: EventLoopPromise<Void>) {
        guard let brokers, brokers.main.isShuttingDown, !brokers.connectionCount.isZero, Instant.now < deadline else {
            return promise.succeed()
        }
        let bound = NIOLoopBound(self, eventLoop: replication.eventLoop)
        replication.eventLoop.scheduleTask(in: .milliseconds(20)) {
            bound.value.awaitClients(until: deadline, promise)
        }
    }
}
