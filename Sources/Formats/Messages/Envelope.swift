public import Primitives

/// The layout in which a queue stores a message. It is opaque to the queue, and lets a delivery over AMQP 0-9-1 copy
/// the parts without decoding them. ``EnvelopeHead`` writes it and ``MessageView`` reads it.
///
///     u8   origin             1 for a published message. 1 + N for a dead letter: the broker itself wrote the first N
///                             entries of its header `x-death`.
///     …    further keys       only if the first byte is 0: the origin, a u32 length, and `ExtraRoutingKeys`
///     u8   length, exchange   a short string, as in `basic.deliver`
///     u8   length, key        a short string, as in `basic.deliver`
///     u32  length, properties a little-endian length, then the property flags and list as the publisher sent them
///     …    body               the rest
///
/// No origin is 0, so this layout never starts with `00 00`. That prefix is the escape for other formats, and is
/// followed by a format byte. See ``MessageFormat``.
@usableFromInline enum Envelope {
    /// A first byte that announces `ExtraRoutingKeys` or, if it is repeated, another format.
    @inlinable static var escape: UInt8 { 0 }
    /// The origin of a message as a publisher sent it.
    @inlinable static var published: UInt8 { 1 }
}

extension ByteWriter {
    /// Starts an envelope, up to its origin.
    @inlinable @inline(__always)
    mutating func writeEscape(for format: MessageFormat) {
        guard format != .amqp091 else { return }
        write(UInt16(0))
        write(format.rawValue)
    }
}

/// What the properties and the body of an envelope hold. The raw value is the format byte after the escape.
public enum MessageFormat: UInt8, Sendable {
    /// The properties and the body of AMQP 0-9-1. An envelope in this format has no escape.
    case amqp091 = 0
    /// The body is a whole AMQP 1.0 message, as it arrived. The properties are the *broker's properties*: the fields of
    /// the message that queues act on, and the headers that the broker has set since. They take precedence over the
    /// message's own sections. The formats 1 to 3 are those of streams.
    case amqp10 = 4
}

/// Why a stored message cannot be read. A reader must leave such a message in its queue.
public enum UnreadableMessage: Error, Hashable, Sendable, CustomStringConvertible {
    /// The message has the format with this number, which only a newer release can read.
    case unknownFormat(UInt8)
    /// The bytes are not a valid envelope.
    case malformed(DecodingFailure)

    /// The reason, for a log line.
    public var description: String {
        switch self {
        case .unknownFormat(let format): "unknown format \(format)"
        case .malformed(.truncated): "truncated envelope"
        case .malformed(.invalid(let field)): "invalid \(field)"
        }
    }
}
