package import Gateway
import GatewayHost
import Logging
import Loops
package import NIOCore
import Primitives
import Replication

extension NodeBroker {
    private static let listenRetryDelay = TimeAmount.milliseconds(100)

    /// Opens a listener, unless the node is drained or cut off, or the listener is open already.
    ///
    /// - Returns: a future that fails if the address cannot be bound. A node that reopens its listeners held the
    ///   address a moment ago, so it retries in the background instead.
    package func listen(_ listener: ListenerDescription) -> EventLoopFuture<Void> {
        let succeededFuture = replication.eventLoop.makeSucceededVoidFuture()
        guard let main = gateways?.main, !isOpen(listener) else { return succeededFuture }
        guard !isDrained else {
            // The node was drained while it started. `revive` opens the listeners.
            main.isShuttingDown = true
            return succeededFuture
        }
        guard !isCutOff else { return succeededFuture }
        let openFuture = open(listener)
        guard isReopening else { return openFuture }
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        openFuture.whenFailure { [logger = main.logger] error in
            logger.error(
                "cannot resume listening for clients yet: \(error)", metadata: ["address": "\(listener.address)"])
            boundSelf.value.retry(listener)
        }
        return succeededFuture
    }

    private func retry(_ listener: ListenerDescription) {
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        replication.eventLoop.scheduleTask(in: NodeBroker.listenRetryDelay) {
            let node = boundSelf.value
            guard let main = node.gateways?.main, !node.isDrained, !node.isCutOff, !main.isShuttingDown,
                !node.isOpen(listener)
            else { return }
            node.open(listener).whenFailure { _ in boundSelf.value.retry(listener) }
        }
    }

    private func isOpen(_ listener: ListenerDescription) -> Bool { socket(of: listener) != nil }

    private func socket(of listener: ListenerDescription) -> Listener? {
        gateways?.main.listeners.last { $0.configured == listener.address && $0.kind == listener.kind }
    }

    /// Binds a listener's address. The wildcard address is bound for IPv4 and, if the machine has it, for IPv6.
    private func open(_ listener: ListenerDescription) -> EventLoopFuture<Void> {
        let address = listener.address
        guard address.host == ListenAddress.everywhere else { return open(listener, at: address) }
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return open(listener, at: ListenAddress(host: "0.0.0.0", port: address.port)).flatMap {
            // If the kernel chose the port, both families use the same one.
            let ipv6 = ListenAddress(
                host: address.host, port: boundSelf.value.socket(of: listener)?.address.port ?? address.port)
            return boundSelf.value.open(listener, at: ipv6).flatMapErrorThrowing { error in
                boundSelf.value.gateways?.main.logger.notice(
                    "clients are served over IPv4 only: \(error)", metadata: ["address": "\(ipv6)"])
            }
        }
    }

    private func open(_ listener: ListenerDescription, at address: ListenAddress) -> EventLoopFuture<Void> {
        guard let gateways else { return replication.eventLoop.makeSucceededVoidFuture() }
        let loopHandles = self.loopHandles.map { handle in
            (handle: handle, outgoing: NIOLoopBoundBox.makeBoxSendingValue(WriteBuffer(), eventLoop: handle.eventLoop))
        }
        let balancer = balancer
        let logger = gateways.main.logger
        let count = gateways.connectionCount
        let limit = gateways.main.configuration.connectionLimit
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return gateways.main.bind(listener, to: address, on: replication.eventLoop, loops: loops) { channel in
            guard let (handle, outgoing) = loopHandles.first(where: { $0.handle.eventLoop === channel.eventLoop }),
                let gateway = handle.gateway()
            else { throw ChannelError.eof }
            // Accept some clients beyond the limit, so that they can be told about it. Their number is proportional to
            // the limit, because a small limit may be due to a lack of file descriptors.
            guard !count.isAbove(2 * limit) else {
                logger.warning("connection refused: connection limit reached")
                throw ChannelError.eof
            }
            try listener.addHandlers(to: channel, gateway: gateway, outgoing: outgoing.value, logger: logger)
            balancer.assigned(to: channel.eventLoop, until: channel.closeFuture)
        }.map { _ in
            // The node may have been drained or cut off while the address was being bound.
            let node = boundSelf.value
            if let main = node.gateways?.main, node.isCutOff || node.isDrained && main.isShuttingDown {
                main.stopListening()
            }
        }
    }

    /// With `cluster.close_connections_in_minority`, closes the listeners while the node is in a minority. A load
    /// balancer that checks only the port would otherwise keep sending clients to a node that refuses them all.
    func followMajority() {
        guard let main = gateways?.main, main.refusesClientsInMinority != isCutOff else { return }
        isCutOff.toggle()
        if isCutOff {
            main.stopListening()
        } else if isReady && !main.isShuttingDown {
            reopenListeners()
        }
    }

    private func reopenListeners() {
        isReopening = true
        onReady?()
        isReopening = false
    }

    /// Runs `body` on each event loop with its gateway, and collects the results. The main loop's result is first.
    package func mapLoops<Value: Sendable>(
        _ body: @escaping @Sendable (GatewayLoop) -> Value
    ) -> EventLoopFuture<[Value]> {
        let results = loopHandles.map { handle in handle.eventLoop.submit { handle.gateway().map { body($0) } } }
        return EventLoopFuture.whenAllSucceed(results, on: replication.eventLoop).map { $0.compactMap { $0 } }
    }

    // MARK: Maintenance

    // Maintenance commands take seconds, so a later command can override one in progress. Each command records its
    // target state in `isDrained` and in the shard's handover state. A command in progress checks that state before
    // each step, and stops if it has been overridden.

    /// Takes the node out of service until `revive`: transfers its leaderships, and closes and refuses clients.
    package func drain() -> EventLoopFuture<Void> {
        isDrained = true
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return replication.handOver().flatMap {
            boundSelf.value.isDrained ? boundSelf.value.closeClients() : boundSelf.eventLoop.makeSucceededVoidFuture()
        }
    }

    /// Transfers all leaderships to other nodes. Clients stay connected.
    package func transferLeaderships() -> EventLoopFuture<Void> {
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return replication.handOver().map { if !boundSelf.value.isDrained { boundSelf.value.replication.revive() } }
    }

    /// Returns the node to service, even if `drain` is still in progress, and cancels any leadership handover.
    package func revive() {
        replication.revive()
        guard isDrained else { return }
        isDrained = false
        replication.reclaimLeaderships()
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        // This runs after any `shutDown` that is already queued on the event loops.
        mapLoops { if !$0.isMainLoop { $0.reopen() } }.whenSuccess { _ in boundSelf.value.reopen() }
    }

    /// Reopens the listeners if a drain has closed them.
    private func reopen() {
        guard let main = gateways?.main, main.isShuttingDown, !isDrained else { return }
        main.reopen()
        reopenListeners()
    }

    package func stop() -> EventLoopFuture<Void> {
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return closeClients().map { boundSelf.value.wiring?.stop() }
    }

    /// Asks all clients to close (reply code 320). Waits until they have disconnected, five seconds have passed, or the
    /// node accepts clients again.
    private func closeClients() -> EventLoopFuture<Void> {
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        return mapLoops { $0.shutDown() }.flatMap { _ in
            let promise = boundSelf.eventLoop.makePromise(of: Void.self)
            boundSelf.value.awaitClients(until: .now + .seconds(5), promise)
            return promise.futureResult
        }
    }

    private func awaitClients(until deadline: Instant, _ promise: EventLoopPromise<Void>) {
        guard let gateways, gateways.main.isShuttingDown, !gateways.connectionCount.isZero, Instant.now < deadline
        else {
            return promise.succeed()
        }
        let boundSelf = NIOLoopBound(self, eventLoop: replication.eventLoop)
        replication.eventLoop.scheduleTask(in: .milliseconds(20)) {
            boundSelf.value.awaitClients(until: deadline, promise)
        }
    }
}
