public import Primitives

public struct ConsumerOptions: Hashable, Sendable {
    /// The maximum number of unsettled messages; 0 selects the queue's default.
    public var prefetch: UInt32
    /// Whether the client's node acknowledges each message after writing it to the socket. Until then, the queue tracks
    /// the message as unacknowledged.
    public var autoAck: Bool
    /// Whether the consumer must be the only one.
    public var exclusive: Bool
    /// Consumers of a higher priority are served first, as long as they have credit.
    public var priority: Int32
    /// The consumer tag, used for display; at most 1,024 bytes of UTF-8.
    public var tag: String
    /// Whether this is the dead-letter consumer, which receives the queue's dead letters in order to forward them. A
    /// queue has one at a time, and does not include it in its consumer count.
    public var takesDeadLetters: Bool
    /// The ID of the shovel or federation link that consumes; 0 for other consumers. Such a consumer replaces earlier
    /// ones with the same ID, and is told its messages' log positions.
    public var link: UInt64 = 0
    /// Whether AMQP 1.0 link credit limits the deliveries to the consumer.
    public var usesCredit = false

    public init(
        prefetch: UInt32 = 0, autoAck: Bool = false, exclusive: Bool = false, priority: Int32 = 0, tag: String = "",
        takesDeadLetters: Bool = false
    ) {
        self.prefetch = prefetch
        self.autoAck = autoAck
        self.exclusive = exclusive
        self.priority = priority
        self.tag = tag
        self.takesDeadLetters = takesDeadLetters
    }

    /// The flags byte of the command header: 1 autoAck, 2 exclusive, 4 takesDeadLetters, 32 link, 64 usesCredit.
    var flags: UInt8 {
        let basicFlags: UInt8 = (autoAck ? 1 : 0) | (exclusive ? 2 : 0) | (takesDeadLetters ? 4 : 0)
        return basicFlags | (link != 0 ? 32 : 0) | (usesCredit ? 64 : 0)
    }
}

extension ConsumerOptions {
    /// Writes the flags (u8), prefetch (varint), priority (i32), tag (varint length, UTF-8) and, for a shovel or
    /// federation link, its ID (u64).
    public func encode(into writer: inout ByteWriter) {
        writer.write(flags)
        writer.writeVarint(UInt64(prefetch))
        writer.write(priority)
        writer.writeLengthPrefixed(tag)
        if link != 0 { writer.write(link) }
    }

    public init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let flags = try reader.read(UInt8.self)
        guard flags & ~(32 | 64) < 8 else { throw .invalid("consumer flags") }
        let prefetch = try reader.readVarint32("prefetch")
        let priority = try reader.read(Int32.self)
        let tag = try reader.readString(limit: CommandLimits.tag)
        self.init(
            prefetch: prefetch, autoAck: flags & 1 != 0, exclusive: flags & 2 != 0, priority: priority, tag: tag,
            takesDeadLetters: flags & 4 != 0)
        usesCredit = flags & 64 != 0
        if flags & 32 != 0 { try readLink(from: &reader) }
    }

    mutating func readLink(from reader: inout ByteReader) throws(DecodingFailure) {
        link = try reader.read()
        guard link != 0, !takesDeadLetters else { throw .invalid("consumer's link") }
    }
}
