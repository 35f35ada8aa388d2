package import Primitives

/// A problem found by ``StoreInspection/verify()`` or by a scrub.
package struct StoreProblem: Hashable, Sendable, CustomStringConvertible {
    /// The segment's number; nil for the file `store`.
    package var segment: UInt32?
    /// The offset in the file, or nil if unknown.
    package var offset: Int?
    /// The group of the affected record, if any.
    package var group: GroupID?
    /// The index of the affected entry or snapshot, if any.
    package var index: LogIndex?
    package var what: String

    init(_ what: String, segment: UInt32? = nil, offset: Int? = nil, group: GroupID? = nil, index: LogIndex? = nil) {
        self.what = what
        self.segment = segment
        self.offset = offset
        self.group = group
        self.index = index
    }

    /// One line with the location followed by the problem.
    package var description: String {
        let location = [
            segment.map { "segment \($0)" } ?? "store", offset.map { "offset \($0)" },
            group.map { "group \($0.rawValue)" }, index.map { "index \($0.rawValue)" },
        ]
        return location.compactMap { $0 }.joined(separator: ", ") + ": " + what
    }
}

/// What ``StoreInspection/verify()`` read and found.
package struct StoreVerification: Sendable {
    package var problems: [StoreProblem] = []
    /// Data that was written but never acknowledged. Torn tails are harmless, and the next start clears them.
    package var tornTails: [StoreProblem] = []
    /// Segment files with an intact header.
    package var segments = 0
    package var frames = 0
    /// Records in those frames, counting each entry separately.
    package var records = 0
    /// Bytes of headers, frames, footers and the file `store` that were read and compared with their checksums.
    package var bytes = 0
}
