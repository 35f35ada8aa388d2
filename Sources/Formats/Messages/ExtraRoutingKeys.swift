public import Primitives

/// The routing information for a message's dead letters that its headers do not hold.
///
/// Layout: a u8 that is 1 if `ignoresCCHeader` is set, a varint count, then each hidden key after its varint length.
public struct ExtraRoutingKeys: Hashable, Sendable {
    /// The maximum number of keys, and the maximum key length, when decoding.
    private static let limit = 1 << 16

    /// The keys of the header `BCC`, which is removed before the message is stored.
    public var hidden: [Bytes]
    /// Whether the message was dead-lettered with its queue's routing key, so that `CC` no longer routes it.
    public var ignoresCCHeader: Bool

    /// Creates the keys of one message.
    public init(hidden: [Bytes], ignoresCCHeader: Bool = false) {
        self.hidden = hidden
        self.ignoresCCHeader = ignoresCCHeader
    }

    @usableFromInline func encoded() -> Bytes {
        var writer = ByteWriter()
        writer.write(UInt8(ignoresCCHeader ? 1 : 0))
        writer.writeVarint(UInt64(hidden.count))
        for key in hidden { writer.writeLengthPrefixed(key) }
        return writer.take()
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let flags = try reader.read(UInt8.self)
        guard flags < 2 else { throw .invalid("further keys") }
        ignoresCCHeader = flags == 1
        let count = try reader.readVarint()
        guard count <= ExtraRoutingKeys.limit else { throw .invalid("further keys") }
        hidden = []
        for _ in 0..<count {
            hidden.append(Bytes(copying: try reader.readLengthPrefixed(limit: ExtraRoutingKeys.limit)))
        }
    }
}
