import Primitives

/// Numbers above its ``DeadLetterFloor`` that a source queue has settled. A blocked dead letter keeps the floor from
/// rising, so without them a target would remember a gap for each later letter that went to another queue.
public struct SettledDeadLetters: Hashable, Sendable {
    public static let rangeLimit = 128

    let publisher: UInt64
    let floor: DeadLetterFloor
    /// Ascending, and at most `rangeLimit`.
    let ranges: [Range<UInt64>]

    /// Takes the highest ranges of `numbers`. Targets have closed the gaps in lower ones after earlier reports.
    /// - Returns: nil if the floor covers all of the numbers.
    public init?(_ numbers: RangeSet<UInt64>, above floor: DeadLetterFloor, of publisher: UInt64) {
        ranges = numbers.ranges.suffix(SettledDeadLetters.rangeLimit).filter { $0.upperBound > floor.number }
        guard !ranges.isEmpty else { return nil }
        self.publisher = publisher
        self.floor = floor
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(publisher)
        floor.encode(into: &writer)
        writer.write(ranges: ranges)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        publisher = try reader.read(UInt64.self)
        floor = try DeadLetterFloor(decoding: &reader)
        ranges = try reader.readRanges(limit: SettledDeadLetters.rangeLimit)
    }
}

extension ByteWriter {
    /// Writes the count of ascending, non-adjacent ranges, and for each its distance from the last one and its length.
    mutating func write(ranges: some Collection<Range<UInt64>>) {
        writeVarint(UInt64(ranges.count))
        var end: UInt64 = 0
        for range in ranges {
            writeVarint(range.lowerBound - end)
            writeVarint(range.upperBound - range.lowerBound)
            end = range.upperBound
        }
    }
}

extension ByteReader {
    /// Reads at least one range.
    mutating func readRanges(limit: Int = .max) throws(DecodingFailure) -> [Range<UInt64>] {
        let count = try readCount(ofSize: 2)
        guard (1...limit).contains(count) else { throw .invalid("number of ranges") }
        var ranges: [Range<UInt64>] = []
        for _ in 0..<count {
            let end = ranges.last?.upperBound ?? 0
            let (distance, length) = (try readVarint(), try readVarint())
            guard distance > 0 || ranges.isEmpty, length > 0, distance <= .max - end, length <= .max - end - distance
            else { throw .invalid("range") }
            ranges.append(end + distance..<end + distance + length)
        }
        return ranges
    }
}
