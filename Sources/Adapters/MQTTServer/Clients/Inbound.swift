import Gateway
import Logging
import MQTT
import MQTTStore
import Primitives

/// Handles the messages that one client publishes, and acknowledges them in the order of their arrival.
final class Inbound {
    private struct PendingAck {
        let type: PacketType
        let packetID: UInt16
        /// Nil until the outcome is known.
        var reason: ReasonCode?
        /// Whether this answers a retransmitted PUBLISH packet, which gets the outcome of the original.
        var isRetransmission = false
    }

    /// How long an MQTT 3 client stays connected after a message that could not be acknowledged.
    private static let resendDelay = Interval.seconds(10)

    private let session: MQTTSession
    private let connection: MQTTConnection
    private let host: VirtualHostRouter
    private let receiveMaximum: Int
    private let retainsMessages: Bool
    private var aliases: [UInt16: Bytes] = [:]
    /// The route of the previous message, which also shows that the client may publish to its topic.
    private var lastRoute: (topic: Bytes, route: PooledPublisher.Route)?
    private var pendingAcks = Ring<PendingAck>()
    /// How many answers have left `pendingAcks`.
    private var completedAckCount = 0
    /// The QoS 2 messages of this connection without PUBREL.
    private var unreleasedPacketIDs: Set<UInt16> = []
    /// The result of the metadata check that the current message has waited for.
    private var isMetadataCurrent: Bool?
    private var hasLoggedRefusal = false
    /// Set once a message of an MQTT 3 client is refused. The client will resend it, so later ones must not overtake.
    private var awaitsResend = false
    /// A full subscriber holds back only the messages that could reach it: those with the topic of a refused message
    /// (by its checksum), or with the same queues.
    private var refusedTopics: Set<UInt32> = []
    private var refusedQueues: Set<[GroupID]> = []
    private var hasRetransmissions = false
    private var isClosingSoon = false

    init(_ session: MQTTSession) {
        self.session = session
        connection = session.connection
        host = session.host
        let options = host.gateway.configuration.mqtt
        receiveMaximum = Int(options.receiveMaximum)
        retainsMessages = options.retainsMessages
    }

    // MARK: PUBLISH

    /// - Returns: false if the packet must be executed again, after an operation that it has started.
    func publish(_ packet: Publish) throws(MQTTError) -> Bool {
        guard !connection.waitsForAlarm(), !waitsForWill(), hasCapacityOrWaits() else { return false }
        if packet.qos == .exactlyOnce && unreleasedPacketIDs.contains(packet.packetID) {
            let serial = expect(.pubrec, packet.packetID)
            pendingAcks[serial - completedAckCount].isRetransmission = true
            hasRetransmissions = true
            complete(serial, .success)
            return true
        }
        // Some clients ignore the Receive Maximum. At QoS 1, `hasCapacityOrWaits` slows them down instead.
        guard session.version != .v5 || packet.qos != .exactlyOnce || unreleasedPacketIDs.count < receiveMaximum else {
            throw MQTTError(
                .receiveMaximumExceeded, "the client has more than \(receiveMaximum) unacknowledged messages")
        }
        if awaitsResend && packet.qos != .atMostOnce { return refuse(packet, .unspecifiedError, "it follows another") }
        let message = try message(of: packet)
        guard !message.withTopic(Topic.isReserved) else {
            return refuse(packet, .notAuthorized, "the topic is reserved")
        }
        let targets = host.targets(of: message)
        let route: PooledPublisher.Route
        do {
            route = try self.route(message, targets)
        } catch {
            guard !session.waitsForAuthorization() else { return false }
            guard !host.gateway.configuration.mqtt.disconnectsUnauthorized else { throw MQTTError(error) }
            return refuse(packet, error.isUnavailable ? .unspecifiedError : .notAuthorized, error.text)
        }
        if !refusedTopics.isEmpty && packet.qos != .atMostOnce,
            refusedTopics.contains(CRC32C.checksum(message.topic)) || refusedQueues.contains(route.queues)
        {
            holdBack(message.topic, queues: [])
            return refuse(packet, .quotaExceeded, "it follows another")
        }
        if hitsAlarm(route, targets), connection.waitsForAlarm() { return false }
        let isUnroutable = targets.isEmpty && route.queueCount == 0
        // A message may go to the store although no subscriber is known. It must still not miss a newly bound queue.
        let lacksReceiver = !targets.hasSubscribers && route.queueCount == 0
        if packet.qos != .atMostOnce && (lacksReceiver || mayHaveStaleRoutes) {
            // A lease can lapse under load, and a refusal would disconnect an MQTT 3 client.
            if isMetadataCurrent == false && !lacksReceiver && mayRegainLease { isMetadataCurrent = nil }
            guard isMetadataCurrent != nil || isMetadataCurrentOrWaits() else { return false }
            guard isMetadataCurrent != false else { return refuse(packet, .unspecifiedError, Refusal.noMetadata.text) }
        }
        if isUnroutable { host.count { $0.dropped += 1 } }
        isMetadataCurrent = nil
        recordPublish(packet, route, targets)
        send(message, packet.packetID, targets, route)
        waitIfCongested(targets, route)
        return true
    }

    private func message(of packet: Publish) throws(MQTTError) -> MQTTMessage {
        func message(on topic: UnsafeRawBufferPointer) -> MQTTMessage {
            MQTTMessage(
                topic: topic, qos: packet.qos, retain: packet.retain && retainsMessages, properties: packet.properties,
                payload: packet.payload)
        }
        guard let alias = packet.properties[.topicAlias].map({ UInt16($0.integer) }) else {
            return message(on: packet.topic)
        }
        let limit = host.gateway.configuration.mqtt.topicAliasMaximum
        guard alias != 0 && alias <= limit else {
            throw MQTTError(.invalidTopicAlias, "the topic alias \(alias) is not between 1 and \(limit)")
        }
        if !packet.topic.isEmpty { aliases[alias] = Bytes(copying: packet.topic) }
        guard let topic = aliases[alias] else { throw .violation("the topic alias \(alias) has not been set") }
        return topic.withUnsafeBytes(message(on:))
    }

    private func route(_ message: MQTTMessage, _ targets: MessageTargets) throws(Refusal) -> PooledPublisher.Route {
        if let lastRoute, host.router.queues.isCurrent(lastRoute.route), lastRoute.topic == message.topic {
            return lastRoute.route
        }
        let route = try host.route(message, targets, for: connection.gatewayConnection)
        lastRoute = (message.topic.compacted(), route)
        return route
    }

    private func hitsAlarm(_ route: PooledPublisher.Route, _ targets: MessageTargets) -> Bool {
        connection.gatewayConnection.hitsAlarm(
            at: route.queues + [targets.needsStore ? host.store.group : nil].compactMap(\.self))
    }

    private func recordPublish(_ packet: Publish, _ route: PooledPublisher.Route, _ targets: MessageTargets) {
        connection.gatewayConnection.notePublish(bodySize: packet.payload.count)
        host.router.queues.count(route, hasSubscribers: targets.hasSubscribers)
        host.count {
            $0.received += 1
            if packet.qos != .atMostOnce { $0.receivedToConfirm += 1 }
        }
    }

    private func send(
        _ message: MQTTMessage, _ packetID: UInt16, _ targets: MessageTargets, _ route: PooledPublisher.Route
    ) {
        guard message.qos != .atMostOnce else { return host.publish(message, to: targets, route, from: session, nil) }
        let serial = reserveAck(to: message.qos, packetID)
        // The topic of `lastRoute` is a copy, which does not keep the payload in memory.
        let (topic, queues) = (lastRoute?.topic ?? message.topic, targets.needsStore ? [] : route.queues)
        let finish = { [self] (outcome: PublishOutcome) in
            if case .refused(.queueFull) = outcome { holdBack(topic, queues: queues) }
            complete(serial, outcome)
        }
        guard message.qos == .exactlyOnce && session.isPersistent else {
            return host.publish(message, to: targets, route, from: session, Confirmation(finish))
        }
        // The store detects retransmissions, and assigns the identity by which the other targets deduplicate.
        let command = MQTTStoreCommand.publish(
            connection: session.id, packetID: packetID, checksum: message.checksum, targets.needsStore ? message : nil)
        host.store.submit(command, holding: message.bytes.count) { [self] outcome in
            guard case .recorded(let number, let identity) = outcome, let store = host.store.group else {
                return finish(PublishOutcome(outcome))
            }
            let confirmation = Confirmation { [self] outcome in
                guard !outcome.isAck && session.version == .v5 else { return finish(outcome) }
                // A refusal frees the packet identifier without a PUBREL packet.
                host.store.submit(.release(connection: session.id, packetID: packetID)) { [self] _ in
                    complete(serial, outcome)
                }
            }
            let origin = MessageOrigin(store: store, session: number, number: identity)
            host.forward(message, to: host.targets(of: message), route, from: session, origin: origin, confirmation)
            confirmation.seal(hasClients: true)
        }
    }

    /// Notes that an MQTT 3 client will resend a message for which a subscriber had no room.
    ///
    /// - Parameter queues: the message's queues, if one of them has refused it.
    private func holdBack(_ topic: Bytes, queues: [GroupID]) {
        guard session.version != .v5, !host.router.planted(.refusedPublishPassed) else { return }
        refusedTopics.insert(CRC32C.checksum(topic))
        if !queues.isEmpty { refusedQueues.insert(queues) }
        if refusedTopics.count > receiveMaximum { awaitsResend = true }
    }

    /// Answers a message that is not published. In MQTT 3, a denied message gets a normal acknowledgement.
    private func refuse(_ packet: Publish, _ reason: ReasonCode, _ text: String) -> Bool {
        // A metadata check holds only for the packet that waited for it.
        isMetadataCurrent = nil
        logRefusal(text)
        guard packet.qos != .atMostOnce else { return true }
        complete(reserveAck(to: packet.qos, packet.packetID), reason)
        return true
    }

    private func logRefusal(_ reason: String) {
        guard !hasLoggedRefusal else { return }
        hasLoggedRefusal = true
        let client = String(decoding: session.clientID)
        connection.gatewayConnection.log(
            "message refused: \(reason) (client '\(client)'; further refusals are not logged)", level: .warning)
    }

    // MARK: Waiting

    private func waitsForWill() -> Bool {
        guard session.awaitsEarlierWill else { return false }
        connection.wait(in: host.router.timeSlices) { [session] in !session.awaitsEarlierWill }
        return true
    }

    /// Slows the client down. Some clients ignore the Receive Maximum, and retransmissions do not count towards it.
    private func hasCapacityOrWaits() -> Bool {
        guard pendingAcks.count >= 2 * receiveMaximum else { return true }
        connection.wait(in: host.router.timeSlices) { [self] in pendingAcks.count <= receiveMaximum }
        return false
    }

    private var mayRegainLease: Bool { !host.gateway.lease.isHeld && !host.gateway.lease.isInMinority }

    private var mayHaveStaleRoutes: Bool {
        !host.gateway.lease.isHeld || host.store.group == nil && host.router.mayLackStores
    }

    /// Confirms the metadata first. Stale metadata may lack a binding or the store, and wrongly show no subscriber.
    private func isMetadataCurrentOrWaits() -> Bool {
        guard !host.gateway.isMetadataCurrent(for: connection.inputAge) else { return true }
        connection.begin(limit: nil)
        connection.gatewayConnection.holdReading()
        host.gateway.confirmMetadata { [self] isCurrent in
            isMetadataCurrent = isCurrent
            connection.finish()
            connection.gatewayConnection.releaseReading()
        }
        return false
    }

    private func waitIfCongested(_ targets: MessageTargets, _ route: PooledPublisher.Route) {
        let router = host.router
        let store = host.store
        let usesStore = targets.needsStore || !unreleasedPacketIDs.isEmpty
        let usesMesh = !targets.peers.isEmpty
        func isCongested() -> Bool {
            (usesStore && store.isCongested) || (usesMesh && router.mesh.isCongested) || router.queues.isBlocked(route)
        }
        guard !connection.isClosed, router.timeSlices.isSpent || isCongested() else { return }
        connection.wait(in: router.timeSlices) { !isCongested() }
    }

    // MARK: PUBREL

    /// - Returns: false if the packet must be executed again later.
    func release(_ packetID: UInt16) -> Bool {
        guard hasCapacityOrWaits() else { return false }
        unreleasedPacketIDs.remove(packetID)
        let serial = expect(.pubcomp, packetID)
        guard session.isPersistent else {
            complete(serial, .success)
            return true
        }
        // Record the release before PUBCOMP, after which the client may reuse the packet identifier.
        host.store.submit(.release(connection: session.id, packetID: packetID)) { [self] outcome in
            if outcome == .done { complete(serial, .success) } else { session.closedByStore(.takenOver) }
        }
        return true
    }

    // MARK: Answers

    private func reserveAck(to qos: QoS, _ packetID: UInt16) -> Int {
        if qos == .exactlyOnce { unreleasedPacketIDs.insert(packetID) }
        return expect(qos == .atLeastOnce ? .puback : .pubrec, packetID)
    }

    private func expect(_ type: PacketType, _ packetID: UInt16) -> Int {
        pendingAcks.append(PendingAck(type: type, packetID: packetID))
        return completedAckCount + pendingAcks.count - 1
    }

    private func complete(_ serial: Int, _ outcome: PublishOutcome) {
        if outcome.isAck { host.count { $0.confirmed += 1 } }
        switch outcome {
        case .stored: complete(serial, .success)
        case .unroutable:
            let hasReason = pendingAcks[serial - completedAckCount].type == .puback
            complete(serial, hasReason ? .noMatchingSubscribers : .success)
        case .refused(.queueFull):
            logRefusal(
                "a subscriber's session or queue is full, or there are too many retained messages; see 'warren mqtt "
                    + "sessions --by-backlog' and 'warren mqtt status'")
            complete(serial, .quotaExceeded)
        case .refused:
            logRefusal("a subscriber's queue or the MQTT store could not take it")
            complete(serial, .unspecifiedError)
        }
    }

    private func complete(_ serial: Int, _ reason: ReasonCode) {
        pendingAcks[serial - completedAckCount].reason = reason
        if needsResend(reason) && reason != .quotaExceeded { awaitsResend = true }
        while let first = pendingAcks.first, let reason = first.reason {
            pendingAcks.popFirst()
            completedAckCount += 1
            if first.type == .pubrec && reason.isError { forget(first.packetID, reason) }
            guard !needsResend(reason) else {
                closeForResending(MQTTError(reason, "a message could not be stored"))
                continue
            }
            connection.reply { $0.writeAcknowledgement(first.type, first.packetID, reason, session.version) }
        }
        if pendingAcks.isEmpty { hasRetransmissions = false }
    }

    /// MQTT 3 has no negative acknowledgement. Without an acknowledgement, the client keeps the message.
    private func needsResend(_ reason: ReasonCode) -> Bool {
        reason.isError && session.version != .v5 && reason != .notAuthorized
    }

    /// Forgets a QoS 2 message that has been refused, and refuses its retransmissions too.
    private func forget(_ packetID: UInt16, _ reason: ReasonCode) {
        unreleasedPacketIDs.remove(packetID)
        for index in 0..<(hasRetransmissions ? pendingAcks.count : 0)
        where pendingAcks[index].isRetransmission && pendingAcks[index].packetID == packetID {
            pendingAcks[index].reason = reason
        }
    }

    /// Most clients resend only when they reconnect. A full subscriber gets some time to make room first.
    private func closeForResending(_ error: MQTTError) {
        guard error.code == .quotaExceeded else { return connection.fail(error) }
        guard !isClosingSoon else { return }
        isClosingSoon = true
        host.gateway.node.schedule(after: Inbound.resendDelay) { [weak connection] in connection?.fail(error) }
    }
}
