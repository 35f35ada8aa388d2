package import Primitives

/// What a store holds, as ``StoreInspection/contents()`` read it.
package struct StoreContents: Sendable {
    /// A segment file.
    package struct Segment: Hashable, Sendable {
        /// Its number, from 1.
        package var number: UInt32
        /// How often the file was recycled.
        package var generation: UInt32
        /// Frames in it.
        package var frames: Int
        /// Bytes of the file.
        package var bytes: Int
        /// Bytes from the beginning of the file to the end of the last frame that is known to have been synced; all of
        /// a sealed one.
        package var usedBytes: Int
        /// Whether it has an intact footer and takes no more frames.
        package var isSealed: Bool
    }

    /// The log of one group.
    package struct Group: Sendable {
        /// What a start would find.
        package var recovered: RecoveredGroup
        /// Bytes of the records that still count, without their shares of the directories.
        package var liveBytes: Int
    }

    /// The identity of the data directory.
    package var storeID: StoreID
    /// The number of the last start.
    package var incarnation: Incarnation
    /// Ascending by number; those that a start would remove are left out.
    package var segments: [Segment]
    /// Ascending by id.
    package var groups: [Group]
    /// Groups that were removed, ascending by id.
    package var removedGroups: [GroupID]
}
