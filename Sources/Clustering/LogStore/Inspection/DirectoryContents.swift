package import Primitives

/// The segments and Raft groups that an offline inspection found in a data directory.
package struct DirectoryContents: Sendable {
    package struct Segment: Hashable, Sendable {
        package var number: UInt32
        /// How many times the file has been reused for a new segment.
        package var generation: UInt32
        package var frames: Int
        package var bytes: Int
        /// The offset up to which the segment is known to have been synced; the file size if the segment is sealed.
        package var usedBytes: Int
        /// Whether the segment is closed for writing and has an intact footer.
        package var isSealed: Bool
    }

    package struct Group: Sendable {
        /// The Raft state that the node would recover for this group at startup.
        package var recovered: RecoveredGroup
        /// The total payload size of the group's records that are still needed.
        package var liveBytes: Int
    }

    package var directoryID: DirectoryID
    /// The node's start counter, as of its latest start.
    package var incarnation: Incarnation
    /// The segments, sorted by number. Excludes files left over from compaction, which startup would delete.
    package var segments: [Segment]
    package var groups: [Group]
    package var removedGroups: [GroupID]
}
