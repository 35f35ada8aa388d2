import Gateway
import Logging
import MQTT
import MQTTStore
import Primitives

/// The session of a connected client, on its gateway.
///
/// A *clean* session exists only here. It enters the store only for a will or a shared subscription, and even then its
/// other subscriptions and their messages stay in memory. A *persistent* session is in the MQTT store, and gets only
/// its QoS 0 messages directly from gateways.
final class MQTTSession {
    /// The client's limits for incoming messages.
    struct ClientLimits {
        let receiveMaximum: UInt16
        let topicAliasMaximum: UInt16
        let maximumPacketSize: UInt32
        let isBridge: Bool
    }

    private static let removalsPerTimeSlice = 2_048

    let id: UInt64
    let clientID: Bytes
    let stamp: UInt64  // Orders the connections of one client ID: the highest takes over.
    let version: MQTTVersion
    let receiver: ClientLimits
    let connection: MQTTConnection
    let host: VirtualHostRouter
    private(set) var isPersistent: Bool
    /// Whether the store has confirmed that this connection has the session.
    private(set) var isOpenInStore = false
    private(set) var subscriptions: [Bytes: MQTTSubscription] = [:]
    /// The estimated memory of the filters, on each gateway of the cluster.
    private(set) var filterMemory = 0
    private(set) var filterLength = 0
    /// The will's topic, in a message without a payload.
    private let will: MQTTMessage?
    /// Whether the CONNECT packet had a session expiry interval.
    private let mayOutliveConnection: Bool
    /// The session expiry interval of the DISCONNECT packet.
    private var finalExpiry: UInt32?
    /// No delivery may be written, because a CONNACK or SUBACK packet has to come first.
    private(set) var isPaused = true
    // Created on first use, to keep idle clients small.
    private var inbound: Inbound?
    private var existingOutbox: Outbox?
    /// How often the current SUBSCRIBE packet has waited for the user's login backend.
    private var authorizationRounds: UInt8 = 0
    /// Whether the session may hold messages that were queued for another user, and that this user may not read.
    var hasForeignBacklog = false
    /// Whether the queue may hold messages from removed subscriptions, which the user may not be allowed to read.
    var checksBacklog = false
    /// Whether the client's messages have to wait for the will of an earlier connection.
    var awaitsEarlierWill = false

    init(_ request: Connect, _ connection: MQTTConnection, in host: VirtualHostRouter) {
        id = connection.gatewayConnection.id
        clientID = Bytes(request.clientID)
        stamp = host.router.nextStamp()
        self.connection = connection
        self.host = host
        version = request.version
        let options = host.gateway.configuration.mqtt
        receiver = ClientLimits(
            receiveMaximum: request.receiveMaximum == .max ? options.prefetch : request.receiveMaximum,
            topicAliasMaximum: min(request.topicAliasMaximum, options.topicAliasMaximum),
            maximumPacketSize: request.maximumPacketSize ?? .max, isBridge: request.isBridge)
        will = request.will?.message.withTopic {
            MQTTMessage(topic: $0, qos: .atMostOnce, payload: UnsafeRawBufferPointer(start: nil, count: 0))
        }
        isPersistent = request.sessionExpiry > 0
        mayOutliveConnection = request.sessionExpiry > 0
    }

    var outbox: Outbox {
        if let existingOutbox { return existingOutbox }
        let outbox = Outbox(self)
        if !connection.isClosed { existingOutbox = outbox }
        return outbox
    }

    var hasPublished: Bool { inbound != nil }
    /// Whether the store has been asked for the session.
    var isInStore: Bool { host.storedSessions[id] != nil }

    /// Whether other gateways send this session QoS 1 or 2 messages directly.
    var needsReliableMesh: Bool {
        !isPersistent && subscriptions.values.contains { $0.options.qos != .atMostOnce && !$0.isShared }
    }

    var snapshot: MQTTClientSnapshot {
        var snapshot = MQTTClientSnapshot()
        snapshot.clientID = String(decoding: clientID)
        snapshot.isPersistent = isPersistent
        snapshot.subscriptions = subscriptions.count
        existingOutbox?.describe(&snapshot)
        return snapshot
    }

    // MARK: Packets

    /// - Returns: false if the packet must be executed again, after an operation that it has started.
    func execute(_ packet: Packet) throws(MQTTError) -> Bool {
        switch packet.type {
        case .publish: return try publisher.publish(try Publish(packet, version))
        case .pubrel: return publisher.release(try Acknowledgement(packet, version).packetID)
        case .puback, .pubrec, .pubcomp: try outbox.handle(try Acknowledgement(packet, version))
        case .subscribe:
            var subscribe = try Subscribe(packet, version)
            if receiver.isBridge { subscribe.addBridgeOptions() }
            guard !waitsForAuthorization(on: subscribe) else { return false }
            SubscriptionChange(subscribe, self).subscribe()
        case .unsubscribe: SubscriptionChange(try Subscribe(packet, version), self).unsubscribe()
        case .pingreq:
            try packet.expectEmpty()
            connection.reply { $0.write([PacketType.pingresp.rawValue << 4, 0]) }
        case .disconnect: try disconnect(try Disconnect(packet, version))
        case .connect: throw .violation("the client has sent a second CONNECT packet")
        case .auth: throw .violation("the client has sent an AUTH packet without an authentication method")
        case .connack, .suback, .unsuback, .pingresp: throw .violation("only a server sends \(packet.type.name)")
        }
        return true
    }

    private var publisher: Inbound {
        if let inbound { return inbound }
        let new = Inbound(self)
        inbound = new
        return new
    }

    func disconnect(_ packet: Disconnect) throws(MQTTError) {
        guard mayOutliveConnection || packet.sessionExpiry ?? 0 == 0 else {
            throw .violation("a DISCONNECT packet cannot keep a session whose CONNECT packet had no expiry interval")
        }
        finalExpiry = packet.sessionExpiry.map { min($0, host.maxSessionExpiry) }
        connection.gatewayConnection.log("connection closed by its client")
        connection.close(publishesWill: packet.reason != .success)
    }

    // MARK: Deliveries

    func pauseDeliveries() { isPaused = true }

    func resumeDeliveries() {
        isPaused = false
        existingOutbox?.drain()
    }

    func flush() { existingOutbox?.drain() }

    // MARK: Subscriptions

    /// Adds, replaces or, if `subscription` is nil, removes a subscription on this gateway.
    func set(_ subscription: MQTTSubscription?, for filter: Bytes) {
        let change = (subscription == nil ? 0 : 1) - (subscriptions[filter] == nil ? 0 : 1)
        filterMemory += change * MQTTSession.memory(of: filter)
        filterLength += change * filter.count
        subscriptions[filter] = subscription
        if !Topic.isShared(filter) { host.set(subscription, for: filter, of: self) }
    }

    func isSubscribed(to message: MQTTMessage) -> Bool {
        let matches = message.withTopic { host.targets(of: $0, isKept: true) }.local
        if matches.contains(where: includesSession) { return true }
        // Shared subscriptions are not in the gateway's table.
        host.router.timeSlices.charge(subscriptions.count)
        return subscriptions.keys.contains {
            Topic.isShared($0)
                && Topic.pattern(of: $0).withUnsafeBytes { filter in message.withTopic { Topic.matches(filter, $0) } }
        }
    }

    /// - Parameter subscribers: ascending by connection.
    private func includesSession(_ subscribers: [LocalSubscription]) -> Bool {
        let position = subscribers.partitioningIndex { $0.session.id >= id }
        return position < subscribers.count && subscribers[position].session === self
    }

    /// Estimates a filter's memory, with one tree node for each level.
    static func memory(of filter: Bytes) -> Int {
        filter.count + 128 * (1 + filter.withUnsafeBytes { $0.count { $0 == UInt8(ascii: "/") } })
    }

    /// The name of the queue that RabbitMQ would give the client, to which permissions refer.
    func queueName(for qos: QoS) -> String {
        "mqtt-subscription-\(String(decoding: clientID))qos\(min(qos.rawValue, 1))"
    }

    func checkWill() throws(Refusal) {
        if let will { _ = try host.route(will, MessageTargets(), for: connection.gatewayConnection) }
    }

    /// A closing connection cannot wait for a login backend, so the backend's answer at CONNECT stands.
    private var mayPublishWill: Bool {
        do { try checkWill() } catch { return error.isUnavailable || connection.gatewayConnection.access.isUndecided }
        return true
    }

    /// Checks the permissions that RabbitMQ requires for a subscription, including those for its queue.
    func checkPermissions(for subscription: MQTTSubscription) throws(Refusal) {
        let key = Topic.pattern(of: subscription.filter).withUnsafeBytes(Topic.routingKey)
        let queue = queueName(for: subscription.options.qos)
        try connection.gatewayConnection.access.checkSubscribing(
            to: host.gateway.configuration.mqtt.exchange, key: String(decoding: key, as: UTF8.self), through: queue)
    }

    /// Continues after a failed check, so that the login backend gets the questions for all subscriptions at once.
    func checkPermissions(for subscriptions: some Sequence<MQTTSubscription>) throws(Refusal) {
        var first: Refusal?
        for subscription in subscriptions {
            do { try checkPermissions(for: subscription) } catch { first = first ?? error }
        }
        if let first { throw first }
    }

    /// Whether the user may have any subscription, so that none needs to be checked.
    var mayReadEverything: Bool {
        let wildcardSubscriptions = [QoS.atMostOnce, .atLeastOnce].map {
            MQTTSubscription(Bytes("#"), SubscriptionOptions(qos: $0))
        }
        return !connection.gatewayConnection.access.hasTopicPermissions(for: host.gateway.configuration.mqtt.exchange)
            && (try? checkPermissions(for: wildcardSubscriptions)) != nil
    }

    func checkAllPermissions() throws(Refusal) {
        try checkWill()
        guard !subscriptions.isEmpty, !mayReadEverything else { return }
        try checkPermissions(for: subscriptions.values.sorted { $0.filter.precedes($1.filter) })
    }

    /// Closes the connection if its will or a subscription is no longer allowed. MQTT cannot cancel them singly.
    /// The delayed will of a client that is already offline is not checked again.
    func checkPermissions() {
        connection.gatewayConnection.access.whenDecided({ [self] in try? checkAllPermissions() }) { [self] in
            guard !connection.isClosed else { return }
            do throws(Refusal) {
                try checkAllPermissions()
            } catch {
                // An unavailable login backend does not count as a revocation.
                if !error.isUnavailable { connection.fail(MQTTError(error)) }
            }
        }
    }

    /// Defers the next packets until the user's login backend has answered the undecided permission checks.
    ///
    /// - Returns: whether the current packet must be executed again afterwards.
    func waitsForAuthorization() -> Bool {
        guard connection.gatewayConnection.access.awaitDecisions({ [connection] in connection.finish() }) else {
            return false
        }
        connection.begin(limit: host.gateway.configuration.operationTimeout)
        return true
    }

    /// Waits for a limited number of rounds, because a packet can need more answers than a connection caches. Filters
    /// that are still undecided after that are refused.
    private func waitsForAuthorization(on subscribe: Subscribe) -> Bool {
        guard connection.gatewayConnection.principal.authorization != nil else { return false }
        try? checkPermissions(for: subscribe.subscriptions)
        let waits = authorizationRounds < 10 && waitsForAuthorization()
        authorizationRounds = waits ? authorizationRounds + 1 : 0
        return waits
    }

    // MARK: The store

    /// Asks the store for the session. Later commands of this connection may follow at once.
    ///
    /// - Parameter done: gets whether the session existed. It is not called if the connection closes instead.
    func openInStore(_ request: Connect, _ done: @escaping (_ isPresent: Bool) -> Void = { _ in }) {
        var request = request
        request.receiveMaximum = receiver.receiveMaximum
        host.storedSessions[id] = self
        // Record no owner while the backlog is another user's, so that the next connection checks it too.
        let owner = hasForeignBacklog ? "" : connection.gatewayConnection.user
        host.store.submit(.connect(connection: id, SessionRequest(request, user: owner, stamp: stamp))) {
            [self] outcome in
            guard !connection.isClosed else { return }
            guard case .connected(_, let isPresent) = outcome else { return refusedByStore(outcome) }
            isOpenInStore = true
            done(isPresent)
        }
    }

    /// Adopts the subscriptions of a resumed session. The handshake then checks their permissions.
    func resume(_ stored: [MQTTSubscription]) {
        guard !isOpenInStore else { return }
        isPersistent = true
        for subscription in stored { set(subscription, for: subscription.filter) }
    }

    func refusedByStore(_ outcome: MQTTStoreOutcome) {
        // The store has not registered the connection, so it needs no `disconnect` command.
        host.storedSessions[id] = nil
        switch outcome {
        case .superseded(let stamp):
            host.router.observe(stamp: stamp)
            closedByStore(.takenOver)
        case .quotaExceeded:
            connection.fail(MQTTError(.quotaExceeded, "the virtual host has no room for another MQTT session"))
        default: closedByStore(.deleted)
        }
    }

    func closedByStore(_ reason: CloseReason) {
        switch reason {
        case .takenOver:
            // A client that disconnects and reconnects at once must not get its will published.
            if let packet = connection.waitingDisconnect, (try? disconnect(packet)) != nil { return }
            connection.fail(MQTTError(.sessionTakenOver, "another connection uses the same client identifier"))
        case .deleted: connection.fail(MQTTError(.administrativeAction, "the session has been deleted"))
        case .nodeLost:
            connection.fail(MQTTError(.unspecifiedError, "the MQTT store lost contact with this node for too long"))
        case .blocked:
            connection.fail(
                MQTTError(.quotaExceeded, "a message that the client has not acknowledged blocks its session"))
        }
    }

    // MARK: Ending

    func end(publishesWill: Bool) {
        if isInStore {
            host.store.submit(
                .disconnect(
                    connection: id, expiry: finalExpiry, publishesWill: publishesWill && mayPublishWill,
                    sentThrough: existingOutbox?.sentThrough ?? 0))
        }
        removeSubscriptions()
        host.remove(self)
        existingOutbox.take()?.end()
        inbound = nil
    }

    /// Removes the subscriptions in batches, one per time slice. Messages for the remaining ones are dropped.
    private func removeSubscriptions() {
        let filters: [Bytes] = subscriptions.keys.prefix(MQTTSession.removalsPerTimeSlice).sorted { $0.precedes($1) }
        for filter in filters { set(nil, for: filter) }
        host.router.timeSlices.charge(TimeSliceScheduler.filterChangeCost * filters.count)
        guard !subscriptions.isEmpty else { return }
        host.router.timeSlices.wait { [self] in removeSubscriptions() }
    }
}
