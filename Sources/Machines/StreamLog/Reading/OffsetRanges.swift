import Primitives

/// A set of offsets that form few ranges.
package struct OffsetRanges: Hashable, Sendable {
    /// The ranges: ascending, nonempty, disjoint and not adjacent.
    package private(set) var ranges: [Range<UInt64>] = []

    package init(_ ranges: [Range<UInt64>] = []) { for range in ranges { insert(range) } }

    package var isEmpty: Bool { ranges.isEmpty }
    package var count: UInt64 { ranges.reduce(0) { $0 + ($1.upperBound - $1.lowerBound) } }

    /// Returns the range that holds `offset`, or else the next one.
    package func range(from offset: UInt64) -> Range<UInt64>? {
        let index = ranges.partitioningIndex { $0.upperBound > offset }
        return index < ranges.count ? ranges[index] : nil
    }

    package func contains(_ offsets: Range<UInt64>) -> Bool {
        range(from: offsets.lowerBound).map { offsets.clamped(to: $0) == offsets } ?? false
    }

    package mutating func insert(_ offsets: Range<UInt64>) {
        guard !offsets.isEmpty else { return }
        let start = ranges.partitioningIndex { $0.upperBound >= offsets.lowerBound }
        let end = ranges.partitioningIndex { $0.lowerBound > offsets.upperBound }
        let overlappingRanges = ranges[start..<end]
        let lower = min(offsets.lowerBound, overlappingRanges.first?.lowerBound ?? .max)
        ranges.replaceSubrange(
            start..<end, with: [lower..<max(offsets.upperBound, overlappingRanges.last?.upperBound ?? 0)])
    }

    package func subtracting(_ other: OffsetRanges) -> OffsetRanges {
        var rest = OffsetRanges()
        for range in ranges {
            var start = range.lowerBound
            while start < range.upperBound {
                let excludedRange = other.range(from: start) ?? range.upperBound..<range.upperBound
                rest.insert(start..<max(start, min(excludedRange.lowerBound, range.upperBound)))
                start = excludedRange.upperBound
            }
        }
        return rest
    }
}

extension OffsetRanges: CustomStringConvertible {
    /// The first few ranges, each with its last offset.
    package var description: String {
        let descriptions = ranges.prefix(10).map { "\($0.lowerBound) to \($0.upperBound - 1)" }
        return descriptions.joined(separator: ", ") + (ranges.count > descriptions.count ? ", …" : "")
    }
}

extension ByteWriter {
    mutating func write(_ offsets: Range<UInt64>) {
        writeVarint(offsets.lowerBound)
        writeVarint(offsets.upperBound)
    }
}

extension ByteReader {
    mutating func readOffsets() throws(DecodingFailure) -> Range<UInt64> {
        let (start, end) = (try readOffset(), try readOffset())
        guard start <= end else { throw .invalid("range of offsets") }
        return start..<end
    }
}
