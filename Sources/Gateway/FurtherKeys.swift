package import Primitives

/// What a message's headers do not say of the keys that its dead letters are routed by. Written since
/// `ClusterFeature.deadLettersBeforeDeletion`.
///
/// Layout: u8 1 when the header `CC` counts no more, varint count, then each key with its length as a varint.
package struct FurtherKeys: Hashable, Sendable {
    /// The first byte of an envelope that has them; its origin follows.
    static let origin: UInt8 = 0
    /// No content header has room for more.
    private static let limit = 1 << 16

    /// The keys of the header `BCC`, which no reader gets to see.
    package var hidden: [Bytes]
    /// The message came as a dead letter with a key that its queue had named: the header `CC` only tells of the past.
    package var replaceCopies: Bool

    package init(hidden: [Bytes], replaceCopies: Bool = false) {
        self.hidden = hidden
        self.replaceCopies = replaceCopies
    }

    func encoded() -> Bytes {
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
