package import Primitives

/// What a store holds, as ``StoreInspection/contents()`` read it.
package struct StoreContents: Sendable {
    package struct Segment: Hashable, Sendable {
        /// The segment number, starting at 1.
        package var number: UInt32
        /// How often the file was recycled.
        package var generation: UInt32
        package var frames: Int
        package var bytes: Int
        /// The end offset of the last frame that is known to have been synced, or the file size if the segment is
        /// sealed.
        package var usedBytes: Int
        /// Whether it has an intact footer and takes no more frames.
        package var isSealed: Bool
    }

    package struct Group: Sendable {
        /// The state that recovery would find.
        package var recovered: RecoveredGroup
        /// The size of the live records, excluding their frame directory items.
        package var liveBytes: Int
    }

    package var storeID: StoreID
    /// The number of the last start.
    package var incarnation: Incarnation
    /// Sorted by number. Excludes retired segments, which startup would delete.
    package var segments: [Segment]
    /// Ascending by id.
    package var groups: [Group]
    /// Groups that were removed, ascending by id.
    package var removedGroups: [GroupID]
}
