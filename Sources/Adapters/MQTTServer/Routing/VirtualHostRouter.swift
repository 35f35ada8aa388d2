import Gateway
import MQTT
import MQTTStore
import Messages
import Primitives
import QuorumQueue
import Topology

/// The MQTT clients that one gateway has in one virtual host, and the routes of messages to all of its subscribers.
final class VirtualHostRouter {
    unowned let router: MQTTRouter
    unowned let gateway: GatewayLoop
    let name: String
    private let nameBytes: Bytes
    var interests = InterestTable()
    private(set) lazy var store = MQTTStoreClient(self, gateway)
    private(set) lazy var wills = WillForwarder(self)
    /// By client identifier.
    private(set) var sessions: [Bytes: MQTTSession] = [:]
    /// The sessions for which a `connect` command was submitted to the MQTT store, by connection.
    var storedSessions: [UInt64: MQTTSession] = [:]
    /// The traffic that has not been added to the gateway's metrics yet.
    private var traffic = MessageTraffic()
    private var isDirty = false

    init(_ name: Bytes, _ router: MQTTRouter) {
        self.router = router
        gateway = router.gateway
        self.name = String(decoding: name)
        nameBytes = name
    }

    var isUnused: Bool { sessions.isEmpty && interests.isEmpty && !store.isInUse }
    var sessionsInOrder: [MQTTSession] { sessions.values.sorted { $0.id < $1.id } }

    /// The longest session expiry interval, in seconds. Until the store can end abandoned sessions, which it never can
    /// after a downgrade, the former default applies. The store's upgrade lifts it again.
    var maxSessionExpiry: UInt32 {
        let options = gateway.configuration.mqtt
        let hasFormerDefault = !options.isMaxSessionExpirySet && !gateway.node.topology.isEnabled(.mqttStore3)
        return hasFormerDefault ? 86_400 : options.maxSessionExpiry
    }

    func markDirty() {
        guard !isDirty else { return }
        isDirty = true
        router.scheduleFlush(self)
    }

    func count(_ change: (inout MessageTraffic) -> Void) {
        change(&traffic)
        markDirty()
    }

    func flush() {
        isDirty = false
        store.flush()
        guard traffic != MessageTraffic() else { return }
        gateway.count(traffic, of: .mqtt, in: name)
        traffic = MessageTraffic()
    }

    // MARK: Client identifiers

    /// Makes a session the only one of its client identifier here, and tells the other gateways.
    func claim(_ session: MQTTSession) {
        router.mesh.activate()
        sessions[session.clientID]?.closedByStore(.takenOver)
        sessions[session.clientID] = session
        router.mesh.broadcast(.claim(vhost: nameBytes, clientID: session.clientID, stamp: session.stamp))
    }

    func handleRemoteClaim(_ clientID: Bytes, stamp: UInt64, by gatewayID: GatewayID) {
        router.observe(stamp: stamp)
        guard let localSession = sessions[clientID], (localSession.stamp, gateway.id) < (stamp, gatewayID),
            !router.planted(.claimIgnored)
        else { return }
        localSession.closedByStore(.takenOver)
    }

    func remove(_ session: MQTTSession) {
        if sessions[session.clientID] === session { sessions[session.clientID] = nil }
        storedSessions[session.id] = nil
        router.mesh.processes.forget(session)
    }

    /// Closes the connections that have lost their sessions.
    ///
    /// - Parameter survivingConnections: the connections that the store still has; nil if the store itself is gone.
    func closeStoredSessions(except survivingConnections: Set<UInt64>?, _ reason: CloseReason) {
        for (connection, session) in storedSessions.sorted(by: { $0.key < $1.key }) {
            guard survivingConnections.map({ session.isOpenInStore && !$0.contains(connection) }) ?? true else {
                continue
            }
            session.closedByStore(reason)
        }
    }

    /// Ends the sessions that must not continue after a gap in their QoS 1 and 2 messages.
    ///
    /// - Parameter connections: nil for all.
    func closeReliableSubscribers(among connections: Set<UInt64>?) {
        // Close the newest first, because they are cheapest to remove from the ends of the subscriber lists.
        for session in sessionsInOrder.reversed()
        where connections?.contains(session.id) != false && session.needsReliableMesh {
            closeAfterGap(session)
        }
    }

    private func closeAfterGap(_ session: MQTTSession) {
        guard !router.planted(.meshGapHidden) else { return }
        session.connection.fail(
            MQTTError(.unspecifiedError, "the client may have missed messages from a node that was unreachable"))
    }

    // MARK: Subscriptions

    /// Adds, replaces or, if `subscription` is nil, removes a subscription that is not shared.
    func set(_ subscription: MQTTSubscription?, for filter: Bytes, of session: MQTTSession) {
        let before = interests.fullInterestCount
        let interest = interests.set(subscription, for: filter, of: session)
        router.mesh.countSubscriptions(interests.fullInterestCount - before)
        if let interest { router.mesh.broadcast(.interest(vhost: nameBytes, filter: filter, interest)) }
    }

    func repeatInterest(in filter: Bytes) {
        router.mesh.broadcast(.interest(vhost: nameBytes, filter: filter, interests.localInterest(in: filter)))
    }

    /// Makes all gateways treat their copies of the store's filters as outdated, until they have this version.
    func announceStoreFilters(version: UInt64) {
        guard let group = store.group, store.freshness.announce(.init(store: group, number: version)) else { return }
        router.mesh.broadcast(.storeFilters(vhost: nameBytes, store: group, version: version))
    }

    /// Enumerates the records that make up this gateway's state for another gateway.
    func forEachStateRecord(_ body: (MeshRecord) -> Void) {
        for (filter, interest) in interests.localInterests {
            body(.interest(vhost: nameBytes, filter: filter, interest))
        }
        for session in sessionsInOrder {
            body(.claim(vhost: nameBytes, clientID: session.clientID, stamp: session.stamp))
        }
        if let required = store.freshness.required {
            body(.storeFilters(vhost: nameBytes, store: required.store, version: required.number))
        }
    }

    // MARK: Publishing

    /// Whether publishers have to wait before their next message.
    var isCongested: Bool { store.isCongested || router.mesh.isCongested || router.isolation.isFull }

    func targets(of topic: UnsafeRawBufferPointer, isKept: Bool) -> MessageTargets {
        var targets = interests.targets(of: topic, isKept: isKept)
        // If the filters may be stale, let the store match the message. That costs a log entry, but loses no message.
        if isKept && !targets.needsStore && store.mayHaveOtherFilters { targets.needsStore = true }
        router.timeSlices.charge(4)
        return targets
    }

    func targets(of message: MQTTMessage) -> MessageTargets {
        var targets = message.withTopic { self.targets(of: $0, isKept: message.isKeptForSessions) }
        if message.retain && (store.isInUse || !message.payload.isEmpty) { targets.needsStore = true }
        return targets
    }

    /// Finds the queues that a message reaches through the exchange.
    ///
    /// - Throws: if the connection's user may not publish to the topic.
    func route(
        _ message: MQTTMessage, _ targets: MessageTargets, for connection: GatewayConnection?
    ) throws(Refusal) -> PooledPublisher.Route {
        let route = try router.queues.route(
            to: gateway.configuration.mqtt.exchange, in: name, key: Bytes(message.withTopic(Topic.routingKey)),
            for: connection, hasSubscribers: targets.hasSubscribers
        ) { MQTTConversion.properties(of: message) }
        router.timeSlices.charge(max(16, 4 * route.work))
        return route
    }

    /// Gives a message to all of its targets, including the store.
    ///
    /// - Parameter confirmation: nil if nobody waits. It is sealed here.
    func publish(
        _ message: MQTTMessage, to targets: MessageTargets, _ route: PooledPublisher.Route?, from session: MQTTSession?,
        _ confirmation: Confirmation?
    ) {
        if targets.needsStore {
            let command = MQTTStoreCommand.publish(
                connection: session?.id ?? MQTTStoreCommand.noConnection, packetID: 0, message)
            if let confirmation, !router.planted(.pubackBeforeStore) {
                confirmation.expect()
                store.submit(command) { confirmation.answer(PublishOutcome($0)) }
            } else {
                store.submit(command)
            }
        }
        forward(message, to: targets, route, from: session, origin: nil, confirmation)
        confirmation?.seal(hasClients: targets.hasClients)
    }

    /// Gives a message to its targets other than the store.
    func forward(
        _ message: MQTTMessage, to targets: MessageTargets, _ route: PooledPublisher.Route?, from session: MQTTSession?,
        origin: MessageOrigin?, _ confirmation: Confirmation?
    ) {
        if confirmation != nil { router.hasRouted = true }
        if !targets.peers.isEmpty {
            let record = MeshRecord.message(vhost: nameBytes, origin, message)
            for peer in targets.peers {
                router.mesh.send(record, to: peer, isReliable: message.qos != .atMostOnce)
                router.timeSlices.charge(bytes: message.bytes.count)
            }
            if let confirmation {
                confirmation.expect()
                router.mesh.afterBarrier { confirmation.answer(.unroutable) }
            }
        }
        if let route, router.queues.needsEnvelope(route) {
            confirmation?.expect()
            router.timeSlices.charge((8 + message.bytes.count / 256) * (1 + route.queueCount))
            router.queues.publish(
                message.payload, properties: MQTTConversion.properties(of: message), on: route,
                id: origin.map { PublishingID(publisher: $0.publisher, number: $0.number) },
                from: session?.connection.gatewayConnection, isAnswered: session != nil && message.qos != .atMostOnce
            ) { confirmation?.answer($0) }
        }
        deliver(message, to: targets.local, from: session, origin: origin)
    }

    /// Handles a message from another gateway.
    ///
    /// - Parameter mayBeLate: the sender may have stopped waiting for this gateway.
    func receive(_ message: MQTTMessage, origin: MessageOrigin?, mayBeLate: Bool) {
        let targets = message.withTopic { self.targets(of: $0, isKept: message.isKeptForSessions) }
        let isLateWill = mayBeLate && store.group.map { origin?.isWill(of: $0) == true } == true
        deliver(message, to: targets.local, from: nil, origin: origin, isLateWill: isLateWill)
    }

    /// Sends one copy to each client, with the highest QoS and all identifiers of its matching subscriptions.
    ///
    /// - Parameter isLateWill: the will's client may have reconnected and published since, so its subscribers are
    ///   disconnected instead.
    private func deliver(
        _ message: MQTTMessage, to filters: [[LocalSubscription]], from publisher: MQTTSession?, origin: MessageOrigin?,
        isLateWill: Bool = false
    ) {
        guard !filters.isEmpty, origin.map({ router.forwarded.admit($0) }) ?? true else { return }
        let matches = filters.count == 1 ? filters[0] : filters.joined().sorted { $0.session.id < $1.session.id }
        var header = PublishHeader(qos: .atMostOnce)
        var grantedQoS: QoS?
        for index in matches.indices {
            let match = matches[index]
            if !match.options.noLocal || match.session.clientID != publisher?.clientID {
                grantedQoS = max(grantedQoS ?? .atMostOnce, match.options.qos)
                if match.options.retainAsPublished { header.retain = message.retain }
                header.add(subscriptionID: match.identifier)
            }
            guard index + 1 == matches.count || matches[index + 1].session !== match.session,
                let qos = grantedQoS.take()
            else { continue }
            header.qos = min(qos, message.qos)
            if !(match.session.isPersistent && qos != .atMostOnce && message.isKeptForSessions) {
                if isLateWill { closeAfterGap(match.session) } else { match.session.outbox.offer(message, header) }
            }
            header = PublishHeader(qos: .atMostOnce)
        }
    }

    /// Handles a delivery from the store. `message` is nil if the delivery only needs its PUBREL.
    func deliver(_ delivery: MQTTStoreDelivery, _ message: MQTTMessage?) {
        guard delivery.connection == MQTTStoreCommand.noConnection else {
            return storedSessions[delivery.connection]?.outbox.handle(delivery, message) ?? ()
        }
        if let message { wills.handle(delivery, message) }
    }
}
