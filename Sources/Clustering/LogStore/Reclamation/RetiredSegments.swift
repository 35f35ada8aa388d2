import Primitives

/// Consecutive segments that compaction has removed. Recovery treats any other missing segment as data loss.
struct RetiredRange: Hashable, Sendable {
    var first: UInt32
    var last: UInt32
    /// The sequence numbers of the first and last log frames that the removed segments held.
    var firstFrame: UInt64
    var lastFrame: UInt64
    /// The header checksum of the last removed log frame. The next frame repeats it, forming a chain.
    var lastChecksum: UInt32
    /// The number of the segment that follows the removed ones in the log.
    var next: UInt32

    static let encodedSize = 32

    func contains(_ segment: UInt32) -> Bool { first <= segment && segment <= last }

    func encode(into writer: inout ByteWriter) {
        writer.write(first)
        writer.write(last)
        writer.write(firstFrame)
        writer.write(lastFrame)
        writer.write(lastChecksum)
        writer.write(next)
    }
}

extension RetiredRange {
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        first = try reader.read()
        last = try reader.read()
        firstFrame = try reader.read()
        lastFrame = try reader.read()
        lastChecksum = try reader.read()
        next = try reader.read()
        guard first >= 1, first <= last, last < next, next <= CounterBound.segment,
            firstFrame >= 1, firstFrame <= lastFrame, lastFrame <= CounterBound.stored
        else { throw .invalid("retired range") }
    }
}

extension [RetiredRange] {
    /// The range that holds a segment; the ranges are ascending and disjoint.
    func range(of segment: UInt32) -> RetiredRange? {
        let found = partitioningIndex { $0.last >= segment }
        return found < count && self[found].first <= segment ? self[found] : nil
    }

    /// Returns the first segment at or after `segment` that compaction has not removed.
    func existing(from segment: UInt32) -> UInt32 {
        var segment = segment
        while let range = range(of: segment) { segment = range.next }
        return segment
    }

    /// Returns the first gap in the segment numbers that compaction does not explain. This finds a lost active segment
    /// even if no other segment's footer names it as the next one.
    func gap(in numbers: [UInt32]) -> UInt32? {
        var expected = existing(from: 1)
        for number in numbers where range(of: number) == nil {
            if number != expected { return expected }
            expected = existing(from: number + 1)
        }
        return nil
    }

    /// Inserts a range that overlaps no other, and merges it with adjacent ranges.
    mutating func insert(_ range: RetiredRange) {
        var position = firstIndex { $0.first > range.first } ?? count
        var range = range
        if position > 0, self[position - 1].next == range.first, self[position - 1].lastFrame + 1 == range.firstFrame {
            position -= 1
            range.first = self[position].first
            range.firstFrame = self[position].firstFrame
            remove(at: position)
        }
        if position < count, range.next == self[position].first, range.lastFrame + 1 == self[position].firstFrame {
            range.last = self[position].last
            range.lastFrame = self[position].lastFrame
            range.lastChecksum = self[position].lastChecksum
            range.next = self[position].next
            remove(at: position)
        }
        insert(range, at: position)
    }
}
