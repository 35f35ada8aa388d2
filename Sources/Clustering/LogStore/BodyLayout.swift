package import Primitives

/// The position and checksum of each message body in one entry, in 8 bytes per body. Positions are relative to the
/// entry, so they stay valid when compaction moves it.
package struct BodyLayout: Sendable {
    /// Builds the layout from an entry's command headers, whose format only the state machine knows.
    package typealias Parser = @Sendable (_ headers: Bytes, _ bodiesLength: Int) -> BodyLayout

    package var timestamp = WallTime.zero
    private let start: Int
    private var bodies: [(end: UInt32, checksum: UInt32)] = []

    package init(headersLength: Int, capacity: Int) {
        start = EntryHeader.size + headersLength
        bodies.reserveCapacity(capacity)
    }

    package var count: Int { bodies.count }
    /// The layout's memory use in bytes, including an estimate of the cache's overhead.
    package var byteCount: Int { 160 + 8 * bodies.count }

    /// Adds the next body. `end` counts from the start of the first body.
    package mutating func append(end: Int, checksum: UInt32) { bodies.append((UInt32(end), checksum)) }

    /// The bytes of consecutive bodies within the encoded entry; nil unless the entry has all of them.
    package func range(of ordinals: Range<Int>) -> Range<Int>? {
        guard !ordinals.isEmpty, ordinals.lowerBound >= 0, ordinals.upperBound <= count else { return nil }
        return offset(of: ordinals.lowerBound)..<offset(of: ordinals.upperBound)
    }

    /// Describes `bytes`, which are the entry's bytes in `range(of: ordinals)`.
    package func run(_ ordinals: Range<Int>, bytes: Bytes) -> BodyRun {
        let lengths: [Int] = ordinals.count == 1 ? [] : ordinals.map { offset(of: $0 + 1) - offset(of: $0) }
        return BodyRun(bytes: bytes, lengths: lengths, timestamp: timestamp)
    }

    /// Whether the bytes that were read for `range(of: ordinals)` are complete and match each body's checksum.
    func verifies(_ ordinals: Range<Int>, bytes: Bytes) -> Bool {
        let base = offset(of: ordinals.lowerBound)
        guard bytes.count == offset(of: ordinals.upperBound) - base else { return false }
        return ordinals.allSatisfy { ordinal in
            let (from, to) = (offset(of: ordinal) - base, offset(of: ordinal + 1) - base)
            return CRC32C.checksum(bytes[from..<to]) == bodies[ordinal].checksum
        }
    }

    private func offset(of ordinal: Int) -> Int { ordinal == 0 ? start : start + Int(bodies[ordinal - 1].end) }
}

/// Consecutive message bodies of one entry.
package struct BodyRun: Sendable {
    package let bytes: Bytes
    /// The length of each body; empty if there is only one.
    package let lengths: [Int]
    /// The timestamp of the entry that holds the bodies.
    package let timestamp: WallTime
}

/// Identifies consecutive message bodies in a group's log, by entry and position within the entry.
package struct BodyRange: Hashable, Sendable {
    package let index: LogIndex
    package let ordinals: Range<Int>

    package init(index: LogIndex, ordinals: Range<Int>) {
        self.index = index
        self.ordinals = ordinals
    }
}
