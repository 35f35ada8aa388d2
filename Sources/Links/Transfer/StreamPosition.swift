import AMQP
import AMQP10
import Messages
import Primitives

/// Where a link that reads a stream continues on a new connection. A stream does not redeliver, so the link would
/// otherwise begin again at the offset in its definition.
struct StreamPosition {
    /// The name of the consumer's argument, and of the header or the annotation with a message's offset.
    static let key = "x-stream-offset"

    private var isStream = false
    private var next: Int64?
    /// When the link first subscribed, in seconds since 1970.
    private var subscribedAt: UInt64?

    /// Replaces the offset in a consumer's arguments, if they have one and the link has subscribed before.
    mutating func resume(_ arguments: inout FieldTable, at time: WallTime) {
        isStream = arguments[StreamPosition.key] != nil
        if isStream, let next {
            arguments[StreamPosition.key] = .int64(next)
        } else if let subscribedAt, arguments[StreamPosition.key] == .string("next") {
            arguments[StreamPosition.key] = .timestamp(subscribedAt)
        }
        subscribedAt = subscribedAt ?? time.milliseconds / 1_000
    }

    mutating func move(to message: LinkMessage) { next = offset(of: message) ?? next }

    mutating func move(past message: LinkMessage) { next = offset(of: message).map { $0 &+ 1 } ?? next }

    private func offset(of message: LinkMessage) -> Int64? {
        guard isStream else { return nil }
        guard message.format == .amqp091 else {
            let annotations = message.body.withUnsafeBytes { (try? AMQP10Message($0))?.annotations }
            switch annotations?.last(where: { $0.key.text == StreamPosition.key })?.value {
            case .long(let offset)?: return offset
            case .ulong(let offset)?: return Int64(exactly: offset)
            default: return nil
            }
        }
        let properties = try? message.properties.withUnsafeBytes { try BasicProperties(decoding: $0) }
        return properties?.headers?[StreamPosition.key]?.integer
    }
}
