package import AMQP
package import Gateway
import Logging
import MQTT
package import MQTTStore
package import Messages
import NodeTypes
package import Primitives
package import Topology

/// The state that the MQTT clients of one event loop share: their virtual hosts' routers, and the mesh of gateways. It
/// is also the bridge through which messages of other protocols reach MQTT subscribers.
package final class MQTTRouter: TopicBridge {
    /// How long a node keeps its clients without a majority. The MQTT stores publish their wills after the same time.
    private static let minorityTimeout = Interval.seconds(3)
    private static let tickInterval = Interval.milliseconds(50)
    /// How long the gateways of other nodes may take to find a process that has just started.
    private static let discoveryTime = Interval.seconds(10)

    unowned let gateway: GatewayLoop
    private(set) lazy var mesh = Mesh(self, gateway)
    let timeSlices: TimeSliceScheduler
    let queues: PooledPublisher
    let isolation: IsolationGate
    var forwarded = ForwardedMessages()
    /// Whether a node was unreachable at the last tick. It may still reach the stores and add subscriptions, which it
    /// cannot announce to this gateway.
    private(set) var hasUnreachableNode = false
    /// Whether this gateway may have acknowledged a message to a publisher.
    var hasRouted = false
    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    package var planted = BugSwitch()
    private var hosts: [Bytes: VirtualHostRouter] = [:]
    private var lastHost: VirtualHostRouter?
    private var hostsByStore: [GroupID: VirtualHostRouter] = [:]
    private var dirtyHosts: [VirtualHostRouter] = []
    /// The connections of other protocols whose reading is suspended until the MQTT backlog has drained.
    private var heldConnections: Set<UInt64> = []
    private var lastStamp: UInt64 = 0
    private var lastEpoch: UInt64 = 0
    private var lastTick = Instant.zero
    /// Nil while this node reaches a majority.
    private var minoritySince: Instant?
    private var hasFollowedStores = false
    /// The wall clock at the last tick. It is the only clock that is read afresh for each message.
    private var lastTickWallTime: WallTime
    /// When this gateway was last paused or in a minority.
    private var lastIsolation: RequestArrival?
    /// Until this time, other gateways may still be reconnecting after a pause or a short time in a minority.
    private var reconnectingUntil = Instant.zero
    /// Nil once the gateways of other nodes have had time to announce their subscriptions.
    private var discoveryEnd: Instant?

    package init(_ gateway: GatewayLoop) {
        self.gateway = gateway
        timeSlices = TimeSliceScheduler(gateway)
        lastTickWallTime = gateway.node.wallTime
        queues = PooledPublisher(gateway)
        isolation = IsolationGate(gateway)
        discoveryEnd = gateway.node.instant + MQTTRouter.discoveryTime
    }

    /// Returns a new, increasing number for an epoch or a query.
    func nextEpoch() -> UInt64 {
        lastEpoch += 1
        return lastEpoch
    }

    /// A new connection's logical timestamp, which decides takeovers. It exceeds all seen here, despite clock skew.
    func nextStamp() -> UInt64 {
        lastStamp = max(lastStamp + 1, min(gateway.node.wallTime.milliseconds, 1 << 48) << 10)
        return lastStamp
    }

    func observe(stamp: UInt64) { lastStamp = max(lastStamp, min(stamp, 1 << 60)) }

    /// Whether this node reaches enough others to be sure that a client identifier is not in use elsewhere.
    var hasMajority: Bool { gateway.node.topology.hasMajority(of: gateway.lease.voters, where: gateway.node.reaches) }

    /// The nodes that may have clients. Those that `warren recover` has removed from the quorum have none.
    var voters: [NodeID] { gateway.node.topology.voters(among: gateway.node.members) }

    /// Whether the last tick is so long ago that other gateways may have skipped this one.
    var wasProcessPaused: Bool {
        let now = gateway.node.wallTime.milliseconds
        let before = lastTickWallTime.milliseconds
        return max(now, before) - min(now, before) > FilterFreshness.pauseLimit
    }

    /// Whether this node has just been paused, or has been in a minority for so short a time that it keeps its clients.
    var isBrieflyIsolated: Bool {
        wasProcessPaused || gateway.now < reconnectingUntil || !hasMajority && !isMinorityTimeoutOver
    }

    private var isMinorityTimeoutOver: Bool {
        minoritySince.map { gateway.now >= $0 + MQTTRouter.minorityTimeout } ?? false
    }

    /// Whether this node's metadata may lack a newly created MQTT store.
    var mayLackStores: Bool { wasProcessPaused || lastIsolation.map { !gateway.isMetadataCurrent(for: $0) } ?? false }

    // MARK: Virtual hosts

    var hostsInOrder: [VirtualHostRouter] { hosts.sorted { $0.key.precedes($1.key) }.map(\.value) }

    func host(_ name: Bytes) -> VirtualHostRouter {
        if let existing = hosts[name] { return existing }
        let host = VirtualHostRouter(name.compacted(), self)
        hosts[name.compacted()] = host
        gateway.invalidateRoutes()
        followStore(of: host)
        return host
    }

    private func existingHost(_ name: String) -> VirtualHostRouter? {
        if !hasFollowedStores { followAllStores() }
        guard !hosts.isEmpty else { return nil }
        if lastHost?.name.hasSameBytes(as: name) != true { lastHost = hosts[Bytes(name)] }
        return lastHost
    }

    func scheduleFlush(_ host: VirtualHostRouter) {
        dirtyHosts.append(host)
        gateway.requestFlush()
    }

    private func followStore(of host: VirtualHostRouter) {
        let group = gateway.node.topology.mqttStore(vhost: host.name)?.group
        if let previousGroup = host.store.group { hostsByStore[previousGroup] = nil }
        if let group { hostsByStore[group] = host }
        host.store.follow(group)
    }

    /// Every gateway follows every store, because its publishers of any protocol may have subscribers there.
    private func followAllStores() {
        hasFollowedStores = true
        let topology = gateway.node.topology
        for record in topology.virtualHosts where topology.mqttStore(vhost: record.name) != nil {
            _ = host(Bytes(record.name))
        }
        for host in hostsInOrder { followStore(of: host) }
    }

    package func topologyChanged(_ changes: [TopologyChange]) {
        var users: Set<Bytes> = []
        var isReplaced = false
        for change in changes {
            switch change {
            case .queueCreated(let record) where record.isMQTTStore, .queueDeleted(let record) where record.isMQTTStore:
                followStore(of: host(Bytes(record.vhost)))
            case .permissionsSet(let permissions): users.insert(Bytes(permissions.user))
            case .topicPermissionsSet(let permissions): users.insert(Bytes(permissions.user))
            case .permissionsCleared(let user, _): users.insert(Bytes(user))
            case .replaced: isReplaced = true
            default: break
            }
        }
        if isReplaced { followAllStores() }
        guard isReplaced || !users.isEmpty else { return }
        for session in hostsInOrder.flatMap(\.sessionsInOrder)
        where isReplaced || users.contains(Bytes(session.connection.gatewayConnection.user)) {
            session.checkPermissions()
        }
    }

    // MARK: Messages of other protocols

    /// Whether any node may have MQTT clients, even if this one has not heard of them.
    private var expectsClients: Bool { mesh.isActive || gateway.configuration.mqtt.hasListener }

    /// Also true for a new process until its first message, which subscribers that it does not know yet may miss.
    package func isActive(in vhost: String) -> Bool {
        existingHost(vhost) != nil || expectsClients || discoveryEnd != nil && !hasRouted
    }

    package func subscribers(
        for key: UnsafeRawBufferPointer, headers: (String) -> FieldValue?, in vhost: String
    ) -> BridgeSubscribers {
        hasRouted = true
        let isIsolated = expectsClients && (isolation.isClosed || mayLackStores)
        guard let host = existingHost(vhost) ?? (isIsolated ? host(Bytes(vhost)) : nil),
            let topic = MQTTConversion.topic(forRoutingKey: key, headers: headers)
        else { return .absent }
        let targets = topic.withUnsafeBytes { host.targets(of: $0, isKept: true) }
        return targets.hasSubscribers ? .present : targets.isEmpty && !isIsolated ? .absent : .unknown
    }

    package func publish(
        _ view: MessageView, in vhost: String, from connection: GatewayConnection?, offer: BridgeOffer?,
        done: ((PublishOutcome) -> Void)?
    ) {
        guard let host = existingHost(vhost), let message = MQTTConversion.message(from: view) else {
            return done?(.unroutable) ?? ()
        }
        // Refuse the broker's own messages during congestion, because they have no connection to slow down.
        guard connection != nil || !host.isCongested || view.deaths > 0 || offer != nil else {
            return done?(.refused(.queueFull)) ?? ()
        }
        let confirmation = done.map(Confirmation.init)
        let targets = host.targets(of: message)
        if let confirmation {
            let mayMissStore = host.store.group == nil && !targets.needsStore && (isolation.isClosed || mayLackStores)
            if mayMissStore || message.qos != .atMostOnce && isolation.isClosed {
                confirmation.expect()
                // A message that has missed a new store is refused, because sending it late would reorder it.
                isolation.wait(size: view.properties.count + view.body.count) { [unowned gateway] in
                    let hasMissedStore = mayMissStore && gateway.node.topology.mqttStore(vhost: vhost) != nil
                    confirmation.answer(hasMissedStore ? .refused(.unavailable) : .unroutable)
                }
            }
        }
        if let offer { return host.publish(message, to: targets, offer, confirmation) }
        host.publish(message, to: targets, nil, from: nil, confirmation)
        guard let connection, timeSlices.isSpent || host.isCongested, heldConnections.insert(connection.id).inserted
        else {
            return
        }
        connection.holdReading()
        timeSlices.wait(until: { !host.isCongested || !connection.isOpen }) { [self] in
            heldConnections.remove(connection.id)
            connection.releaseReading()
        }
    }

    // MARK: Operators

    /// Reads the store of a virtual host. `done` is not called while the store has no leader.
    ///
    /// - Returns: false if the store has too many unanswered requests.
    package func ask(_ query: MQTTStoreQuery, in vhost: String, _ done: @escaping (MQTTStoreAnswer) -> Void) -> Bool {
        guard let store = existingHost(vhost)?.store else {
            done(.noStore)
            return true
        }
        guard !store.isCongested else { return false }
        store.ask(query, done)
        return true
    }

    /// Applies commands to the store of a virtual host, which is created if necessary.
    ///
    /// - Returns: false if the store has too many unanswered commands.
    package func submit(
        _ commands: [MQTTStoreCommand], in vhost: String, _ done: @escaping ([MQTTStoreOutcome]) -> Void
    )
        -> Bool
    {
        let store = host(Bytes(vhost)).store
        guard !store.isCongested else { return false }
        var outcomes: [MQTTStoreOutcome] = []
        for command in commands {
            store.submit(command) {
                outcomes.append($0)
                if outcomes.count == commands.count { done(outcomes) }
            }
        }
        if commands.isEmpty { done([]) }
        return true
    }

    /// The bytes queued here for persistent sessions. They are bounded by the stores' windows, not by `ClientBudget`.
    package var storedBytes: Int {
        hosts.values.lazy.flatMap(\.storedSessions.values).filter(\.isPersistent)
            .reduce(0) { $0 + $1.connection.output.waitingForCredit }
    }

    package var clientTotals: ClientTotals {
        var totals = ClientTotals()
        for session in hosts.values.lazy.flatMap(\.sessions.values) {
            if !session.subscriptions.isEmpty { totals.consumers += 1 }
            if session.hasPublished { totals.publishers += 1 }
        }
        return totals
    }

    // MARK: The event loop

    package func handle(_ event: GatewayEvent) {
        switch event {
        case .tick(let now): if now - lastTick >= MQTTRouter.tickInterval { tick(now: now) }
        case .leaderChanged(let group, let node, let term):
            hostsByStore[group]?.store.leaderChanged(to: node, term: term)
        case .liveness(.up(let node, _)), .liveness(.suspected(let node, _)), .peerLinkReset(let node):
            mesh.peerLinkChanged(node)
            for host in hostsInOrder { host.store.peerLinkChanged(node) }
        case .gatewayMessage(let payload, let sender, _):
            do { try receive(payload, from: sender) } catch { logUndecodable(from: sender) }
        default: break
        }
    }

    private func receive(_ payload: Bytes, from sender: NodeID) throws(DecodingFailure) {
        let (group, start) = try payload.decode { reader throws(DecodingFailure) in
            let isFromStore = try reader.read(UInt8.self) == GatewayPayload.fromMachine.rawValue
            return (isFromStore ? GroupID(try reader.readVarint()) : nil, reader.offset)
        }
        let frame = payload[start..<payload.count]
        if let group {
            try hostsByStore[group]?.store.receive(frame, from: sender)
        } else {
            try mesh.receive(frame, from: sender)
        }
    }

    func logUndecodable(from sender: NodeID) {
        gateway.logger.error("cannot decode an MQTT message from another node", metadata: ["node": "\(sender)"])
    }

    private func tick(now: Instant) {
        // After a pause, give the peers time to respond before this node concludes that it is in a minority.
        if now - lastTick > .seconds(1) { minoritySince = nil }
        let isIsolated = wasProcessPaused || (!hosts.isEmpty && !hasMajority)
        if wasProcessPaused || (isIsolated && !isMinorityTimeoutOver) { reconnectingUntil = now + MeshLease.duration }
        if isIsolated { mesh.processes.noteIsolation() }
        isolation.tick(
            wasProcessPaused: wasProcessPaused,
            hasClients: mesh.isActive || !hostsByStore.isEmpty || gateway.planted(.topicWaitsAfterPause))
        if let end = discoveryEnd, now >= end { discoveryEnd = nil }
        lastTick = now
        lastTickWallTime = gateway.node.wallTime
        if isIsolated || expectsClients && (!hasMajority || isolation.isClosed) {
            lastIsolation = gateway.currentArrival
        }
        // An empty waiter makes the gate check the metadata, which clears `mayLackStores`.
        if expectsClients && mayLackStores && isolation.isIdle { isolation.wait(size: 0) {} }
        if !hasFollowedStores { followAllStores() }
        mesh.tick()
        guard !hosts.isEmpty else { return }
        queues.tick(now: now)
        let hadUnreachableNode = hasUnreachableNode
        hasUnreachableNode = voters.contains { node in
            mesh.peers.contains { $0.gatewayID.node == node && !$0.isReachable }
                || !gateway.node.reaches(node)
        }
        minoritySince = hasMajority ? nil : minoritySince ?? now
        for host in hostsInOrder {
            if isIsolated || (hadUnreachableNode && !hasUnreachableNode) { host.store.invalidateFilters() }
            host.store.tick()
            for session in isMinorityTimeoutOver ? host.sessionsInOrder : [] {
                session.connection.fail(
                    MQTTError(.useAnotherServer, "this node cannot reach a majority of the cluster"))
            }
            guard host.isUnused && gateway.node.topology.virtualHost(host.name) == nil else { continue }
            hosts[Bytes(host.name)] = nil
            lastHost = nil
        }
    }

    package func flush() {
        guard !hosts.isEmpty || mesh.isActive else { return }
        timeSlices.renew()
        mesh.flush()
        while !dirtyHosts.isEmpty { dirtyHosts.removeFirst().flush() }
    }
}
