import Primitives

/// The dead letters that their consumer holds and cannot publish at present. They do not count against its prefetch.
public struct BlockedLetters: Hashable, Sendable {
    /// The number of blocked dead letters.
    public var count: Int
    /// The size of their bodies.
    public var bytes: Int
    /// The name of a queue for which some of them wait.
    public var queue: String?
    /// The routing key of a letter that matches no queue.
    public var routingKey: String?

    /// A report with all its fields.
    public init(count: Int = 0, bytes: Int = 0, queue: String? = nil, routingKey: String? = nil) {
        self.count = count
        self.bytes = bytes
        self.queue = queue
        self.routingKey = routingKey
    }

    /// The letters beyond the consumer's prefetch. They count against the queue's limits, like undelivered ones.
    func excess(over prefetch: Int) -> (count: Int, bytes: Int) {
        count > prefetch ? (count - prefetch, bytes / count * (count - prefetch)) : (0, 0)
    }
}

extension BlockedLetters {
    private static let marker: UInt8 = 0x42

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(count))
        writer.writeVarint(UInt64(bytes))
        writer.write(UInt8(queue == nil ? 0 : 1) | UInt8(routingKey == nil ? 0 : 2))
        if let queue { writer.writeLengthPrefixed(queue) }
        if let routingKey { writer.writeLengthPrefixed(routingKey) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(count: try reader.readTotal(), bytes: try reader.readTotal())
        let flags = try reader.read(UInt8.self)
        guard flags < 4 else { throw .invalid("flags") }
        if flags & 1 != 0 { queue = try BlockedLetters.readName(&reader) }
        if flags & 2 != 0 { routingKey = try BlockedLetters.readName(&reader) }
    }

    private static func readName(_ reader: inout ByteReader) throws(DecodingFailure) -> String {
        let name = try reader.readString(limit: CommandLimits.tag)
        // Replacing invalid UTF-8 lengthens a name, and it must still fit into a snapshot.
        guard name.utf8.count <= CommandLimits.tag else { throw .invalid("name") }
        return name
    }

    /// Writes the section of a snapshot, unless no letter is blocked.
    func encodeSection(into writer: inout ByteWriter) {
        guard count > 0 else { return }
        writer.write(BlockedLetters.marker)
        encode(into: &writer)
    }

    mutating func restoreSection(_ reader: inout ByteReader) throws(DecodingFailure) {
        var ahead = reader
        guard !ahead.isAtEnd, try ahead.read(UInt8.self) == BlockedLetters.marker else { return }
        reader = ahead
        self = try BlockedLetters(decoding: &reader)
        guard count > 0 else { throw .invalid("blocked letters") }
    }
}
