import AMQP
import Foundation
import ManagementFormat
import Messages
import Primitives
import QueueHost
import QuorumQueue

/// A browsed message in JSON. It has the fields of RabbitMQ's `get` route, apart from `message_count`.
struct ListedMessage: Encodable, Sendable {
    let id: String
    let state: String
    let published_at: UInt64
    let delivery_count: UInt32
    let redelivered: Bool
    let due: UInt64?
    let origin: String?
    let reason: String?
    let moving: Bool?
    var consumer_tag: String?
    private(set) var exchange = ""
    private(set) var routing_key = ""
    private(set) var properties: JSON = [:]
    private(set) var payload = ""
    private(set) var payload_encoding = "string"
    private(set) var payload_bytes = 0
    /// True if this release cannot decode the message.
    private(set) var unreadable: Bool?
    /// The envelope in Base64, if the request is `raw` and the other fields would not restore it exactly.
    private(set) var stored: String?

    init(_ message: BrowsedMessage, in state: MessageStatus, _ options: MessageRequest, isRaw: Bool) {
        id = message.id.text
        self.state = state.name
        published_at = message.publishedAt.milliseconds
        delivery_count = message.deliveryRecord.deliveryCount
        redelivered = message.deliveryRecord.redelivered
        due = message.due?.milliseconds
        origin = message.origin
        reason = message.reason
        moving = message.isReserved ? true : nil
        message.envelope.withUnsafeBytes { envelope in
            let view = try? MessageView(envelope)
            if let view { view.withAMQP091 { fillContent($0, options) } } else { unreadable = true }
            guard isRaw else { return }
            if let view, payload_bytes <= options.truncate ?? .max, canRestoreExactly(view) { return }
            stored = Data(envelope).base64EncodedString()
        }
    }

    private mutating func fillContent(_ view: MessageView, _ options: MessageRequest) {
        exchange = String(decoding: view.exchange, as: UTF8.self)
        routing_key = String(decoding: view.routingKey, as: UTF8.self)
        properties = JSON(view.decodedProperties ?? BasicProperties())
        payload_bytes = view.body.count
        let length = min(options.truncate ?? .max, view.body.count)
        // Truncate at a character boundary, or valid text would be shown as Base64.
        var end = length
        while end > max(0, length - 3), end < view.body.count, view.body[end] & 0xC0 == 0x80 { end -= 1 }
        let bytes = view.body.assumingMemoryBound(to: UInt8.self)
        if options.showsText, let text = String(validating: UnsafeBufferPointer(rebasing: bytes[..<end]), as: UTF8.self)
        {
            payload = text
        } else {
            payload = Data(buffer: UnsafeBufferPointer(rebasing: bytes[..<length])).base64EncodedString()
            payload_encoding = "base64"
        }
    }

    private func canRestoreExactly(_ view: MessageView) -> Bool {
        guard view.format == .amqp091, view.deaths == 0, view.extraRoutingKeys == nil, !properties.hasFloats else {
            return false
        }
        return Bytes(exchange) == Bytes(copying: view.exchange) && Bytes(routing_key) == Bytes(copying: view.routingKey)
            && (try? BasicProperties(properties))?.encoded() == Bytes(copying: view.properties)
    }
}

extension JSON {
    /// Whether the value contains floating-point numbers. JSON text preserves neither the type of `2.0` nor infinities.
    fileprivate var hasFloats: Bool {
        switch self {
        case .number: true
        case .array(let elements): elements.contains(where: \.hasFloats)
        case .object(let members): members.values.contains(where: \.hasFloats)
        default: false
        }
    }
}
