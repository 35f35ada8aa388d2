import AMQP
import Foundation
import Gateway
import Hummingbird
package import ManagementFormat
import Messages
import NodeRuntime
import Primitives
import QuorumQueue

/// `POST /api/queues/VHOST/NAME/get` and `POST /api/exchanges/VHOST/NAME/publish`, for manual inspection and tests.
struct MessageRoutes {
    let view: NodeView

    /// The response size in bytes at which fetching stops, and the estimated overhead per message.
    private static let responseSizeLimit = 64 << 20
    private static let messageOverhead = 512
    /// Half of it is for the body, which Base64 enlarges by a third. The rest suffices for a frame of properties.
    private static let roomPerMessage = 512 << 10

    private struct PublishResult: ResponseEncodable {
        var routed: Bool
    }

    /// The parts of the request that a publish needs, so that its JSON can be freed before the queues copy the message.
    private struct PublishRequest {
        let key: String
        let payload: Bytes
        let properties: Bytes

        init(_ request: Request, _ context: ManagementContext) async throws {
            let body = try await request.exactJSON(context)
            key = try body.name(of: "routing_key")
            payload = try MessageRoutes.payload(body)
            properties = try BasicProperties(body["properties"] ?? .null).encoded()
        }
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.post("queues/:vhost/:name/get") { request, context in
            try await get(try context.name("name"), MessageRequest(try await request.json(context)), context)
        }
        group.post("exchanges/:vhost/:name/publish") { request, context in
            let exchange = Exchanges.name(try context.name("name"))
            return try await publish(exchange, try await PublishRequest(request, context), context)
        }
    }

    private func get(_ queue: String, _ options: MessageRequest, _ context: ManagementContext) async throws
        -> [MessageJSON]
    {
        if options.mode.isPeek,
            let displayed = try await QueuePeek(view: view).messages(
                of: queue, options, limit: MessageRoutes.responseSizeLimit, context)
        {
            return displayed
        }
        return try await view.withChannel(to: try context.part("vhost"), context) { channel in
            var messages: [MessageJSON] = []
            var size = 0
            while messages.count < options.count && size < MessageRoutes.responseSizeLimit {
                // Every message that is taken is returned, so only the last one of a batch may exceed the limit.
                let room = MessageRoutes.responseSizeLimit - size
                let count = min(options.count - messages.count, 1 + room / MessageRoutes.roomPerMessage)
                let batch = try await channel.ask { $0.take(from: queue, count: count, bytes: room / 2, $1) }
                guard !batch.isEmpty else { break }
                for fetched in batch {
                    let message = MessageJSON(fetched, options)
                    size += message.payload.utf8.count + fetched.properties.count + MessageRoutes.messageOverhead
                    messages.append(message)
                }
            }
            try await channel.settle(options.mode.settlement)
            return messages
        }
    }

    private func publish(_ exchange: String, _ sent: PublishRequest, _ context: ManagementContext) async throws
        -> PublishResult
    {
        try await view.withChannel(to: try context.part("vhost"), context) { channel in
            let isAlarmed = try await view.read { $0.loop?.alarms.reason != nil }
            if isAlarmed {
                throw HTTPError(
                    .serviceUnavailable, message: "publishers are blocked: a memory or disk alarm is in effect")
            }
            let outcome = try await channel.publish(
                sent.payload, to: exchange, key: sent.key, properties: sent.properties)
            if case .refused(let reason) = outcome {
                throw HTTPError(.badRequest, message: "the message was rejected: \(reason)")
            }
            return PublishResult(routed: outcome == .stored)
        }
    }

    static func payload(_ body: JSON) throws -> Bytes {
        var text = try body.text(of: "payload")
        switch body["payload_encoding"] ?? "string" {
        case "string": return text.withUTF8 { Bytes(copying: UnsafeRawBufferPointer($0)) }
        case "base64":
            guard let data = Data(base64Encoded: text) else {
                throw HTTPError(.badRequest, message: "'payload' is not base64")
            }
            return data.withUnsafeBytes { Bytes(copying: $0) }
        case let other:
            throw HTTPError(.badRequest, message: "unsupported encoding \(other): use \"string\" or \"base64\"")
        }
    }
}

extension JSON {
    /// Returns a required name or routing key. Throws 400 unless the field is a string of at most 255 bytes.
    func name(of key: String) throws -> String {
        let text = try text(of: key)
        guard text.utf8.count <= 255 else {
            throw HTTPError(.badRequest, message: "'\(key)' is longer than 255 bytes")
        }
        return text
    }
}

package struct MessageRequest: Hashable, Sendable {
    /// RabbitMQ's `ackmode`: how the fetched messages are settled.
    package enum Mode: String, CaseIterable, Sendable {
        case ack_requeue_true, ack_requeue_false, reject_requeue_true, reject_requeue_false

        /// Whether the messages stay in the queue.
        var isPeek: Bool { self == .ack_requeue_true || self == .reject_requeue_true }

        var settlement: Settlement {
            switch self {
            // Inspecting a message never counts as a failed delivery.
            case .ack_requeue_true: .requeue(.unused)
            case .ack_requeue_false: .settle
            case .reject_requeue_true: .nack
            case .reject_requeue_false: .discard
            }
        }
    }

    package var mode: Mode
    package var count: Int
    /// Whether UTF-8 bodies are shown as text instead of Base64.
    package var showsText: Bool
    /// Bytes of each body to show; nil for all.
    package var truncate: Int?

    /// Parses the request body. Throws 400 for a missing or invalid option.
    package init(_ body: JSON) throws {
        let modeName = try body.text(of: "ackmode")
        guard let mode = Mode(rawValue: modeName) else {
            let modeNames = Mode.allCases.map(\.rawValue).joined(separator: ", ")
            throw HTTPError(.badRequest, message: "'ackmode' must be one of \(modeNames)")
        }
        self.mode = mode
        guard let count = try body.wholeNumber("count") else {
            throw HTTPError(.badRequest, message: "'count' must be a number")
        }
        self.count = Int(clamping: count)
        truncate = try body.wholeNumber("truncate").map { Int(clamping: $0) }
        switch body["encoding"] {
        case "auto"?: showsText = true
        case "base64"?: showsText = false
        default: throw HTTPError(.badRequest, message: "Unsupported encoding. Please use auto or base64.")
        }
    }
}

/// A message in RabbitMQ's JSON.
package struct MessageJSON: ResponseEncodable, Sendable {
    /// The body's size before truncation.
    package var payload_bytes: Int
    package var redelivered: Bool
    package var exchange: String
    package var routing_key: String
    /// The number of messages remaining in the queue after this one.
    package var message_count: Int
    package var properties: JSON
    package var payload: String
    /// `string` or `base64`.
    package var payload_encoding: String

    fileprivate init(_ fetched: TakenMessage, _ options: MessageRequest) {
        payload_bytes = fetched.body.count
        redelivered = fetched.redelivered
        exchange = String(decoding: fetched.exchange)
        routing_key = String(decoding: fetched.routingKey)
        message_count = Int(clamping: fetched.remaining)
        let decoded = fetched.properties.withUnsafeBytes { try? BasicProperties(decoding: $0) }
        properties = JSON(decoded ?? BasicProperties())
        (payload, payload_encoding) = MessageJSON.show(fetched.body.toArray(), options)
    }

    /// Returns nil if the stored message cannot be decoded.
    init?(_ peeked: PeekedMessage, _ options: MessageRequest) {
        self.init(envelope: peeked.message, options)
        redelivered = peeked.deliveryRecord.redelivered
        message_count = Int(clamping: peeked.remaining)
    }

    /// Returns nil if the stored message cannot be decoded.
    init?(envelope message: Bytes, _ options: MessageRequest) {
        let parts = message.withUnsafeBytes { buffer in
            (try? MessageView(buffer))?.withAMQP091 { envelope in
                (
                    exchange: String(decoding: envelope.exchange, as: UTF8.self),
                    key: String(decoding: envelope.routingKey, as: UTF8.self),
                    properties: envelope.decodedProperties, body: [UInt8](envelope.body)
                )
            }
        }
        guard let parts else { return nil }
        payload_bytes = parts.body.count
        redelivered = false
        exchange = parts.exchange
        routing_key = parts.key
        message_count = 0
        properties = JSON(parts.properties ?? BasicProperties())
        (payload, payload_encoding) = MessageJSON.show(parts.body, options)
    }

    /// Truncates a body and encodes it as text or Base64.
    package static func show(_ body: [UInt8], _ options: MessageRequest) -> (payload: String, encoding: String) {
        let displayed = body.prefix(options.truncate ?? .max)
        if options.showsText, let text = String(validating: displayed, as: UTF8.self) { return (text, "string") }
        return (Data(displayed).base64EncodedString(), "base64")
    }
}

extension MessageRequest {
    /// Takes only `encoding` and `truncate`, for messages that are read without being consumed.
    init(showing query: JSON) throws {
        try self.init([
            "ackmode": "ack_requeue_true", "count": .integer(1), "encoding": query["encoding"] ?? "auto",
            "truncate": query["truncate"] ?? .null,
        ])
    }
}
