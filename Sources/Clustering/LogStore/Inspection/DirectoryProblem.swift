package import Primitives

/// Damage in a data directory, found by offline verification or by the background checksum scrub.
package struct DirectoryProblem: Hashable, Sendable, CustomStringConvertible {
    /// The number of the damaged segment, or nil if the problem is in the data directory's identity file.
    package var segment: UInt32?
    /// The offset in the file, or nil if unknown.
    package var offset: Int?
    package var group: GroupID?
    /// The index of the affected entry or snapshot, if any.
    package var index: LogIndex?
    package var what: String

    package init(
        _ what: String, segment: UInt32? = nil, offset: Int? = nil, group: GroupID? = nil, index: LogIndex? = nil
    ) {
        self.what = what
        self.segment = segment
        self.offset = offset
        self.group = group
        self.index = index
    }

    package var description: String {
        let location = [
            segment.map { "segment \($0)" } ?? "store", offset.map { "offset \($0)" },
            group.map { "group \($0.rawValue)" }, index.map { "index \($0.rawValue)" },
        ]
        return location.compactMap { $0 }.joined(separator: ", ") + ": " + what
    }
}

package struct DirectoryVerification: Sendable {
    package var problems: [DirectoryProblem] = []
    /// Data that was written but never acknowledged. Torn tails are harmless, and the next start clears them.
    package var tornTails: [DirectoryProblem] = []
    /// The number of segment files with an intact header.
    package var segments = 0
    package var frames = 0
    /// The number of log records found. Each Raft entry counts as one.
    package var records = 0
    /// The bytes of the segment files and the identity file whose checksums were verified.
    package var bytes = 0
}
