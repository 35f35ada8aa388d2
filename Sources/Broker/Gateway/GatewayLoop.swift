package import Logging
import NodeTypes
package import Primitives
import QueueClient
import Topology

/// The gateway of one event loop: its client connections of all protocols, and the queue clients that serve them.
///
/// All methods run on the event loop. The node passes events to `receive`, and the gateway calls the node through
/// `BrokerNode`. Output is buffered and sent by `flush`, once per event loop iteration.
package final class GatewayLoop: GatewayContext {
    private var lastSweep = Instant.zero
    package let alarms: Alarms
    package var queueAlarms: QueueAlarms { QueueAlarms(gateway: self) }
    package var clientBudget: ClientBudget { alarms.clientBudget }
    var bodyAdmission = BodyAdmission()

    private(set) var connections: [UInt64: GatewayConnection] = [:]
    private(set) var schedule: ConnectionSchedule
    private(set) var channels: [UInt64: GatewayChannel] = [:]
    package private(set) lazy var declarer = QueueDeclarer(self)
    package private(set) lazy var replies = DirectReplies(self)
    private(set) lazy var limiter = UsageLimiter(self)
    private(set) lazy var pausedPublishers = PausedPublishers(self)
    package private(set) lazy var internalPublisher = InternalPublisher(self)
    package private(set) lazy var streams = StreamRequests(self)
    package private(set) lazy var lease = LoopLease(self)
    private let bridgeType: (any TopicBridge.Type)?
    package private(set) lazy var bridge: (any TopicBridge)? = bridgeType?.init(self)
    package var features: [any GatewayFeature] = []
    package var metadataWork = MetadataWork()

    var flushing = FlushState()
    package var listeners: [Listener] = []
    package var isShuttingDown = false
    #if TEST_HOOKS
        private(set) lazy var sabotage = configuration.sabotage.map { Sabotage($0) }
    #endif

    /// - Parameters:
    ///   - node: must outlive the gateway.
    ///   - bridge: nil for a broker without MQTT.
    ///   - loop: the loop's number within the node.
    ///   - connectionCount: shared by all loops of the node.
    ///   - seed: entropy for generated names.
    ///   - now: the current time, because clients may connect before the first tick.
    package init(
        node: any BrokerNode, configuration: BrokerConfiguration, bridge: (any TopicBridge.Type)? = nil, logger: Logger,
        loop: UInt16 = 0,
        connectionCount: ConnectionCount = ConnectionCount(), seed: UInt64, now: Instant
    ) {
        alarms = Alarms(configuration, clientMemory: connectionCount.memory)
        (bridgeType, schedule) = (bridge, ConnectionSchedule(now: now))
        super.init(node, configuration, logger, loop: loop, connectionCount, seed: seed, now: now)
        alarms.gateway = self
    }

    // MARK: Events from the node

    /// Handles an event from the node. Ticks must arrive every 10 to 100 ms.
    package func receive(_ event: GatewayEvent) {
        switch event {
        case .tick(let now): tick(now: now)
        case .leaderChanged(let group, let leader, let term): queues.leaderChanged(group, node: leader, term: term)
        case .votedFor(let candidate, let group, let term): queues.follow(candidate: candidate, of: group, in: term)
        case .leaderMessage(.stream(let answer), _, let sender, _): streams.receive(answer, from: sender)
        case .leaderMessage(let message, let group, let sender, _): queues.receive(message, group: group, from: sender)
        case .topologyApplied(let applied):
            for appliedEntry in applied where !appliedEntry.changes.isEmpty { topologyChanged(appliedEntry.changes) }
        case .gatewayMessage(let payload, let sender, _): receive(payload, from: sender)
        case .deadLettersWait, .moveOverdue: for feature in features { feature.handle(event) }
        case .liveness(.up(let peer, _)):
            messaging.unreachableSince[peer] = nil
            queues.nodeUp(peer)
            if isMainLoop && peer != node.nodeID { alarms.reportResources(to: peer) }
        case .liveness(.suspected(let node, _)):
            if messaging.unreachableSince[node] == nil { messaging.unreachableSince[node] = now }
            queues.nodeDown(node)
            peerLinkReset(node)
        case .liveness(.late(let node, let isLate)): queues.set(node, isLate: isLate)
        case .peerLinkReset(let node): peerLinkReset(node)
        case .peerLinkDrained: peerLinkDrained()
        case .logSpaceChanged(let space): alarms.observe(logSpace: space)
        case .liveness(.stalled), .topologyStepped, .topologyExpired, .metadataAnswer, .metadataSyncRequest: break
        }
        switch event {
        case .tick, .leaderChanged, .liveness(.up), .liveness(.suspected), .peerLinkReset: bridge?.handle(event)
        default: break
        }
    }

    private func peerLinkReset(_ node: NodeID) {
        queues.peerLinkReset(node)
        streams.peerLinkReset(node)
        messaging.discardMessages(for: node)
        replies.peerLinkReset(node)
        messaging.requests.fail(sentTo: node)
        if isMainLoop { usage.setPeerUsage(nil, of: node) }
        alarms.forgetResources(of: node)
    }

    /// A longer gap between two ticks means that the event loop was stalled.
    private static let stallThreshold = Interval.seconds(1)

    private func tick(now: Instant) {
        // Input that arrived while the loop was stalled has not been read yet, so no client counts as silent.
        if now - self.now > GatewayLoop.stallThreshold {
            for connection in connections.values { connection.deadlines.lastReceived = now }
        }
        advance(to: now)
        guard now - lastSweep >= Interval.milliseconds(100) else { return }
        let isHalfSecond = now.nanoseconds / 500_000_000 != lastSweep.nanoseconds / 500_000_000
        lastSweep = now
        if isMainLoop { limiter.reportUsage() }
        messaging.requests.fail()
        lease.tick()
        takeSample()
        admitBodies()
        clientBudget.recount()
        // A congested peer link that is reset never reports that it has drained.
        resumeReading()
        queues.tick(now: now)
        for feature in features { feature.handle(.tick(now)) }
        internalPublisher.tick(now: now)
        streams.tick(now: now)
        guard isHalfSecond else { return }
        tracing.reloadParameters(node.topology)
        for id in schedule.takeDue(now: now) {
            if let connection = connections[id] { reschedule(connection, at: connection.tick(now: now)) }
        }
        alarms.abortTransactionsForMemoryAlarm(now: now)
        queueAlarms.releaseConnections()
        deleter.retryCleanups()
        metadataWork.expireDeclarations(now: now)
    }

    // MARK: Connections

    /// How many connections are accepted beyond the limit, so that they can be told why they are refused.
    private static let extraConnections = 100

    package var hasReachedConnectionLimit: Bool { connectionCount.isAbove(configuration.connectionLimit - 1) }

    var isOverConnectionLimit: Bool { connectionCount.isAbove(configuration.connectionLimit) }

    /// Accepts a client of an adapter's protocol. Returns nil if the node accepts no more clients.
    package func accept<Adapter: ProtocolAdapter>(
        _ kind: Adapter.Type, transport: any ConnectionTransport, endpoints: ConnectionEndpoints
    ) -> Adapter? {
        accept(Adapter.clientProtocol, transport: transport, endpoints: endpoints)?.attach(kind)
    }

    /// Accepts a client whose adapter the caller sets. Returns nil if the node accepts no more clients.
    ///
    /// - Parameter transport: nil for a client without a socket of its own.
    package func accept(
        _ clientProtocol: ClientProtocol, transport: (any ConnectionTransport)? = nil, endpoints: ConnectionEndpoints
    ) -> GatewayConnection? {
        if isShuttingDown { return nil }
        let isRemote = transport != nil && transport?.principal == nil
        if isRemote && refusesClientsInMinority { return nil }
        guard connectionCount.admit(limit: configuration.connectionLimit + GatewayLoop.extraConnections) else {
            logger.warning(
                "connection refused: connection limit reached", metadata: ["connection": "\(endpoints.name)"])
            return nil
        }
        let connection = GatewayConnection(
            self, clientProtocol, transport: transport ?? NoTransport(), endpoints: endpoints)
        connections[connection.id] = connection
        connection.wake()
        statistics.churn.connectionsOpened += 1
        return connection
    }

    /// Schedules a connection's next tick. With a nil deadline, it gets none until its next input or output.
    func reschedule(_ connection: GatewayConnection, at deadline: Instant?) {
        schedule.schedule(connection, at: connections[connection.id] == nil ? nil : deadline)
    }

    func forget(_ connection: GatewayConnection) {
        guard connections.removeValue(forKey: connection.id) != nil else { return }
        reschedule(connection, at: nil)
        statistics.churn.connectionsClosed += 1
        statistics.closedClients.addBytes(received: connection.receivedBytes, sent: connection.output.sentBytes)
        connectionCount.leave()
    }

    func register(_ channel: GatewayChannel) {
        channels[channel.serial] = channel
        channel.connection.channels[channel.serial] = channel
        statistics.churn.channelsOpened += 1
        channel.announce("channel.created")
    }

    func unregister(_ channel: GatewayChannel) {
        invariant(channel.hasEnded, "a channel is registered until it has ended")
        guard channels.removeValue(forKey: channel.serial) != nil else { return }
        channel.connection.channels[channel.serial] = nil
        statistics.churn.channelsClosed += 1
        channel.announce("channel.closed")
    }
}
