package import Primitives

/// A consistent view of a stream after one log entry: the publishers' sequences cover exactly the records in `offsets`.
package struct StreamCheckpoint: Sendable {
    package let offsets: Range<UInt64>
    /// The source's offset of the next record to copy; nil if the stream is not a copy.
    package let copiedOffset: UInt64?
    /// The newest source timestamp of a copied chunk.
    package let copiedTime: WallTime
    package let storedOffsets: [NamedNumber]
    package let sequences: [NamedNumber]

    /// - Parameter withNames: false leaves the stored offsets and the sequences out.
    package init(_ state: borrowing StreamState, withNames: Bool) {
        offsets = state.firstOffset..<state.nextOffset
        copiedOffset = state.copying?.nextOffset
        copiedTime = state.copying?.time ?? .zero
        (storedOffsets, sequences) = withNames ? (state.storedOffsets.all, state.sequences.all) : ([], [])
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(offsets.lowerBound)
        writer.writeVarint(offsets.upperBound)
        writer.writeOptionalVarint(copiedOffset)
        writer.writeVarint(copiedTime.milliseconds)
        for list in [storedOffsets, sequences] {
            writer.writeVarint(UInt64(list.count))
            for item in list {
                writer.writeLengthPrefixed(item.name)
                writer.writeVarint(item.value)
            }
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        func readNamedNumber(_ reader: inout ByteReader) throws(DecodingFailure) -> NamedNumber {
            NamedNumber(name: try reader.readString(), value: try reader.readVarint())
        }
        let (first, next) = (try reader.readOffset(), try reader.readOffset())
        guard first <= next else { throw .invalid("stream offsets") }
        offsets = first..<next
        copiedOffset = try reader.readOptionalVarint()
        copiedTime = WallTime(milliseconds: try reader.readVarint())
        storedOffsets = try reader.readList(readNamedNumber)
        sequences = try reader.readList(readNamedNumber)
    }
}
