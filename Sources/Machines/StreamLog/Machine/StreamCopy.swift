import Primitives

/// The progress of copying records into a stream from a *source*: a RabbitMQ stream, or an archive in a backup.
///
/// Copied records keep their source offsets until a client publishes to this stream. The source may go on to use the
/// following offsets, and a consumer may arrive here with one of them. The stream therefore skips `reserve` offsets at
/// that point, so that such a consumer resumes at the client's first message. Later copies get new offsets.
package struct StreamCopy: Sendable {
    /// More offsets than a source will use during a migration, yet few enough to be exact as JavaScript numbers.
    package static let reserve: UInt64 = 1_000_000_000_000

    /// The source's offset of the next record to copy.
    package internal(set) var nextOffset: UInt64 = 0
    /// Whether the stream has records that are not copies.
    var hasClientRecords = false
    /// Whether the source may still receive new records.
    var isOpen = false
    var hasSkippedReserve = false
    /// Whether the copy may still raise publishers' sequences. False once a publisher may have read its sequence,
    /// because the messages that it numbers from there would then be dropped as duplicates.
    package internal(set) var takesSequences = true
    /// The newest time that the source has given to a copied chunk.
    var time = WallTime.zero
    /// The consumers' stored offsets as last copied. If the stream's own value differs, a client has changed it.
    var storedOffsets = NamedNumbers(limit: StreamState.storedOffsetLimit)

    init() {}

    mutating func close() {
        isOpen = false
        takesSequences = false
        storedOffsets = NamedNumbers(limit: StreamState.storedOffsetLimit)
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(nextOffset)
        writer.writeVarint(time.milliseconds)
        for flag in [hasClientRecords, isOpen, hasSkippedReserve, takesSequences] {
            writer.write(flag ? 1 : 0 as UInt8)
        }
        storedOffsets.encode(into: &writer)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        nextOffset = try reader.readOffset()
        time = WallTime(milliseconds: try reader.readVarint())
        hasClientRecords = try reader.readBool()
        isOpen = try reader.readBool()
        hasSkippedReserve = try reader.readBool()
        takesSequences = try reader.readBool()
        try storedOffsets.restore(from: &reader)
    }
}

/// A step of a `StreamCopy`. Its records arrive as `RestoredChunk`s.
package enum StreamCopyCommand: Hashable, Sendable {
    /// Starts a copy if the stream is empty and has none, and says whether the source may still get records.
    case begin(isOpen: Bool)
    /// Fails unless the copy has reached this offset of the source.
    case check(offset: UInt64)
    /// Stores a consumer's offset, unless a client has stored another one here.
    case storeOffset(name: String, offset: UInt64)
    /// Raises a publisher's sequence. Ignored until the copy has reached `at`, so that it covers no missing message.
    case raiseSequence(reference: String, id: UInt64, at: UInt64)
    /// Makes the copy ignore `raiseSequence` from now on.
    case freezeSequences

    func encode(into writer: inout ByteWriter) {
        func write(_ tag: UInt8, _ name: String?, _ number: UInt64?) {
            writer.write(tag)
            if let name { writer.writeLengthPrefixed(name) }
            if let number { writer.writeVarint(number) }
        }
        switch self {
        case .begin(let isOpen): write(1, nil, isOpen ? 1 : 0)
        case .check(let offset): write(2, nil, offset)
        case .storeOffset(let name, let offset): write(3, name, offset)
        case .raiseSequence(let reference, let id, let offset):
            write(4, reference, id)
            writer.writeVarint(offset)
        case .freezeSequences: write(5, nil, nil)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .begin(isOpen: try reader.readVarint() != 0)
        case 2: self = .check(offset: try reader.readVarint())
        case 3: self = .storeOffset(name: try reader.readName(), offset: try reader.readVarint())
        case 4:
            self = .raiseSequence(
                reference: try reader.readName(), id: try reader.readVarint(), at: try reader.readVarint())
        case 5: self = .freezeSequences
        default: throw .invalid("stream copy command")
        }
    }
}
