import Primitives

/// Dead-lettered messages that the broker's forwarding consumer holds but cannot publish to their target at present.
/// They do not count against that consumer's prefetch limit.
public struct BlockedDeadLetters: Hashable, Sendable {
    public var count: Int
    /// The total body size of the dead letters that cannot be forwarded.
    public var bytes: Int
    /// The name of one target queue that is not accepting the dead letters.
    public var queue: String?
    /// The routing key of a dead letter that matches no queue.
    public var routingKey: String?
    /// Whether a full MQTT session has refused a dead letter. Requires `queue_rules_9`.
    public var hasFullSession = false

    public init(count: Int = 0, bytes: Int = 0, queue: String? = nil, routingKey: String? = nil) {
        self.count = count
        self.bytes = bytes
        self.queue = queue
        self.routingKey = routingKey
    }

    /// Returns the unforwardable dead letters in excess of `prefetch`. They count against the queue's length limits.
    func excess(over prefetch: Int) -> (count: Int, bytes: Int) {
        count > prefetch ? (count - prefetch, bytes / count * (count - prefetch)) : (0, 0)
    }
}

extension BlockedDeadLetters {
    private static let marker: UInt8 = 0x42

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(count))
        writer.writeVarint(UInt64(bytes))
        writer.write(UInt8(queue == nil ? 0 : 1) | UInt8(routingKey == nil ? 0 : 2) | UInt8(hasFullSession ? 4 : 0))
        if let queue { writer.writeLengthPrefixed(queue) }
        if let routingKey { writer.writeLengthPrefixed(routingKey) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(count: try reader.readTotal(), bytes: try reader.readTotal())
        let flags = try reader.read(UInt8.self)
        guard flags < 8 else { throw .invalid("flags") }
        hasFullSession = flags & 4 != 0
        if flags & 1 != 0 { queue = try BlockedDeadLetters.readName(&reader) }
        if flags & 2 != 0 { routingKey = try BlockedDeadLetters.readName(&reader) }
    }

    private static func readName(_ reader: inout ByteReader) throws(DecodingFailure) -> String {
        let name = try reader.readString(limit: CommandLimits.tag)
        // Check the length again: decoding replaces invalid UTF-8 with longer characters, and snapshots limit names.
        guard name.utf8.count <= CommandLimits.tag else { throw .invalid("name") }
        return name
    }

    /// Writes the snapshot section about dead letters that cannot be forwarded, if there are any.
    func encodeSection(into writer: inout ByteWriter) {
        guard count > 0 else { return }
        writer.write(BlockedDeadLetters.marker)
        encode(into: &writer)
    }

    mutating func restoreSection(_ reader: inout ByteReader) throws(DecodingFailure) {
        guard reader.skipMarker(BlockedDeadLetters.marker) else { return }
        self = try BlockedDeadLetters(decoding: &reader)
        guard count > 0 else { throw .invalid("blocked letters") }
    }
}
