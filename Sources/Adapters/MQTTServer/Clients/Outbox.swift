import Gateway
import Logging
import MQTT
import MQTTStore
import Primitives
import Topology

/// Sends one client its messages, as far as its socket and its Receive Maximum allow, and tracks their
/// acknowledgements.
///
/// *Live* messages come from gateways, and are lost with the connection. *Stored* messages come from the MQTT store,
/// which sends only a bounded window of them.
final class Outbox: VolatileBacklog {
    private struct Delivery {
        /// Nil for a stored message that only needs its PUBREL.
        var message: MQTTMessage?
        var header: PublishHeader
        /// The delivery number in the store; 0 for a live message.
        var number: UInt64 = 0
        /// The message's age on arrival, in milliseconds.
        var age: UInt64 = 0
        var arrival: Instant
        /// Charges a large message once for all clients that wait for it.
        var shared: SharedBody?

        var size: Int { 128 + (message?.bytes.count ?? 0) }
        /// The memory charged to this client alone, including unused queue capacity.
        var charge: Int { 128 + (shared == nil ? size : 128) }
    }

    private struct InFlightDelivery {
        enum Stage { case awaitingPuback, awaitingPubrec, awaitingStore, awaitingPubcomp }

        let number: UInt64
        var stage: Stage
    }

    /// The most bytes of waiting messages.
    private static let byteLimit = 64 << 20
    /// The size from which a waiting message is charged only once.
    private static let minSharedSize = 1 << 10

    private let session: MQTTSession
    private let host: VirtualHostRouter
    private let output: ConnectionOutput
    private var waiting = Ring<Delivery>()
    /// The live messages that must not overtake the retained messages of a new subscription.
    private var heldBehindRetained = Ring<Delivery>()
    private var bytes = 0
    /// The bytes of the waiting live messages.
    private(set) var volatileBytes = 0
    private var inFlight: [UInt16: InFlightDelivery] = [:]
    private var lastPacketID: UInt16 = 0
    private var aliases: [Bytes: UInt16] = [:]
    /// The last stored message that has arrived, and the last that has been sent.
    private var receivedThrough: UInt64 = 0
    private(set) var sentThrough: UInt64 = 0
    /// The delivery number of the last retained message that the store has queued for a new subscription.
    private var retainedThrough: UInt64 = 0
    private var unfetchedRetained = UnfetchedRetained()
    private var isFetching = false
    private var awaitsTimeSlice = false
    private var awaitsLoginBackend = false
    /// The value of `output.sentBytes` when the socket last had room.
    private var hadCapacityAt: UInt64?
    private var dropped: UInt64 = 0

    init(_ session: MQTTSession) {
        self.session = session
        host = session.host
        output = session.connection.output
    }

    func describe(_ snapshot: inout MQTTClientSnapshot) {
        snapshot.unacknowledged = inFlight.count
        snapshot.waiting = waiting.count + heldBehindRetained.count + unfetchedRetained.count
        snapshot.dropped = dropped
    }

    func end() {
        while let delivery = waiting.popFirst() ?? heldBehindRetained.popFirst() { accountMemory(delivery, -1) }
        waiting = Ring()
        heldBehindRetained = Ring()
        unfetchedRetained = UnfetchedRetained()
        output.backlog = nil
    }

    // MARK: Arriving messages

    private var holdsLiveMessages: Bool {
        session.isPaused || !unfetchedRetained.isEmpty || receivedThrough < retainedThrough
    }

    func offer(_ message: MQTTMessage, _ header: PublishHeader) {
        let delivery = Delivery(message: message, header: header, arrival: host.gateway.now)
        if waiting.isEmpty && heldBehindRetained.isEmpty && !holdsLiveMessages && canSend(delivery) {
            return send(delivery)
        }
        guard !session.connection.isClosed else { return }
        let options = host.gateway.configuration.mqtt
        let count = waiting.count + heldBehindRetained.count
        let isFull = count >= options.maxQueuedMessages || (count > 0 && bytes + delivery.size > Outbox.byteLimit)
        if isFull && header.qos != .atMostOnce && !options.dropsOverflow {
            return session.connection.fail(
                MQTTError(.quotaExceeded, "\(count) messages wait for the client, which does not keep up with them"))
        }
        guard !isFull, header.qos != .atMostOnce || count < options.mailboxSoftLimit || output.hasCapacityOrWaits()
        else {
            dropped += 1
            return host.count { $0.overflowed += 1 }
        }
        enqueue(delivery, isHeld: holdsLiveMessages || !heldBehindRetained.isEmpty)
    }

    /// Queues a stored message. The leader resends unfinished deliveries after each attachment, so duplicates occur.
    func handle(_ storeDelivery: MQTTStoreDelivery, _ message: MQTTMessage?) {
        guard storeDelivery.number > receivedThrough else { return }
        receivedThrough = storeDelivery.number
        var header = PublishHeader(qos: storeDelivery.item.qos)
        header.retain = storeDelivery.item.retain
        header.isDuplicate = storeDelivery.isDuplicate && storeDelivery.item.qos != .atMostOnce
        if storeDelivery.item.subscriptionID != QueuedMessage.severalIDs {
            header.add(subscriptionID: storeDelivery.item.subscriptionID)
        } else if let message {
            for id in subscriptionIDs(matching: message) { header.add(subscriptionID: id) }
        }
        enqueue(
            Delivery(
                message: message, header: header, number: storeDelivery.number, age: storeDelivery.age,
                arrival: host.gateway.now)
        )
        drain()
    }

    /// The store has no further messages up to this number.
    func skip(through number: UInt64) {
        receivedThrough = max(receivedThrough, number)
        drain()
    }

    private func subscriptionIDs(matching message: MQTTMessage) -> [UInt32] {
        session.subscriptions.values.filter { subscription in
            subscription.identifier != 0 && !subscription.isShared
                && subscription.filter.withUnsafeBytes { filter in message.withTopic { Topic.matches(filter, $0) } }
        }.map(\.identifier).sorted()
    }

    private func enqueue(_ delivery: Delivery, isHeld: Bool = false) {
        guard !session.connection.isClosed else { return }
        var delivery = delivery
        if let message = delivery.message, message.bytes.count >= Outbox.minSharedSize {
            let shared = host.gateway.clientBudget.share(message.bytes)
            delivery.shared = shared
            delivery.message = try? MQTTMessage(decoding: shared.bytes)
        }
        if bytes == 0 { output.backlog = self }
        accountMemory(delivery, 1)
        // Report the growth, because the memory budget finds a backlog only through its connection's charge.
        if delivery.shared != nil { output.adjustMemoryCharge(delivery.size) }
        if isHeld { heldBehindRetained.append(delivery) } else { waiting.append(delivery) }
    }

    /// - Parameter sign: 1 for a message that begins to wait, and -1 for one that no longer does.
    private func accountMemory(_ delivery: Delivery, _ sign: Int) {
        bytes += sign * delivery.size
        output.waitingForCredit += sign * delivery.charge
        guard delivery.number == 0 else { return }
        volatileBytes += sign * delivery.size
        host.gateway.clientBudget.volatileBytes += sign * delivery.charge
        delivery.shared?.volatileUses += sign
    }

    /// Drops the live messages, because the node needs their memory. Stored ones are bounded by the store's window.
    func shed() {
        let mayDrop = host.gateway.configuration.mqtt.dropsOverflow
        var isLossless = true
        func dropLive(from queue: inout Ring<Delivery>) {
            var kept = Ring<Delivery>()
            while let delivery = queue.popFirst() {
                guard delivery.number == 0 else {
                    kept.append(delivery)
                    continue
                }
                accountMemory(delivery, -1)
                dropped += 1
                if delivery.header.qos != .atMostOnce && !mayDrop { isLossless = false }
            }
            queue = kept
        }
        let before = dropped
        dropLive(from: &waiting)
        dropLive(from: &heldBehindRetained)
        guard !isLossless else { return host.count { $0.overflowed += dropped - before } }
        session.connection.fail(
            MQTTError(.quotaExceeded, "the client does not keep up with its messages, and the node needs their memory"))
    }

    // MARK: Retained messages

    func expectRetained(through number: UInt64) { retainedThrough = number }

    func hasCapacity(forRetained count: Int) -> Bool {
        unfetchedRetained.isEmpty
            || unfetchedRetained.count + count <= 2 * host.gateway.configuration.mqtt.maxRetainedMessages
    }

    /// Sends a clean session the retained messages of its new subscriptions.
    ///
    /// - Parameter page: the messages of the first matches.
    func replay(_ matches: [RetainedMatch], _ page: MessagePage, for subscriptions: [MQTTSubscription]) {
        let isFirst = unfetchedRetained.isEmpty && waiting.isEmpty
        unfetchedRetained.append(matches, for: subscriptions)
        if isFirst { handle(page) }
    }

    private func handle(_ page: MessagePage) {
        for fetched in page.messages {
            guard let wanted = unfetchedRetained.popFirst(), let fetched else { continue }
            var header = PublishHeader(qos: min(wanted.qos, fetched.content.qos))
            header.retain = true
            header.add(subscriptionID: wanted.subscriptionID)
            enqueue(Delivery(message: fetched.content, header: header, age: fetched.age, arrival: host.gateway.now))
        }
    }

    private func fetchRetained() {
        isFetching = true
        host.store.ask(.messages(unfetchedRetained.messages(atMost: 2_048))) { [self] answer in
            if case .messages(let page) = answer { handle(page) } else { unfetchedRetained = UnfetchedRetained() }
            // A store on this event loop answers at once, so yield between pages or the sockets would not be polled.
            isFetching = !unfetchedRetained.isEmpty
            if isFetching {
                host.router.timeSlices.wait { [self] in
                    isFetching = false
                    drain()
                }
            }
            drain()
        }
    }

    // MARK: Sending

    func drain() {
        guard bytes > 0 || !unfetchedRetained.isEmpty, !session.isPaused, !session.connection.isClosed else { return }
        if !holdsLiveMessages {
            while let delivery = heldBehindRetained.popFirst() { waiting.append(delivery) }
        }
        while let first = waiting.first, canSend(first) {
            guard let isAllowed = session.checksBacklog ? mayRead(first) : true else { return }
            waiting.popFirst()
            accountMemory(first, -1)
            if isAllowed { send(first) } else { discard(first) }
        }
        guard waiting.isEmpty else { return }
        if !unfetchedRetained.isEmpty && !isFetching { fetchRetained() }
        if bytes == 0 && heldBehindRetained.capacity + waiting.capacity > 16 {
            waiting = Ring()
            heldBehindRetained = Ring()
        }
    }

    /// Checks a message that may have been queued under a subscription that was revoked, or was another user's.
    ///
    /// - Returns: nil if the login backend has not decided. `drain` is then called again, or the connection closes.
    private func mayRead(_ delivery: Delivery) -> Bool? {
        guard !awaitsLoginBackend else { return nil }
        guard let message = delivery.message, !session.isSubscribed(to: message) else { return true }
        do {
            try session.checkPermissions(for: MQTTSubscription(message.topic, SubscriptionOptions(qos: .atLeastOnce)))
            return true
        } catch {
            awaitsLoginBackend = session.connection.gatewayConnection.access.awaitDecisions { [self] in
                awaitsLoginBackend = false
                drain()
            }
            guard !awaitsLoginBackend else { return nil }
            guard error.isUnavailable else { return false }
            session.connection.fail(MQTTError(error))
            return nil
        }
    }

    private func discard(_ delivery: Delivery) {
        if dropped == 0 {
            session.connection.gatewayConnection.log(
                "discarding messages that the session's user may not read", level: .warning)
        }
        dropped += 1
        if delivery.header.qos == .exactlyOnce && delivery.header.isDuplicate {
            // Send PUBREL, or the client would mistake a later message with this packet identifier for a duplicate.
            var release = delivery
            release.message = nil
            return send(release)
        }
        sentThrough = max(sentThrough, delivery.number)
        acknowledgeToStore(delivery.number)
    }

    /// If this returns false, `drain` is called once sending is possible again.
    private func canSend(_ delivery: Delivery) -> Bool {
        guard delivery.header.qos == .atMostOnce || inFlight.count < session.receiver.receiveMaximum else {
            return false
        }
        guard !host.router.timeSlices.isSpent else {
            guard !awaitsTimeSlice else { return false }
            awaitsTimeSlice = true
            host.router.timeSlices.wait { [self] in
                awaitsTimeSlice = false
                drain()
            }
            return false
        }
        // The socket can become full only when it is handed more bytes.
        guard hadCapacityAt != output.sentBytes else { return true }
        guard output.hasCapacityOrWaits() else { return false }
        hadCapacityAt = output.sentBytes
        return true
    }

    private func send(_ delivery: Delivery) {
        guard !session.connection.isClosed else { return }
        var header = delivery.header
        sentThrough = max(sentThrough, delivery.number)
        if header.qos != .atMostOnce { header.packetID = packetID(for: delivery.number) }
        guard let message = delivery.message else {
            inFlight[header.packetID] = InFlightDelivery(number: delivery.number, stage: .awaitingPubcomp)
            return sendPubrel(header.packetID)
        }
        host.router.timeSlices.charge(bytes: message.bytes.count)
        if let expiry = message.expiry {
            let age = delivery.age + (host.gateway.now - delivery.arrival).nanoseconds / 1_000_000
            // A delivery that has begun no longer expires (MQTT-3.3.2-5).
            guard age <= UInt64(expiry) * 1_000 || header.isDuplicate else {
                return acknowledgeToStore(delivery.number)
            }
            header.expiry = expiry - min(expiry, UInt32(clamping: age / 1_000))
        }
        // A message that is too large for the client counts as delivered (MQTT-3.1.2-25).
        guard fits(message, header) else { return acknowledgeToStore(delivery.number) }
        if session.receiver.topicAliasMaximum > 0 { useAlias(&header, for: message) }
        let isLarge = message.bytes.count >= OutgoingBody.minSize
        output.bytes.writePublish(message, header, session.version, withPayload: !isLarge)
        if isLarge { output.write(message.bytes, message.payloadRange) }
        output.didWrite()
        host.count { $0.countDelivery(header, isStored: delivery.number != 0) }
        guard header.qos != .atMostOnce else { return acknowledgeToStore(delivery.number) }
        inFlight[header.packetID] = InFlightDelivery(
            number: delivery.number, stage: header.qos == .atLeastOnce ? .awaitingPuback : .awaitingPubrec)
    }

    private func fits(_ message: MQTTMessage, _ header: PublishHeader) -> Bool {
        header.packetSize(for: message, session.version).map { $0 <= session.receiver.maximumPacketSize } ?? false
    }

    /// Assigns the connection's topic aliases to the first topics that it receives.
    private func useAlias(_ header: inout PublishHeader, for message: MQTTMessage) {
        let topic = message.topic
        let existingAlias = aliases[message.topic]
        guard existingAlias != nil || aliases.count < session.receiver.topicAliasMaximum else { return }
        var aliased = header
        aliased.topicAlias = existingAlias ?? UInt16(aliases.count + 1)
        aliased.omitsTopic = existingAlias != nil
        guard fits(message, aliased) else { return }
        if existingAlias == nil { aliases[topic.compacted()] = aliased.topicAlias }
        header = aliased
    }

    private func packetID(for number: UInt64) -> UInt16 {
        if session.isPersistent && !host.router.planted(.deliveriesRenumbered) {
            return DeliveryQueue.packetID(for: number)
        }
        repeat { lastPacketID = lastPacketID % .max + 1 } while inFlight[lastPacketID] != nil
        return lastPacketID
    }

    private func sendPubrel(_ packetID: UInt16) {
        session.connection.reply { $0.writeAcknowledgement(.pubrel, packetID, .success, session.version) }
    }

    private func acknowledgeToStore(_ number: UInt64) {
        if number != 0 { host.store.submit(.acknowledge(connection: session.id, number: number)) }
    }

    // MARK: Acknowledgements

    func handle(_ packet: Acknowledgement) throws(MQTTError) {
        let id = packet.packetID
        guard let inFlightDelivery = inFlight[id] else {
            // No PUBREL for a persistent session: it may resend the message, which the client must see as a duplicate.
            if packet.type == .pubrec && !packet.reason.isError && !session.isPersistent { sendPubrel(id) }
            return
        }
        switch (packet.type, inFlightDelivery.stage) {
        case (.pubrec, .awaitingPubrec) where !packet.reason.isError: handlePubrec(id, inFlightDelivery.number)
        case (.puback, .awaitingPuback), (.pubrec, .awaitingPubrec), (.pubcomp, .awaitingPubcomp):
            inFlight[id] = nil
            if inFlight.isEmpty && inFlight.capacity > 256 { inFlight = [:] }
            host.count { $0[inFlightDelivery.number == 0 ? .classic : .quorum].acknowledged += 1 }
            acknowledgeToStore(inFlightDelivery.number)
            drain()
        case (.pubrec, .awaitingStore): break
        case (.pubrec, .awaitingPubcomp): sendPubrel(id)
        default: throw .violation("the client has sent \(packet.type.name) for a message that does not expect it")
        }
    }

    /// Records PUBREC in the store before sending PUBREL, after which the client would treat a resend as a new message.
    private func handlePubrec(_ id: UInt16, _ number: UInt64) {
        let isStored = session.isPersistent && !host.router.planted(.pubrelBeforeStore)
        inFlight[id]?.stage = isStored ? .awaitingStore : .awaitingPubcomp
        guard isStored else { return sendPubrel(id) }
        host.store.submit(.received(connection: session.id, number: number)) { [self] outcome in
            guard outcome == .done else { return session.closedByStore(.takenOver) }
            inFlight[id]?.stage = .awaitingPubcomp
            sendPubrel(id)
        }
    }
}

extension MessageTraffic {
    /// Stored messages count as those of quorum queues, and live ones as those of classic queues.
    fileprivate mutating func countDelivery(_ header: PublishHeader, isStored: Bool) {
        if header.qos == .atMostOnce {
            self[isStored ? .quorum : .classic].toAutoAckConsumers += 1
        } else {
            self[isStored ? .quorum : .classic].toConsumers += 1
        }
        if header.isDuplicate { self[.quorum].redelivered += 1 }
    }
}
