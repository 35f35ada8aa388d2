import AMQP
import AMQP10
import Gateway
import Messages
import Primitives

/// An AMQP 1.0 end of a shovel: a connection with one session and one AMQP 1.0 link.
///
/// A source's credit is the prefetch count minus the unsettled messages. A target's `accepted` is a confirm, and any
/// other outcome is a refusal.
final class AMQP10EndConnection: BaseEndConnection, EndConnection {
    /// RabbitMQ's highest `max_message_size`.
    private static let messageLimit = 512 << 20
    private static let attachTimeout = Interval.seconds(60)
    /// A target that grants no credit and answers no message for this long counts as blocked.
    private static let blockedAfter = Interval.seconds(2)

    private let address: String
    /// Unique, so that a broker does not treat the AMQP 1.0 link as the resumption of another.
    private let linkName: String
    private let client: AMQP10Client
    private var link: AMQP10ClientLink?
    /// When the connection or the AMQP 1.0 link was requested.
    private var requestedAt: Instant
    private var onAttached: (() -> Void)?

    /// Zero while the link wants no messages.
    private var prefetch = 0
    private var isCancelled = false
    /// The IDs of the deliveries that are not acknowledged. The last one has the tag `lastTag`.
    private var unsettled = Ring<UInt32>()
    /// The number of messages that were received or sent.
    private var lastTag: UInt64 = 0

    private(set) var blockedReason: String?
    private(set) var refusalReason: String?
    /// Whether the last refusal was `released`, which says that the target has not acted on the message.
    private var wasReleased = false
    /// When the target last granted credit or answered a message.
    private var lastProgress: Instant

    init(to uri: LinkURI, address: String, name: String, _ context: LinkContext, owner: any LinkConnectionOwner) {
        self.address = address
        linkName = "\(name) \(String(context.gateway.randomNumber(), radix: 16))"
        requestedAt = context.now
        lastProgress = context.now
        var configuration = uri.amqp10Configuration(containerID: linkName)
        configuration.maximumMessageSize = AMQP10EndConnection.messageLimit
        configuration.properties = [("product", "Warren"), ("platform", "Swift"), ("connection_name", name)].map {
            AMQP10Value.Pair(.symbol($0.0), .string($0.1))
        }
        client = AMQP10Client(configuration)
        super.init(to: uri, context, owner: owner)
        socket = context.dial(uri, for: self)
    }

    /// AMQP 1.0 has no counterpart of `LinkFrame`.
    var supportsLinks: Bool { false }
    /// Warren reports RabbitMQ's product name, because RabbitMQ's clients require it, so check the platform too.
    private var isWarren: Bool { serverProperty("product") == "RabbitMQ" && serverProperty("platform") == "Swift" }
    var rabbitMQCluster: String? {
        serverProperty("product") == "RabbitMQ" && !isWarren ? serverProperty("cluster_name") : nil
    }

    private func attach(_ request: Performative.Attach, then done: @escaping () -> Void) {
        link = client.session.attach(request)
        onAttached = done
        requestedAt = context.now
        flush()
    }

    private func flush() {
        client.flush { bytes in
            socket?.write(bytes)
            lastSent = context.now
        }
    }

    /// Completes a request that needs no reply. Like all others, it completes in a later turn of the event loop.
    private func completeLater(_ done: @escaping () -> Void) {
        context.gateway.node.schedule(after: .zero) { [self] in if phase == .open { done() } }
    }

    // MARK: As a source

    var partialBytes: Int { client.partialByteCount + (link?.partialByteCount ?? 0) }
    var control: LinkFlowControl.Control { uri.host == nil ? .localCredit : .credit }

    /// An AMQP 1.0 source has nothing to declare.
    func prepareSource(for role: any LinkRole, done: @escaping (SourceQueue) -> Void) {
        guard let queue = role.options.amqp10Source else { return fail("the source is not an AMQP 1.0 address") }
        done(queue)
    }

    func setPrefetch(_ count: UInt16) {
        guard !isCancelled, Int(count) != prefetch else { return }
        prefetch = Int(count)
        renewCredit()
        flush()
    }

    func consume(from queue: SourceQueue, done: @escaping () -> Void) {
        var request = Performative.Attach.receiver(
            name: queue.consumerTag.isEmpty ? linkName : queue.consumerTag, from: address)
        // If the link is lost, its unsettled messages must return to the source.
        request.source?.defaultOutcome = .released
        request.source?.outcomes = ["amqp:accepted:list", "amqp:released:list"]
        request.apply(consumerArguments: queue.consumerArguments)
        // Send the link's token only to Warren, because anyone who knows it can replace the consumer.
        if isWarren, let link = queue.consumerArguments[LinkFrame.consumerArgument]?.integer {
            request.extensions.properties.append(.init(.symbol(StreamStart.linkProperty), .long(link)))
        }
        attach(request) { [self] in
            guard link?.answer?.senderSettleMode != .settled else {
                return fail("the source settles messages before it sends them, so they could be lost")
            }
            done()
        }
    }

    var streamStart: StreamStart? { link?.answer.flatMap { StreamStart(linkProperties: $0.extensions.properties) } }

    /// Only for RabbitMQ does the mode `copy` indicate a stream. Other brokers also use it for topics.
    func detectStream(_ queue: String, done: @escaping (Bool?) -> Void) {
        let isStream = rabbitMQCluster != nil && link?.answer?.source?.distributionMode == "copy"
        done(isStream ? true : nil)
    }

    private func serverProperty(_ name: String) -> String? {
        client.server?.extensions.properties.first { $0.key.text == name }?.value.text
    }

    func cancelConsumer(done: @escaping () -> Void) {
        setPrefetch(0)
        isCancelled = true
        completeLater(done)
    }

    func acknowledge(through tag: UInt64) {
        while lastTag - UInt64(unsettled.count) < tag, let id = unsettled.popFirst() {
            client.session.settle(id, as: .accepted)
        }
        renewCredit()
        flush()
    }

    private func renewCredit() {
        guard let link, link.role == .receiver else { return }
        let budget = UInt32(clamping: prefetch - unsettled.count)
        if link.credit > budget || (budget > 0 && link.credit <= budget / 2) { client.session.grant(budget, to: link) }
    }

    // MARK: As a target

    /// Only an address of the form `/queues/NAME` is known to mean one queue in every broker.
    func mayHaveStored(refused message: LinkMessage) -> Bool { !wasReleased && !address.hasPrefix("/queues/") }

    func prepareTarget(for role: any LinkRole, done: @escaping () -> Void) {
        var request = Performative.Attach.sender(name: linkName, to: address)
        request.source?.outcomes = ["accepted", "rejected", "released", "modified"].map { "amqp:\($0):list" }
        attach(request, then: done)
    }

    func publish(from window: inout TransferWindow, mandatory: Bool) -> String? {
        guard let link else { return nil }
        let session = client.session
        let limit = link.answer?.maximumMessageSize ?? 0
        while session.canSend(on: link) && window.findNext() {
            if limit > 0 && window.nextSize > limit {
                // Fail only after the earlier messages have been answered.
                guard window.inFlight == 0 else { break }
                return "a message has \(window.nextSize) bytes, but the target's max-message-size is \(limit)"
            }
            guard let (message, _) = window.takeNext() else { break }
            message.body.withUnsafeBytes { _ = session.send($0, on: link) }
            lastTag += 1
            lastProgress = context.now
            if client.bufferedByteCount >= 256 << 10 { flush() }
        }
        flush()
        return nil
    }

    private func handle(_ disposition: Performative.Disposition) {
        // Delivery IDs wrap around, so they are compared by how far they are behind the next one.
        func tag(of id: UInt32) -> Int64 {
            Int64(lastTag) + 1 - Int64(Int32(bitPattern: client.session.nextDeliveryID &- id))
        }
        let (first, last) = (max(1, tag(of: disposition.first)), min(Int64(lastTag), tag(of: disposition.last)))
        guard disposition.role == .receiver, link?.role == .sender, first <= last else { return }
        switch disposition.state {
        case .accepted?: break
        case .rejected(let error)?:
            refusalReason = "the target rejected a message" + (error.map { ": \($0.logLine)" } ?? "")
        case .released?: refusalReason = "the target released a message, for example because it has no route"
        case .modified?: refusalReason = "the target returned a message as modified"
        default:
            guard disposition.isSettled else { return }
            refusalReason = "the target settled a message without accepting it"
        }
        if disposition.state != .accepted { wasReleased = disposition.state == .released }
        confirms.append((UInt64(first)...UInt64(last), disposition.state == .accepted))
        lastProgress = context.now
    }

    private func updateBlocked() {
        guard let link, link.role == .sender, link.state == .attached else { return }
        if client.session.canSend(on: link) { lastProgress = context.now }
        let isBlocked = context.now - lastProgress >= AMQP10EndConnection.blockedAfter
        blockedReason = isBlocked ? "the target grants no credit" : nil
    }

    // MARK: Time and ending

    func tick() {
        let now = context.now
        if phase == .opening && now - requestedAt > uri.connectionTimeout { return fail(uri.timeoutReason) }
        guard phase == .open else { return }
        if let interval = client.heartbeatInterval, now - lastSent >= interval {
            client.sendHeartbeat()
            flush()
        }
        updateBlocked()
        guard isReading else { return }
        let idleTimeout = Interval.milliseconds(UInt64(client.configuration.idleTimeout))
        if idleTimeout > .zero && now - lastReceived > idleTimeout * 2 {
            fail("the broker missed its heartbeats")
        } else if onAttached != nil && now - requestedAt > AMQP10EndConnection.attachTimeout {
            fail("the broker did not answer attach")
        }
    }

    func close(then done: @escaping () -> Void) {
        guard beginClosing(then: done) else { return }
        onAttached = nil
        if let link { client.session.detach(link) } else { client.close() }
        flush()
    }

    /// Releases the unsettled messages before the `detach`, because RabbitMQ would count a failed delivery for each.
    /// The broker answers the `detach` after it has processed the dispositions.
    func closeSource(then done: @escaping () -> Void) {
        while phase == .open, let id = unsettled.popFirst() { client.session.settle(id, as: .released) }
        close(then: done)
    }

    override func abort() {
        onAttached = nil
        super.abort()
    }
}

extension AMQP10EndConnection: LinkSocketDelegate {
    func socketConnected() { flush() }

    func socketFailed(_ reason: String) { fail(reason) }

    func socketReceived(_ bytes: UnsafeRawBufferPointer) {
        lastReceived = context.now
        var rest = bytes
        var batch = MessageBatch()
        var failure: String?
        do throws(AMQP10ClientFailure) {
            while phase != .closed, failure == nil, let event = try client.nextEvent(from: &rest) {
                guard case .message(let delivery) = event else {
                    failure = handle(event)
                    continue
                }
                if batch.isEmpty { batch.reserve(delivery.payload.count + rest.count) }
                batch.append { $0.write(delivery.payload) }
                unsettled.append(delivery.id)
            }
        } catch {
            failure = error.description.asOneLine
        }
        for payload in batch.take() {
            lastTag += 1
            var message = LinkMessage()
            message.format = .amqp10
            message.body = payload
            message.deliveryTag = lastTag
            message.isRedelivered = payload.hasFailedDeliveries
            deliveries.append(message)
        }
        if let failure {
            flush()
            // Report the confirms first, so that the accepted messages are not sent again.
            if !confirms.isEmpty { owner?.received(from: self) }
            return fail(failure)
        }
        renewCredit()
        updateBlocked()
        flush()
        owner?.received(from: self)
    }

    private func handle(_ event: AMQP10ClientEvent) -> String? {
        switch event {
        case .opened:
            phase = .open
            owner?.opened(self)
        case .attached:
            lastProgress = context.now
            onAttached.take()?()
        case .disposition(let disposition): handle(disposition)
        case .message, .flow, .drained: break
        case .detached(_, let error):
            client.close()
            if phase != .closing { return error?.logLine ?? "the broker detached the link" }
        case .ended(let error):
            client.close()
            return error?.logLine ?? "the broker ended the session"
        case .closed(let error): return error?.logLine ?? "the broker closed the connection"
        }
        return nil
    }
}

extension Bytes {
    /// Whether this AMQP 1.0 message begins with a header whose `delivery-count` is not zero.
    fileprivate var hasFailedDeliveries: Bool {
        withUnsafeBytes { buffer in
            var reader = ByteReader(buffer)
            guard (try? MessageSection(reading: &reader)) == .header,
                case .list(let fields)? = try? reader.readAMQP10Value(),
                case .uint(let count)? = fields.dropFirst(HeaderField.deliveryCount.rawValue).first
            else { return false }
            return count > 0
        }
    }
}

extension AMQP10Error {
    fileprivate var logLine: String { summary.asOneLine }
}

extension String {
    /// A broker's text as it may appear in a log line. Some brokers send whole stack traces.
    var asOneLine: String {
        String(decoding: clipped(toBytes: 400).utf8.map { $0 < 0x20 ? 0x20 : $0 }, as: UTF8.self)
    }
}

extension Performative.Attach {
    /// Translates RabbitMQ's consumer arguments to AMQP 1.0. Other arguments have no counterpart.
    fileprivate mutating func apply(consumerArguments arguments: FieldTable) {
        if let priority = arguments["x-priority"]?.integer {
            extensions.properties = [AMQP10Value.Pair(.symbol("rabbitmq:priority"), .int(Int32(clamping: priority)))]
        }
        if let knownStream = arguments[LinkFrame.streamArgument]?.integer {
            extensions.properties.append(
                .init(.symbol(StreamStart.streamProperty), .ulong(UInt64(bitPattern: knownStream))))
        }
        for (argument, filter) in [
            (StreamSource.offsetKey, "rabbitmq:stream-offset-spec"), ("x-stream-filter", "rabbitmq:stream-filter"),
            ("x-stream-match-unfiltered", "rabbitmq:stream-match-unfiltered"),
        ] {
            guard let value = arguments[argument].flatMap(Self.filterValue) else { continue }
            let described = AMQP10Value.described(descriptor: .symbol(filter), value)
            source?.filters.append(AMQP10Value.Pair(.symbol(filter), described))
        }
    }

    private static func filterValue(of argument: FieldValue) -> AMQP10Value? {
        switch argument {
        case .string(let text): .string(text)
        case .bool(let flag): .boolean(flag)
        case .timestamp(let seconds): .timestamp(Int64(min(seconds, UInt64(Int64.max) / 1_000)) * 1_000)
        case .array(let values): .list(values.compactMap(filterValue))
        default: argument.integer.map { .ulong(UInt64(clamping: $0)) }
        }
    }
}
