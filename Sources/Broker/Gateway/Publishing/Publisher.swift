package import AMQP
package import Messages
package import Primitives
import QuorumQueue

/// The state of a channel's current publish, from the method frame to the last byte of the body.
struct PublishState {
    var mandatory = false
    var bodySize = 0
    var options = PublishOptions()
    var hasHeaders = false
    var trace: String?
    /// `MetadataFreshness.routeGeneration` when it was routed.
    var routeGeneration: UInt64 = 0
    /// The exchange's index in `ExchangeCountTable`, set by routing.
    var counterIndex = 0
    /// Whether the whole message was passed to `Publisher.publish`, as by a commit or the HTTP API.
    var isComplete = false
    /// Set by routing if the message must wait and then be routed again.
    var wait: RoutingWait?
    /// Set by routing if the delay queue is a target. Such routes are never cached.
    var delayedCopy: DelayedCopy?
    /// Set by routing if the loop has no lease, until the message is numbered or held.
    var unleasedRoute: UnleasedRoute?
}

/// The condition, other than current metadata or a login backend's answer, that a message needs before it is routed.
enum RoutingWait {
    case endOfAlarm
    case majority
    case delayQueue
}

/// Validates, annotates, routes and confirms a channel's messages, and applies back-pressure.
///
/// An adapter that reads a message in parts calls `begin`, `checkSize`, `describe` and `finish`, and then `whenReady`
/// if `mustWait` is true. Other adapters call `publish`. A message for one queue allocates nothing, and its head and
/// body are copied once, into the batch for the queue's leader.
package final class Publisher {
    package enum Mode: Sendable {
        case unconfirmed
        /// Each message is confirmed by its publish number, starting at 1.
        case confirming
        /// Messages are held until `commit`, and answered after it.
        case transactional
    }

    private enum Step { case begin, describe, finish }

    /// The channel owns the publisher, so deferred callbacks must capture both.
    unowned let channel: GatewayChannel
    let connection: GatewayConnection
    let gateway: GatewayLoop
    package var mode = Mode.unconfirmed
    /// Whether a message is refused if a node-local target queue is deleted before confirming it.
    /// Protocols in which a refusal closes the connection turn this off. Otherwise any subscriber that leaves a topic
    /// could disconnect the topic's publishers.
    package var refusesForDeletedTransientQueues = true
    var publish = PublishState()
    private var lastStep = Step.finish
    var linkRound: LinkRound?
    /// The exchange and the routing key that a link's next message is stored with.
    var linkOrigin: (exchange: Bytes, key: Bytes)?
    var head = EnvelopeHead()
    var reservation = BodyReservation()
    var routes = RouteCache()
    var ledger = ConfirmLedger()
    var held = HeldPublishes()
    var flowControl = PublisherFlowControl()
    var publishedCount: UInt64 = 0
    /// The publish that is sampled for confirm latency, and its start time. The tag is 0 if there is none.
    private var timedTag: UInt64 = 0
    private var timedSince = Instant.zero
    /// Whether the adapter has been told that confirms are pending.
    private var isAdapterNotified = false
    package internal(set) var congestion = Congestion()

    init(_ channel: GatewayChannel) {
        self.channel = channel
        connection = channel.connection
        gateway = channel.gateway
    }

    func end() {
        invariant(channel.hasEnded, "deferred callbacks see that the channel has ended before its state is reset")
        publish = PublishState()
        head = EnvelopeHead()
        releaseHeld()
        endPacing()
        releaseMemory()
        endCongestion()
        routes.removeAll()
    }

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
        flowControl.resetBytesOverBudget()
        publish.isComplete = true
        defer { publish.isComplete = false }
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
            if isRouted { whenDistributed { done(nil) } } else { finishAfterMetadataSync(body, done) }
        } catch {
            releaseMemory()
            done(error)
        }
    }

    /// Starts a message. The exchange name and the routing key must not exceed 255 bytes each.
    package func begin(
        exchange: UnsafeRawBufferPointer, routingKey: UnsafeRawBufferPointer, mandatory: Bool,
        format: MessageFormat = .amqp091
    ) throws(Refusal) {
        invariant(flowControl.distribution == nil, "the previous message has reached all its queues")
        invariant(flowControl.continuation == nil, "no message begins while the channel waits in whenReady")
        invariant(exchange.count <= 255 && routingKey.count <= 255, "the adapter has checked the names' lengths")
        lastStep = .begin
        publish.mandatory = mandatory
        publish.wait = nil
        // The test saves every other message a call to release.
        if publish.delayedCopy != nil { publish.delayedCopy = nil }
        head.begin(exchange: exchange, routingKey: routingKey, format: format)
    }

    package func checkSize(_ size: UInt64) throws(Refusal) {
        let limit = gateway.configuration.maxMessageSize
        guard size <= UInt64(limit) else {
            throw .invalid("message size \(size) is larger than configured max size \(limit)")
        }
    }

    package var bodySize: Int { publish.bodySize }

    /// Validates and records the properties. Reading pauses if a large body has to wait for a memory reservation.
    ///
    /// - Parameter hasBody: false if the body is still to come. The adapter then calls `reserve` as it arrives.
    package func describe(
        _ scan: PropertyScan, _ properties: UnsafeRawBufferPointer, bodySize: Int, hasBody: Bool = true
    ) throws(Refusal) {
        invariant(lastStep == .begin, "describe follows begin")
        lastStep = .describe
        publish.bodySize = bodySize
        gateway.statistics.messageSizes[connection.clientProtocol].note(UInt64(bodySize))
        publish.options = PublishOptions()
        publish.hasHeaders = scan.flags.contains(.headers)
        publish.trace = nil
        if publish.hasHeaders {
            var ignoresDelay = false
            publish.options = try PublishOptions(
                headers: scan, in: properties, trace: &publish.trace, ignoresDelay: &ignoresDelay,
                now: gateway.node.clusterTime)
            if ignoresDelay { connection.noteIgnoredDelay() }
        }
        if scan.flags.contains(.priority) { publish.options.priority = scan.priority }
        if scan.flags.contains(.expiration) { publish.options.expiration = try scan.checkedExpiration(in: properties) }
        if scan.flags.contains(.userID) { try checkUserID(UnsafeRawBufferPointer(rebasing: properties[scan.userID])) }
        if publish.options.delay == nil && publish.options.publishingID == nil && gateway.tracing.interval == 0 {
            try finishHead(scan, properties)
        } else {
            try finishAnnotatedHead(scan, properties)
        }
        if bodySize >= LargeBodies.minSize { reserveMemory(hasBody ? bodySize : LargeBodies.minSize) }
    }

    /// Finishes the envelope head with the headers that the broker sets or rewrites.
    private func finishAnnotatedHead(_ scan: PropertyScan, _ properties: UnsafeRawBufferPointer) throws(Refusal) {
        var brokerHeaders: [(name: StaticString, value: Int64)] = []
        // As in RabbitMQ's plugin, the delay is negated, so republishing with these headers does not delay again.
        if let delay = publish.options.delay { brokerHeaders.append(("x-delay", -Int64(clamping: delay))) }
        if !isAnswered { publish.options.exemptDelayedFromLimit() }
        // The ID is negated too, so a republished message is not dropped as a duplicate.
        if let id = publish.options.publishingID {
            brokerHeaders.append(("x-publishing-id", id.number == 0 ? .min : -Int64(clamping: id.number)))
        }
        if gateway.tracing.interval > 0, publish.trace == nil, gateway.tracing.isDue() {
            brokerHeaders.append(("x-trace", channel.beginTrace()))
        }
        guard !brokerHeaders.isEmpty else { return try finishHead(scan, properties) }
        var writer = ByteWriter()
        scan.write(properties, settingHeaders: brokerHeaders, into: &writer)
        try writer.withUnsafeBytes { annotatedProperties throws(Refusal) in
            try finishHead(try PropertyScan(checking: annotatedProperties), annotatedProperties)
        }
    }

    /// For a direct reply-to request, replaces the `reply-to` property with the channel's reply address.
    private func finishHead(_ scan: PropertyScan, _ properties: UnsafeRawBufferPointer) throws(Refusal) {
        guard scan.flags.contains(.replyTo), properties[scan.replyTo].elementsEqual(ReplyAddress.queue.utf8) else {
            return head.finish(properties: properties)
        }
        guard let name = channel.replyNames.first else { throw .invalid("fast reply consumer does not exist") }
        var rewrittenProperties = ByteWriter()
        scan.write(properties, replacingReplyTo: name, into: &rewrittenProperties)
        rewrittenProperties.withUnsafeBytes { head.finish(properties: $0) }
    }

    private func checkUserID(_ claimedUserID: UnsafeRawBufferPointer) throws(Refusal) {
        let user = connection.user
        guard !claimedUserID.elementsEqual(user.utf8),
            !connection.principal.hasTag("impersonator", gateway.node.topology)
        else { return }
        throw .invalid(
            "user_id property set to '\(String(decoding: claimedUserID, as: UTF8.self))' "
                + "but authenticated user was '\(user)'")
    }

    /// Routes the message with its complete body and passes it to its targets.
    ///
    /// - Parameter age: when the message arrived; nil for now.
    /// - Returns: false if routing has to wait for current metadata, the user's login backend or the end of an alarm.
    ///   The adapter then calls `finishAfterMetadataSync`.
    package func finish(_ body: UnsafeRawBufferPointer, age: RequestArrival?) throws(Refusal) -> Bool {
        invariant(lastStep == .describe, "finish follows describe")
        invariant(body.count == publish.bodySize, "the body has the size that was described")
        lastStep = .finish
        publishedCount &+= 1
        return try route(body, age: age)
    }

    @inline(__always)
    func route(_ body: UnsafeRawBufferPointer, age: RequestArrival?) throws(Refusal) -> Bool {
        invariant(lastStep == .finish, "a message is routed again only before the next one begins")
        if let alarm = gateway.alarms.reason { connection.blockForAlarm(alarm, size: head.count + body.count) }
        // A body that is being distributed keeps its memory reservation until the last queue has it.
        defer { if publish.bodySize >= LargeBodies.minSize && flowControl.distribution == nil { releaseMemory() } }
        let generation = gateway.topologyGeneration
        let cachedIndex = head.withAddress { routes.find($0, generation: generation) }
        let targets: [RouteTarget]
        if let cachedIndex, !publish.hasHeaders || !hasExtraKeys() {
            targets = routes[cachedIndex].targets
            publish.counterIndex = routes[cachedIndex].counterIndex
        } else {
            do throws(Refusal) {
                guard let resolved = try resolve(body, isLast: !mustVerifyUnroutable(age)) else { return false }
                targets = resolved
            } catch {
                if case .forbidden = error, channel.access.isUndecided { return false }
                if connection.canRedeclare(after: error) { return false }
                guard case .notFound = error,
                    !gateway.freshness.covers(age ?? gateway.currentArrival) || gateway.lease.hasUnfencedRemoval
                else { throw error }
                return false
            }
        }
        if targets.isEmpty && mustVerifyUnroutable(age) { return false }
        try dispatch(targets, body)
        return true
    }

    /// Routing is final: stores the message in its targets, or holds it for later.
    @inline(__always)
    func dispatch(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) throws(Refusal) {
        invariant(publish.wait == nil, "a message that waits is not stored")
        invariant(
            channel.hasEnded || (mode == .transactional) == (channel.transaction != nil),
            "the publisher is in transaction mode exactly while the channel has a transaction")
        publish.routeGeneration = gateway.freshness.routeGeneration
        gateway.statistics.exchanges.count(copies: targets.count, at: publish.counterIndex)
        if targets.isEmpty { countUnroutable() }
        if publish.options.isLinked { restoreOrigin() }
        if publish.trace != nil || gateway.tracing.isFirehoseOn { channel.noteReceived(targets, body) }
        if mode == .transactional {
            try holdUntilCommit(targets, body)
        } else if targets.count > 1 {
            fanOut(targets, body)
        } else {
            store(targets, body)
        }
    }

    @inline(__always)
    func store(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) {
        invariant(mode != .transactional, "a transaction's messages are held until its commit")
        let tag = nextTag(targets: targets.count)
        if targets.isEmpty || publish.delayedCopy?.isAlsoReturned == true { returnOrDrop(body) }
        for index in targets.indices {
            switch targets[index] {
            case .queue(let session):
                session.publish(self, body, tag: tag)
                if gateway.largeBodies.isFull { noteOverBudget(head.count + body.count, at: session) }
            case .requester(let address): reply(body, to: address, tag: tag)
            case .bridge: publishToBridge(body, tag: tag, isOnlyTarget: targets.count == 1)
            }
        }
        if publish.trace != nil { channel.trackTrace(targets, tag: tag) }
    }

    /// Assigns the current message its publish number; 0 if publishes are not confirmed.
    @inline(__always)
    func nextTag(targets: Int) -> UInt64 {
        let tag = mode == .unconfirmed ? 0 : ledger.publish(targets: targets)
        if publish.unleasedRoute != nil { holdConfirm(tag) }
        if timedTag == 0 && mode == .confirming {
            timedTag = tag
            timedSince = gateway.node.instant
        }
        return tag
    }

    @inline(never)
    private func holdConfirm(_ tag: UInt64) {
        // A transaction's routes are checked before its commit.
        guard let route = publish.unleasedRoute.take(), mode == .confirming else { return }
        gateway.lease.holdConfirm(tag, of: self, route)
    }

    /// Returns the unroutable current message to the client if it is mandatory, and otherwise drops it.
    func returnOrDrop(_ body: UnsafeRawBufferPointer) {
        if publish.mandatory {
            channel.unattributedTraffic.returned &+= 1
            channel.adapter?.returned(head, body)
        } else {
            channel.unattributedTraffic.dropped &+= 1
        }
        if mode == .confirming { notifyAdapter() }
    }

    func reply(_ body: UnsafeRawBufferPointer, to address: ReplyAddress, tag: UInt64) {
        defer { if tag != 0 { confirm(tag...tag) } }
        gateway.replies.deliver(head.message(body: body), to: address)
        guard address.gateway != gateway.id, gateway.node.commandBudget(to: address.node) == nil else { return }
        connection.waitForPeerLink()
    }

    // MARK: Confirms

    /// Records one queue's answer to the publishes in `tags`. `isStored` is false if the queue was deleted instead.
    func confirm(_ tags: ClosedRange<UInt64>, isStored: Bool = true) {
        ledger.applied(tags, isStored: isStored)
        if !isAdapterNotified { notifyAdapter() }
    }

    /// Refuses the publishes of these numbers on behalf of one queue, which will not answer them.
    func refuse(_ tags: ClosedRange<UInt64>, _ reason: PublishOutcome.Reason) {
        for tag in tags { ledger.refuse(tag, reason) }
        confirm(tags, isStored: false)
    }

    private func notifyAdapter() {
        guard !isAdapterNotified else { return }
        isAdapterNotified = mode == .confirming
        channel.confirmsAreDue()
    }

    /// Whether the client is told the outcome of the current message.
    var isAnswered: Bool { mode == .transactional || mode == .confirming && flowControl.expectsConfirms }

    package var unconfirmed: Int { ledger.unconfirmed }

    /// Emits the outcomes of the publishes that have become complete since the last call.
    package func takeConfirms(_ emit: (ConfirmAnswer) -> Void) {
        isAdapterNotified = false
        guard ledger.hasAnswers else { return }
        let channel = channel
        ledger.drain { answer in
            emit(answer)
            if channel.traced.hasPublishes { channel.traceConfirm(answer) }
        }
        if timedTag != 0 && ledger.isAnswered(timedTag) {
            gateway.statistics.confirmTimes.note(gateway.node.instant - timedSince)
            timedTag = 0
        }
    }
}
