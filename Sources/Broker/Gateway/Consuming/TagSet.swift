import Primitives

/// A set of delivery tags, kept as ordered ranges. A lookup takes logarithmic time.
package struct TagSet {
    /// Ascending. No two ranges overlap or touch.
    package private(set) var ranges: [ClosedRange<UInt64>] = []

    package init() {}

    package var isEmpty: Bool { ranges.isEmpty }

    package func overlaps(_ tags: ClosedRange<UInt64>) -> Bool { !indices(of: tags).isEmpty }

    package func intersection(_ tags: ClosedRange<UInt64>) -> [ClosedRange<UInt64>] {
        ranges[indices(of: tags)].map { $0.clamped(to: tags) }
    }

    package func gaps(in tags: ClosedRange<UInt64>) -> [ClosedRange<UInt64>] { tags.subtracting(intersection(tags)) }

    package mutating func insert(_ tags: ClosedRange<UInt64>) {
        let merged = indices(of: max(tags.lowerBound, 1) - 1...min(tags.upperBound, .max - 1) + 1)
        guard !merged.isEmpty else { return ranges.insert(tags, at: merged.lowerBound) }
        let first = min(tags.lowerBound, ranges[merged.lowerBound].lowerBound)
        ranges[merged.lowerBound] = first...max(tags.upperBound, ranges[merged.upperBound - 1].upperBound)
        ranges.removeSubrange(merged.dropFirst())
    }

    mutating func removeFirstRanges(_ count: Int) { ranges.removeFirst(count) }

    /// Returns the positions of the ranges that overlap `tags`. If there are none, it is where `tags` belongs.
    private func indices(of tags: ClosedRange<UInt64>) -> Range<Int> {
        let first = ranges.partitioningIndex { $0.upperBound >= tags.lowerBound }
        return first..<ranges.partitioningIndex { $0.lowerBound > tags.upperBound }
    }
}
