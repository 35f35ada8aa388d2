package import Primitives

/// The name of a segment file or of its index: `stream-GROUP-SEQUENCE-FIRST[-LIMIT].seg` or `.idx`, in decimal. A
/// segment that refers to the node log also has a hard link to that log segment,
/// `stream-GROUP-SEQUENCE-FIRST-LOG.shared`.
package struct StreamFileName: Hashable, Sendable {
    private static let prefix = "stream-"

    package let group: GroupID
    /// Distinguishes the segments of a stream, which may overlap. A later file has a higher number.
    package let sequence: UInt64
    package let firstOffset: UInt64
    /// The records from this offset on were discarded. A segment is truncated by renaming it, which is atomic.
    var limit: UInt64?
    /// The log segment to which the blocks may refer.
    var logSegment: UInt32?

    init(group: GroupID, sequence: UInt64, firstOffset: UInt64) {
        self.group = group
        self.sequence = sequence
        self.firstOffset = firstOffset
    }

    /// The name of the empty marker file that records a trim. It has sequence 0, which no real segment uses.
    init(trimMarkOf group: GroupID, at offset: UInt64) { self.init(group: group, sequence: 0, firstOffset: offset) }

    var isTrimMark: Bool { sequence == 0 && limit == nil }

    package init?(_ name: String) {
        guard name.hasPrefix(Self.prefix) else { return nil }
        let fields = name.dropFirst(Self.prefix.count).prefix { $0 != "." }
        let numbers = fields.split(separator: "-").compactMap { UInt64($0) }
        guard numbers.count >= 3, numbers.dropFirst().allSatisfy({ $0 <= StreamChunk.offsetLimit }) else { return nil }
        self.init(group: GroupID(numbers[0]), sequence: numbers[1], firstOffset: numbers[2])
        if numbers.count > 3 {
            if name.hasSuffix(".shared") { logSegment = UInt32(exactly: numbers[3]) } else { limit = numbers[3] }
        }
        guard name == segment || name == index || name == link else { return nil }
    }

    private var stem: String { "\(Self.prefix)\(group.rawValue)-\(sequence)-\(firstOffset)" }
    package var segment: String { limit.map { "\(stem)-\($0).seg" } ?? "\(stem).seg" }
    var index: String { "\(stem).idx" }
    var link: String? { logSegment.map { "\(stem)-\($0).shared" } }
    var version: UInt32 { logSegment == nil ? 1 : SegmentFileHeader.sharedVersion }

    /// Returns a checksum seed that makes bytes invalid in any other file and at any other position.
    func seed(at position: Int) -> UInt32 {
        let words = (group.rawValue.littleEndian, sequence.littleEndian, UInt64(position).littleEndian)
        return withUnsafeBytes(of: words) { CRC32C.checksum($0) }
    }

    /// Returns the segments of each stream, oldest first. An index or link without a segment file counts as a segment.
    static func segments(among names: [String]) -> [GroupID: [StreamFileName]] {
        var byIndex: [String: StreamFileName] = [:]
        for name in names.compactMap(StreamFileName.init) {
            var merged = byIndex[name.index] ?? name
            if name.limit ?? .max < merged.limit ?? .max { merged.limit = name.limit }
            merged.logSegment = merged.logSegment ?? name.logSegment
            byIndex[name.index] = merged
        }
        let sorted = byIndex.values.sorted { ($0.sequence, $0.firstOffset) < ($1.sequence, $1.firstOffset) }
        return Dictionary(grouping: sorted, by: \.group)
    }
}
