import AMQP
import Gateway
import Primitives
import STOMP
import Topology

/// The subscriptions of one STOMP session: SUBSCRIBE, UNSUBSCRIBE, ACK, NACK and temporary reply queues.
final class STOMPSubscriptions {
    /// The session owns this object. Callbacks reach it only while the session's channel is open.
    private unowned let session: STOMPSession
    private let connection: STOMPConnection
    private let table: SubscriptionTable
    /// The destinations of the client's subscriptions, by consumer tag.
    private var destinations: [String: Destination] = [:]
    /// The queues behind `/temp-queue/…` addresses.
    private var replyQueues: [String: String] = [:]
    /// The text between the consumer tag and the delivery tag in a message ID.
    private let sessionInfix: [UInt8]

    init(_ session: STOMPSession) {
        self.session = session
        connection = session.connection
        table = session.channel.subscriptions
        sessionInfix = Array("@@\(session.id)@@".utf8)
    }

    func end() {
        destinations = [:]
        replyQueues = [:]
    }

    /// Returns RabbitMQ's consumer tag for a frame. Version 1.0 may name a subscription by its destination.
    private func consumerTag(_ frame: STOMPFrame) throws(STOMPFailure) -> String {
        guard let tag = frame.string("id").map({ "T_" + $0 }) ?? frame.string("destination").map({ "Q_" + $0 }) else {
            throw STOMPFailure(
                "Missing destination or id", "\(frame.command.name) must include a 'destination' or 'id' header")
        }
        guard tag.utf8.count <= 255 else { throw .invalid("id", "present and at most 253 bytes long") }
        return tag
    }

    /// Returns an answer for the gateway that fails the pending operation on a refusal, and otherwise continues.
    private func then<Value>(_ next: @escaping (Value) -> Void) -> Operations.Answer<Value> {
        { [connection] result in
            switch result {
            case .success(let value): next(value)
            case .failure(let refusal): connection.finish(refusal)
            }
        }
    }

    // MARK: Subscribing

    func subscribe(_ frame: STOMPFrame) throws(STOMPFailure) {
        let destination = try Destination(frame, topicExchange: connection.options.topicExchange)
        let tag = try consumerTag(frame)
        guard destinations[tag] == nil else {
            throw STOMPFailure(
                "Duplicated subscription identifier", "A subscription identified by '\(tag)' already exists.")
        }
        let modes: [String: SubscriptionOptions.Acknowledgement] = [
            "auto": .automatic, "client": .cumulative, "client-individual": .individual,
        ]
        guard let mode = modes[frame.string("ack") ?? "auto"] else {
            throw .invalid("ack", "auto, client or client-individual")
        }
        var options = SubscriptionOptions(tag: tag, acknowledgement: mode)
        let defaultPrefetch = connection.gatewayConnection.gateway.configuration.defaultPrefetch
        options.prefetch = UInt32(try frame.number("prefetch-count") as UInt16? ?? defaultPrefetch)
        options.arguments["x-priority"] = try frame.number("x-priority").map { .int32($0) }
        STOMPSubscriptions.addStreamArguments(of: frame, to: &options.arguments)
        let request = try destination.queueRequest(frame, connection.gatewayConnection.gateway)
        let operations = session.operations
        let writer = messageWriter(options, id: frame.string("id"))
        let consume = { [self, options] (queue: String) in
            operations.subscribe(
                to: queue, options, for: writer,
                then { [self] _ in
                    destinations[tag] = destination
                    connection.finish()
                })
        }
        connection.begin(frame)
        guard let request else { return consume(destination.address.key) }
        operations.declare(
            request,
            then { [self] queue in
                let name = queue.record.name
                guard case .exchange(let exchange, let key) = destination else {
                    session.noteDeclared(name, as: destination.address.key)
                    return consume(name)
                }
                let binding = Binding(
                    vhost: queue.record.vhost, source: exchange, destination: .queue(name), routingKey: key,
                    arguments: TopologyArguments())
                operations.bind(binding, then { consume(name) })
            })
    }

    /// Translates RabbitMQ's headers for streams. The gateway refuses invalid values, and any for a queue.
    private static func addStreamArguments(of frame: STOMPFrame, to arguments: inout FieldTable) {
        if let offset = frame.string("x-stream-offset") {
            let parts = offset.split(separator: "=", maxSplits: 1)
            let number = parts.count == 2 ? Int64(parts[1]) : nil
            var value = FieldValue.string(offset)
            if let number, parts[0] == "offset" { value = .int64(number) }
            if let bareOffset = Int64(offset) { value = .int64(bareOffset) }
            if let number, parts[0] == "timestamp" { value = .timestamp(UInt64(clamping: number)) }
            arguments["x-stream-offset"] = value
        }
        if let values = frame.string("x-stream-filter") {
            arguments["x-stream-filter"] = .array(values.split(separator: ",").map { .string(String($0)) })
        }
        if let flag = frame.string("x-stream-match-unfiltered") {
            arguments["x-stream-match-unfiltered"] = Bool(flag).map { .bool($0) } ?? .string(flag)
        }
    }

    private func messageWriter(_ options: SubscriptionOptions, id: String?) -> MessageWriter {
        MessageWriter(connection, options, id: id, sessionInfix: sessionInfix)
    }

    /// Returns the queue behind a `/temp-queue/…` address, or nil if it is being created and subscribed to first.
    func replyQueue(_ address: String, for frame: STOMPFrame) -> String? {
        if let existingQueue = replyQueues[address] { return existingQueue }
        let operations = session.operations
        let options = SubscriptionOptions(tag: address, acknowledgement: .automatic)
        connection.begin(frame)
        guard address.utf8.count <= 255 else {
            connection.fail(.invalid("reply-to", "at most 255 bytes long"))
            return nil
        }
        operations.declare(
            QueueRequest("", durable: false, exclusive: true, autoDelete: true),
            then { [self] queue in
                operations.subscribe(
                    to: queue.record.name, options, for: messageWriter(options, id: address),
                    then { [self] _ in
                        replyQueues[address] = queue.record.name
                        connection.finish(sendsReceipt: false)
                    })
            })
        return nil
    }

    /// The subscription's unacknowledged messages can still be acknowledged afterwards.
    func unsubscribe(_ frame: STOMPFrame) throws(STOMPFailure) {
        let tag = try consumerTag(frame)
        guard let subscription = table[tag], let destination = destinations.removeValue(forKey: tag) else {
            throw STOMPFailure(
                "No subscription found",
                "UNSUBSCRIBE must refer to an existing subscription. Subscription to '\(tag)' not found.")
        }
        var deletesQueue = false
        if case .exchange(connection.options.topicExchange, _) = destination { deletesQueue = try frame.isDurable }
        let operations = session.operations
        connection.begin(frame)
        table.cancel(subscription) { [self, deletesQueue] in
            guard deletesQueue else { return connection.finish() }
            operations.deleteQueue(subscription.queue, [], isCounted: false, then { [self] _ in connection.finish() })
        }
    }

    // MARK: Acknowledging

    func acknowledge(_ frame: STOMPFrame) throws(STOMPFailure) {
        let name: StaticString = connection.version == .v1_2 ? "id" : "message-id"
        // Some clients send the header of another version than the negotiated one.
        guard let id = frame[name] ?? frame["id"] ?? frame["message-id"] else { throw .missing(name, in: frame) }
        let tagStart = (id.lastIndex(of: UInt8(ascii: "@")) ?? -1) + 1
        guard let tag = UnsafeRawBufferPointer(rebasing: id[tagStart...]).decimal,
            id[..<tagStart].suffix(sessionInfix.count).elementsEqual(sessionInfix)
        else { throw .invalid(name, "the ID of a message that was delivered on this connection") }
        var settlement = Settlement.settle
        if frame.command == .nack {
            settlement = try frame.flag("requeue") ?? connection.options.nackRequeues ? .nack : .discard
        }
        if let transaction = try session.openTransaction(of: frame) {
            return try session.record(.settle(tag: tag, settlement), frame, transaction)
        }
        let subscription = try mappingRefusal { () throws(Refusal) in try table.settle(delivery: tag, settlement) }
        guard let receipt = frame["receipt"].map({ Bytes(copying: $0) }) else { return }
        let write = { [connection] in receipt.withUnsafeBytes(connection.writeReceipt) }
        if let subscription { subscription.whenSettled(write) } else { write() }
    }
}

private final class MessageWriter: Subscriber {
    private let connection: STOMPConnection
    private let id: String?
    /// The command and the `subscription` header.
    private let head: Bytes
    /// A message ID without its delivery tag, escaped.
    private let idPrefix: Bytes
    private let hasAckHeader: Bool

    init(_ connection: STOMPConnection, _ options: SubscriptionOptions, id: String?, sessionInfix: [UInt8]) {
        self.connection = connection
        self.id = id
        hasAckHeader = connection.version == .v1_2 && options.acknowledgement != .automatic
        var writer = ByteWriter()
        writer.writeSTOMP(.message)
        if let id { writer.writeSTOMPHeader("subscription", id, connection.version) }
        head = writer.take()
        (Array(options.tag.utf8) + sessionInfix).withUnsafeBytes { writer.writeSTOMPText($0, connection.version) }
        idPrefix = writer.take()
    }

    func deliver(_ run: inout DeliveryRun) {
        let output = connection.output
        let version = connection.version
        let exchangeForTopics = connection.options.topicExchange
        let redelivered = UnsafeRawBufferPointer(run.isRedelivered ? "redelivered:true\n" : "redelivered:false\n")
        while let delivery = run.next() {
            output.bytes.write(head)
            HeaderMapping.writeDestination(
                exchange: delivery.exchange, key: delivery.routingKey, topicExchange: exchangeForTopics, version,
                into: &output.bytes)
            writeID("message-id:", delivery.tag, into: &output.bytes)
            if hasAckHeader { writeID("ack:", delivery.tag, into: &output.bytes) }
            output.bytes.write(redelivered)
            HeaderMapping.write(delivery.properties, version, into: &output.bytes)
            // Over a WebSocket, a frame has to be one message.
            if delivery.body.count < OutgoingBody.minSize || connection.gatewayConnection.endpoints.isWebSocket {
                output.bytes.writeSTOMPBody(delivery.body)
            } else {
                var body = OutgoingBody(delivery.body)
                output.bytes.writeSTOMPHeader("content-length", number: UInt64(delivery.body.count))
                output.bytes.write(UInt8(10))
                output.write(&body, delivery.body.indices)
                output.bytes.write(UInt8(0))
            }
            connection.endFrame()
        }
    }

    private func writeID(_ name: StaticString, _ tag: UInt64, into writer: inout ByteWriter) {
        writer.write(UnsafeRawBufferPointer(name))
        writer.write(idPrefix)
        writer.writeDecimal(tag)
        writer.write(UInt8(10))
    }

    /// Fails the connection, because the client would otherwise wait on a subscription that delivers nothing.
    func subscriptionEnded(_ subscription: Subscription, _ reason: SubscriptionEnd) {
        let cause =
            switch reason {
            case .endedByQueue: "the queue was deleted, or another consumer has exclusive use of it"
            case .permissionRevoked: "the user may no longer read the queue"
            case .timedOut: "a message was not acknowledged in time"
            case .unreadable(let text): text
            case .exceedsSizeLimit(let size): "the next message has \(size) bytes"
            }
        var failure = STOMPFailure(
            "Server cancelled subscription", "The subscription to '\(subscription.queue)' has ended: \(cause).")
        failure.subscription = id
        connection.fail(failure)
    }
}
