import AMQP
import Logging
import Messages
package import Primitives
import QuorumQueue

/// Validates and annotates the message that a channel is publishing, and holds it until its queues have it.
package final class CurrentPublish: PublisherPart {
    private enum Step { case begin, describe, finish }

    private(set) var state = PublishState()
    private(set) var head = EnvelopeHead()
    private var lastStep = Step.finish
    private(set) var linkRound: LinkRound?
    /// The exchange and the routing key that a link's next message is stored with.
    private var linkOrigin: (exchange: Bytes, key: Bytes)?

    var isFinished: Bool { lastStep == .finish }

    func reset() {
        state = PublishState()
        head = EnvelopeHead()
    }

    func setComplete(_ isComplete: Bool) { state.isComplete = isComplete }

    @inline(__always)
    func begin(
        exchange: UnsafeRawBufferPointer, routingKey: UnsafeRawBufferPointer, mandatory: Bool, format: MessageFormat
    ) {
        invariant(exchange.count <= 255 && routingKey.count <= 255, "the adapter has checked the names' lengths")
        lastStep = .begin
        state.mandatory = mandatory
        state.wait = nil
        // The test saves every other message a call to release.
        if state.delayedCopy != nil { state.delayedCopy = nil }
        head.begin(exchange: exchange, routingKey: routingKey, format: format)
    }

    /// Validates and records the properties.
    @inline(__always)
    func describe(
        _ scan: PropertyScan, _ properties: UnsafeRawBufferPointer, bodySize: Int
    ) throws(Refusal) {
        invariant(lastStep == .begin, "describe follows begin")
        lastStep = .describe
        state.bodySize = bodySize
        gateway.statistics.messageSizes[connection.clientProtocol].note(UInt64(bodySize))
        state.options = PublishOptions()
        state.hasHeaders = scan.flags.contains(.headers)
        state.trace = nil
        if state.hasHeaders {
            var ignoresDelay = false
            state.options = try PublishOptions(
                headers: scan, in: properties, trace: &state.trace, ignoresDelay: &ignoresDelay,
                now: gateway.node.clusterTime)
            if ignoresDelay { connection.noteIgnoredDelay() }
        }
        if scan.flags.contains(.priority) { state.options.priority = scan.priority }
        if scan.flags.contains(.expiration) { state.options.expiration = try scan.checkedExpiration(in: properties) }
        if scan.flags.contains(.userID) { try checkUserID(UnsafeRawBufferPointer(rebasing: properties[scan.userID])) }
        if state.options.delay == nil && state.options.publishingID == nil && gateway.tracing.interval == 0 {
            try finishHead(scan, properties)
        } else {
            try finishAnnotatedHead(scan, properties)
        }
    }

    /// Finishes the envelope head with the headers that the broker sets or rewrites.
    private func finishAnnotatedHead(_ scan: PropertyScan, _ properties: UnsafeRawBufferPointer) throws(Refusal) {
        var brokerHeaders: [(name: StaticString, value: Int64)] = []
        // As in RabbitMQ's plugin, the delay is negated, so republishing with these headers does not delay again.
        if let delay = state.options.delay { brokerHeaders.append(("x-delay", -Int64(clamping: delay))) }
        if !publisher.confirms.isAnswered { state.options.exemptDelayedFromLimit() }
        // The ID is negated too, so a republished message is not dropped as a duplicate.
        if let id = state.options.publishingID {
            brokerHeaders.append(("x-publishing-id", id.number == 0 ? .min : -Int64(clamping: id.number)))
        }
        if gateway.tracing.interval > 0, state.trace == nil, gateway.tracing.isDue() {
            // The number is below 2^53, so that JSON parsers read it without loss of precision.
            let number = Int64(gateway.randomNumber() >> 11)
            state.trace = String(number)
            brokerHeaders.append(("x-trace", number))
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

    @inline(__always)
    func finish(bodySize: Int) {
        invariant(lastStep == .describe, "finish follows describe")
        invariant(bodySize == state.bodySize, "the body has the size that was described")
        lastStep = .finish
    }

    // MARK: The results of routing

    func forgetRoute() { (state.wait, state.delayedCopy, state.unleasedRoute) = (nil, nil, nil) }
    func count(at index: Int) { state.counterIndex = index }
    func wait(for wait: RoutingWait) { state.wait = wait }
    func takeWait() -> RoutingWait? { state.wait.take() }
    func delay(as copy: DelayedCopy) { state.delayedCopy = copy }
    func routeWithoutLease(_ route: UnleasedRoute) { state.unleasedRoute = route }
    @discardableResult func takeUnleasedRoute() -> UnleasedRoute? { state.unleasedRoute.take() }
    func hide(bcc keys: [Bytes]) {
        head.removeHeader("BCC", keeping: keys.isEmpty ? nil : ExtraRoutingKeys(hidden: keys))
    }

    @inline(__always)
    func fixRoute() {
        invariant(state.wait == nil, "a message that waits is not stored")
        state.routeGeneration = gateway.freshness.routeGeneration
        if state.options.isLinked { restoreOrigin() }
    }

    // MARK: Held messages

    func restore(_ message: HeldPublishes.Message) {
        state = message.state
        head.restore(message.head, addressEnd: message.addressEnd)
        gateway.flushing.workBudget.charge(PublishWorkBudget.copy(of: message.size))
    }

    func join(_ part: HeldPublishes.QueuePart) {
        state.unleasedRoute = nil
        state.options.isInTransaction = part.isAnnounced || part.isStaged
        state.options.isStaged = part.isStaged
    }

    // MARK: Shovels and federation links, whose target queues store each message once and in order

    /// Begins a `LinkRound`. Each target queue is told of it with the round's first message for that queue.
    package func begin(_ round: LinkRound) throws(Refusal) {
        guard publisher.mode == .confirming else { throw .invalid("a link needs confirm mode") }
        // Different messages can have equal contents, and the queue would drop one of them.
        guard !round.matchesContent else { throw .invalid("upgrade the broker that runs this link to 0.5.0 or later") }
        linkRound = round
    }

    /// Marks the message that was just passed to `describe` as part of the current round.
    package func mark(fingerprint: UInt64, mayRepeat: Bool) throws(Refusal) {
        guard let linkRound else { throw .invalid("a link must begin a round before it publishes") }
        state.options.setLink(linkRound.link, fingerprint: fingerprint, mayRepeat: mayRepeat)
    }

    /// Stores the link's next message as if it had been published with this exchange and routing key.
    package func setOrigin(exchange: Bytes, key: Bytes) throws(Refusal) {
        // Consumers may trust the routing key to identify the publisher, because topic permissions restrict it.
        guard connection.principal.hasTag("impersonator", gateway.node.topology) else {
            throw .invalid("only a user with the tag impersonator may keep a message's exchange and routing key")
        }
        linkOrigin = (exchange, key)
    }

    /// Applies `setOrigin` to the current message after it is routed.
    private func restoreOrigin() {
        guard let (exchange, key) = linkOrigin.take() else { return }
        let properties = head.withParts { _, _, properties in Bytes(copying: properties) }
        exchange.withUnsafeBytes { exchange in key.withUnsafeBytes { head.begin(exchange: exchange, routingKey: $0) } }
        properties.withUnsafeBytes { head.finish(properties: $0) }
    }
}

extension GatewayConnection {
    /// Counts a message whose delay header has no effect. Logs a warning whenever the count is a power of two.
    @inline(never)
    package func noteIgnoredDelay() {
        gateway.statistics.ignoredDelays += 1
        guard gateway.statistics.ignoredDelays.nonzeroBitCount == 1 else { return }
        let rule = "x-opt-delivery-time takes milliseconds since 1970, and x-delay milliseconds, but not over MQTT"
        log("a message is not delayed: \(rule)", level: .warning)
    }
}
