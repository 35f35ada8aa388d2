package import AMQP
package import Messages
package import Primitives
import QuorumQueue

/// One job of a `Publisher`, with the state that only that job changes.
package class PublisherPart {
    /// The channel owns the publisher, so deferred callbacks must capture both.
    final unowned let channel: GatewayChannel
    final let connection: GatewayConnection
    final let gateway: GatewayLoop
    final var publisher: Publisher { channel.publisher }

    init(_ channel: GatewayChannel) {
        self.channel = channel
        (connection, gateway) = (channel.connection, channel.gateway)
    }
}

/// Takes a channel's messages through its parts, and passes each to its targets.
///
/// An adapter that reads a message in parts calls `begin`, `checkSize`, `describe` and `finish`, and then `whenReady`
/// if `mustWait` is true. Other adapters call `publish`. A message for one queue allocates nothing, and its head and
/// body are copied once, into the batch for the queue's leader.
package final class Publisher: PublisherPart {
    package enum Mode: Sendable {
        case unconfirmed
        /// Each message is confirmed by its publish number, starting at 1.
        case confirming
        /// Messages are held until `commit`, and answered after it.
        case transactional
    }

    package let message: CurrentPublish
    let router: PublishRouter
    package let confirms: PublishConfirms
    package let pacer: PublishPacer
    package let congestion: Congestion
    package let reservation: BodyReservation
    let transaction: PublishTransaction
    private(set) var publishedCount: UInt64 = 0

    override init(_ channel: GatewayChannel) {
        message = CurrentPublish(channel)
        router = PublishRouter(channel, message)
        (confirms, pacer, congestion) = (PublishConfirms(channel), PublishPacer(channel), Congestion(channel))
        (reservation, transaction) = (BodyReservation(channel), PublishTransaction(channel))
        super.init(channel)
    }

    func end() {
        invariant(channel.hasEnded, "deferred callbacks see that the channel has ended before its state is reset")
        message.reset()
        transaction.release()
        pacer.end()
        reservation.release()
        congestion.end()
        router.forgetRoutes()
    }

    package var mode: Mode { confirms.mode }
    /// Whether the adapter has to call `PublishPacer.whenReady` before the channel's next frame.
    package var mustWait: Bool { pacer.mustWait }
    /// Whether the next message has to wait for the end of an alarm, or for a stalled queue. An adapter without credit
    /// then calls `PublishPacer.whenResumed` before it publishes.
    package var mustSuspend: Bool { congestion.hasStalledQueue || connection.mustAwaitAlarm }

    // MARK: Publishing

    /// Publishes a complete message.
    ///
    /// - Parameter properties: the property flags and property list, encoded as in AMQP 0-9-1.
    /// - Parameter done: called when the message is sent or refused. The next message must not begin before that.
    package func publish(
        _ body: Bytes, to exchange: String, key: String, properties: Bytes, mandatory: Bool = false,
        format: MessageFormat = .amqp091, _ done: @escaping (Refusal?) -> Void
    ) {
        // Callers publish one message at a time, which already bounds their memory.
        pacer.resetBytesOverBudget()
        message.setComplete(true)
        defer { message.setComplete(false) }
        do throws(Refusal) {
            guard exchange.utf8.count <= 255, key.utf8.count <= 255 else {
                throw .invalid("exchange names and routing keys must not be longer than 255 bytes")
            }
            try Bytes(exchange).withUnsafeBytes { exchange throws(Refusal) in
                try Bytes(key).withUnsafeBytes { key throws(Refusal) in
                    try begin(exchange: exchange, routingKey: key, mandatory: mandatory, format: format)
                }
            }
            try checkSize(UInt64(body.count))
            try checkSize(ofProperties: properties.count)
            try properties.withUnsafeBytes { raw throws(Refusal) in
                try describe(try PropertyScan(checking: raw), raw, bodySize: body.count)
            }
            let isRouted = try body.withUnsafeBytes { bytes throws(Refusal) in try finish(bytes, age: nil) }
            if isRouted { pacer.whenDistributed { done(nil) } } else { finishAfterMetadataSync(body, done) }
        } catch {
            reservation.release()
            done(error)
        }
    }

    /// Finishes a publish that must wait. Its callback gets nil when the next message may follow, or a refusal.
    package typealias Continuation = (@escaping (Refusal?) -> Void) -> Void

    /// Publishes a message without copying it first.
    ///
    /// - Parameters:
    ///   - exchange: at most 255 bytes, like `key`.
    ///   - properties: the encoded AMQP 0-9-1 properties.
    ///   - age: when the message arrived; nil for now.
    /// - Returns: nil if the next message may follow immediately. Otherwise the adapter must call the continuation.
    package func publishInPlace(
        _ body: UnsafeRawBufferPointer, to exchange: String, key: String, properties: UnsafeRawBufferPointer,
        format: MessageFormat = .amqp091, age: RequestArrival? = nil
    ) throws(Refusal) -> Continuation? {
        var (exchange, key) = (exchange, key)
        try exchange.withUTF8 { exchange in
            key.withUTF8 { key in
                Result { () throws(Refusal) in
                    try begin(
                        exchange: UnsafeRawBufferPointer(exchange), routingKey: UnsafeRawBufferPointer(key),
                        mandatory: false, format: format)
                }
            }
        }.get()
        try checkSize(UInt64(body.count))
        try checkSize(ofProperties: properties.count)
        try describe(try PropertyScan(checking: properties), properties, bodySize: body.count)
        guard try finish(body, age: age) else {
            let copy = Bytes(copying: body)
            return { [self] done in finishAfterMetadataSync(copy, done) }
        }
        return mustWait ? { [pacer] done in pacer.whenReady { done(nil) } } : nil
    }

    /// Checks that properties fit the node's largest AMQP 0-9-1 frame, so that such consumers can receive them.
    private func checkSize(ofProperties size: Int) throws(Refusal) {
        // A content header also holds the class, the weight and the body's size.
        let maxSize = Int(gateway.configuration.frameMax) - 12
        guard size <= maxSize else {
            throw .invalid("message properties of \(size) bytes exceed what frame_max allows (\(maxSize))")
        }
    }

    /// Starts a message. The exchange name and the routing key must not exceed 255 bytes each.
    package func begin(
        exchange: UnsafeRawBufferPointer, routingKey: UnsafeRawBufferPointer, mandatory: Bool,
        format: MessageFormat = .amqp091
    ) throws(Refusal) {
        invariant(pacer.isReady, "the previous message has reached all its queues, and the channel does not wait")
        message.begin(exchange: exchange, routingKey: routingKey, mandatory: mandatory, format: format)
    }

    package func checkSize(_ size: UInt64) throws(Refusal) {
        let limit = gateway.configuration.maxMessageSize
        guard size <= UInt64(limit) else {
            throw .invalid("message size \(size) is larger than configured max size \(limit)")
        }
    }

    /// Validates and records the properties. Reading pauses if a large body has to wait for a memory reservation.
    ///
    /// - Parameter hasBody: false if the body is still to come. The adapter extends the `reservation` as it arrives.
    package func describe(
        _ scan: PropertyScan, _ properties: UnsafeRawBufferPointer, bodySize: Int, hasBody: Bool = true
    ) throws(Refusal) {
        try message.describe(scan, properties, bodySize: bodySize)
        if bodySize >= LargeBodies.minSize { reservation.reserve(hasBody ? bodySize : LargeBodies.minSize) }
    }

    package var bodySize: Int { message.state.bodySize }

    /// Routes the message with its complete body and passes it to its targets.
    ///
    /// - Parameter age: when the message arrived; nil for now.
    /// - Returns: false if routing has to wait for current metadata, the user's login backend or the end of an alarm.
    ///   The adapter then calls `finishAfterMetadataSync`.
    package func finish(_ body: UnsafeRawBufferPointer, age: RequestArrival?) throws(Refusal) -> Bool {
        message.finish(bodySize: body.count)
        publishedCount &+= 1
        return try route(body, age: age)
    }

    /// Routes the message again, once the login backend has answered and the metadata is as recent as the message.
    ///
    /// - Parameter done: called when the message is sent or refused, unless the channel has ended. The next message
    ///   must not begin before that.
    package func finishAfterMetadataSync(_ body: Bytes, _ done: @escaping (Refusal?) -> Void) {
        UnroutedPublish(channel: channel, body: body, done: done).finish()
    }

    @inline(__always)
    func route(_ body: UnsafeRawBufferPointer, age: RequestArrival?) throws(Refusal) -> Bool {
        invariant(message.isFinished, "a message is routed again only before the next one begins")
        if let alarm = gateway.alarms.reason { connection.blockForAlarm(alarm, size: message.head.count + body.count) }
        // A body that is being distributed keeps its memory reservation until the last queue has it.
        defer {
            if message.state.bodySize >= LargeBodies.minSize && pacer.distribution == nil { reservation.release() }
        }
        guard let targets = try router.targets(body, age: age) else { return false }
        try dispatch(targets, body)
        return true
    }

    /// Routing is final: stores the message in its targets, or holds it for later.
    @inline(__always)
    func dispatch(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) throws(Refusal) {
        invariant(
            channel.hasEnded || (mode == .transactional) == (channel.transaction != nil),
            "the publisher is in transaction mode exactly while the channel has a transaction")
        gateway.statistics.exchanges.count(copies: targets.count, at: message.state.counterIndex)
        if targets.isEmpty { countUnroutable() }
        message.fixRoute()
        if message.state.trace != nil || gateway.tracing.isFirehoseOn { channel.noteReceived(targets, body) }
        if mode == .transactional {
            try transaction.hold(message, targets, body)
        } else if targets.count > 1 {
            fanOut(targets, body)
        } else {
            store(targets, body)
        }
    }

    @inline(__always)
    func store(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) {
        invariant(mode != .transactional, "a transaction's messages are held until its commit")
        let tag = confirms.nextTag(for: message, targets: targets.count)
        if targets.isEmpty || message.state.delayedCopy?.isAlsoReturned == true { returnOrDrop(body) }
        for index in targets.indices {
            switch targets[index] {
            case .queue(let session):
                session.publish(self, body, tag: tag)
                if gateway.largeBodies.isFull { pacer.noteOverBudget(message.head.count + body.count, at: session) }
            case .requester(let address): reply(body, to: address, tag: tag)
            case .bridge: publishToBridge(body, tag: tag, isOnlyTarget: targets.count == 1)
            }
        }
        if message.state.trace != nil { channel.trackTrace(targets, tag: tag) }
    }

    /// Returns the unroutable current message to the client if it is mandatory, and otherwise drops it.
    func returnOrDrop(_ body: UnsafeRawBufferPointer) {
        if message.state.mandatory {
            channel.unattributedTraffic.returned &+= 1
            channel.adapter?.returned(message.head, body)
        } else {
            channel.unattributedTraffic.dropped &+= 1
        }
        if mode == .confirming { confirms.notifyAdapter() }
    }

    func reply(_ body: UnsafeRawBufferPointer, to address: ReplyAddress, tag: UInt64) {
        defer { if tag != 0 { confirms.confirm(tag...tag) } }
        gateway.replies.deliver(message.head.message(body: body), to: address)
        guard address.gateway != gateway.id, gateway.node.commandBudget(to: address.node) == nil else { return }
        connection.waitForPeerLink()
    }

    /// Stores a message that has several targets. Starts a `Distribution` instead if the copies would exceed the work
    /// budget or the event loop's memory budget.
    private func fanOut(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) {
        let size = message.head.count + body.count
        let bytes = size * targets.count
        let work = PublishWorkBudget.copy(of: size) * targets.count
        guard work <= PublishWorkBudget.limit,
            bytes < LargeBodies.minSize || gateway.largeBodies.hasCapacity(forCopies: bytes)
        else {
            var held = HeldPublishes()
            _ = held.append(message.state, message.head, body, to: targets)
            return pacer.begin(Distribution(held))
        }
        gateway.flushing.workBudget.charge(work)
        // `QueueSession.publish` accounts for large bodies immediately.
        if body.count < LargeBodies.minSize { gateway.largeBodies.unflushed += bytes }
        store(targets, body)
    }

    /// Passes the current message to the bridge, which counts as one of its targets.
    ///
    /// - Parameter isOnlyTarget: if true, a mandatory message is returned if it has no subscriber.
    func publishToBridge(_ body: UnsafeRawBufferPointer, tag: UInt64, isOnlyTarget: Bool) {
        let envelope = message.head.message(body: body)
        let returnable = message.state.mandatory && isOnlyTarget ? envelope : nil
        guard tag != 0 || returnable != nil else {
            return gateway.publishToBridge(envelope, in: connection.vhost, from: connection, done: nil)
        }
        let bodyStart = envelope.count - body.count
        let addressEnd = message.head.addressEnd
        gateway.publishToBridge(envelope, in: connection.vhost, from: connection) { [self, channel] outcome in
            guard !channel.hasEnded else { return }
            if outcome == .unroutable, let returnable {
                var returnedHead = EnvelopeHead()
                returnedHead.restore(returnable[0..<bodyStart], addressEnd: addressEnd)
                channel.unattributedTraffic.returned &+= 1
                returnable[bodyStart..<returnable.count].withUnsafeBytes { channel.adapter?.returned(returnedHead, $0) }
            }
            guard tag != 0 else { return }
            if case .refused(let reason) = outcome {
                confirms.refuse(tag...tag, reason)
            } else {
                confirms.confirm(tag...tag, isStored: outcome == .stored)
            }
        }
    }

    private func countUnroutable() {
        gateway.statistics.exchanges.countUnroutable(
            at: message.state.counterIndex,
            key: message.head.withParts { _, key, _ in String(decoding: key, as: UTF8.self) })
    }
}
