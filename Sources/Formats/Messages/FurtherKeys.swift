public import Primitives

/// The routing information for a message's dead letters that its headers do not hold. Written since
/// `ClusterFeature.deadLettersBeforeDeletion`.
///
/// Layout: a u8 that is 1 if `replaceCopies` is set, a varint count, then each hidden key with its length as a varint.
public struct FurtherKeys: Hashable, Sendable {
    /// The maximum number of keys, and the maximum key length, when decoding.
    private static let limit = 1 << 16

    /// The keys of the header `BCC`, which is removed before the message is stored.
    public var hidden: [Bytes]
    /// Whether the message was dead-lettered with its queue's routing key, so that `CC` no longer routes it.
    public var replaceCopies: Bool

    /// Creates the keys of one message.
    public init(hidden: [Bytes], replaceCopies: Bool = false) {
        self.hidden = hidden
        self.replaceCopies = replaceCopies
    }

    @usableFromInline func encoded() -> Bytes {
        var writer = ByteWriter()
        writer.write(UInt8(replaceCopies ? 1 : 0))
        writer.writeVarint(UInt64(hidden.count))
        for key in hidden { writer.writeLengthPrefixed(key) }
        return writer.take()
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let flags = try reader.read(UInt8.self)
        guard flags < 2 else { throw .invalid("further keys") }
        replaceCopies = flags == 1
        let count = try reader.readVarint()
        guard count <= FurtherKeys.limit else { throw .invalid("further keys") }
        hidden = []
        for _ in 0..<count { hidden.append(Bytes(copying: try reader.readLengthPrefixed(limit: FurtherKeys.limit))) }
    }
}
