package import Primitives

/// The records that one node's files hold of a stream, from the offset of the last `trim` on.
package struct StreamInventory: Hashable, Sendable {
    /// The offsets that are not known to be missing or damaged, as ascending, disjoint, non-adjacent ranges.
    package var ranges: [Range<UInt64>] = []
    package var dataBytes: UInt64 = 0
    package var diskBytes: UInt64 = 0
    package var segmentCount = 0
    /// The time of the oldest chunk, which may be unknown only if `ranges` is empty.
    package var firstTime: WallTime?
    /// The records before this offset were trimmed, perhaps by an earlier process.
    package var storedTrimOffset: UInt64 = 0

    package init() {}

    /// Returns the first part of `wanted` that is missing.
    package func firstGap(in wanted: Range<UInt64>) -> Range<UInt64>? {
        var start = wanted.lowerBound
        for range in ranges where range.upperBound > start && start < wanted.upperBound {
            if range.lowerBound > start { return start..<min(range.lowerBound, wanted.upperBound) }
            start = range.upperBound
        }
        return start < wanted.upperBound ? start..<wanted.upperBound : nil
    }
}

/// The limits at which a segment file is closed and the next one begun. Disk space is freed by whole segments.
package struct SegmentLimits: Hashable, Sendable {
    /// The maximum file size, unless one block is larger.
    package var bytes: Int
    /// The maximum time between the first and the last chunk of a file, in milliseconds.
    package var duration: UInt64?

    package init(bytes: Int, duration: UInt64? = nil) {
        self.bytes = bytes
        self.duration = duration
    }

    func allowsTimes(from first: WallTime, to last: WallTime) -> Bool {
        last <= first || last.milliseconds - first.milliseconds <= duration ?? .max
    }
}

/// The files of all streams of a node. Calls block, and are made one at a time from a thread that is not an event loop.
///
/// A stream's files are opened and recovered by the first call that names it. After a crash they hold at least what
/// was written before the last `sync`, and never a chunk that was not written. Damage is never returned as data: the
/// damaged offsets leave the inventory instead, and `insert` puts them back.
package protocol StreamStorage: AnyObject {
    func groups() throws(DiskFailure) -> [GroupID]
    /// Returns the records that the files hold. Cheap enough to be called after every other call.
    func inventory(of group: GroupID) throws(DiskFailure) -> StreamInventory

    /// Writes consecutive chunks as the stream's new end: whatever the files hold from the first chunk's offset on is
    /// discarded. The chunks may follow a gap. After a failure, the same call can be repeated.
    ///
    /// - Parameter places: where the node log has synced the data of each chunk, as far as that is known. The files may
    ///   refer to that data instead of copying it.
    func append(_ chunks: [StreamChunk], at places: [LogDataPosition?], to group: GroupID, limits: SegmentLimits)
        throws(DiskFailure)
    /// Writes consecutive chunks from another replica, and discards nothing. They may overlap what the files hold.
    func insert(_ chunks: [StreamChunk], into group: GroupID, limits: SegmentLimits) throws(DiskFailure)
    /// Makes all records in the inventory durable, including those that an earlier process wrote without a sync.
    func sync(_ group: GroupID) throws(DiskFailure)

    /// Returns consecutive chunks of about `byteLimit` bytes, the first of which holds `offset`. The result is empty if
    /// the offset is missing or turns out to be damaged.
    func read(_ group: GroupID, from offset: UInt64, byteLimit: Int) throws(DiskFailure) -> [StreamChunk]
    /// Returns the first offset of the oldest chunk whose time is not before `time`; nil if there is none. If offsets
    /// are missing directly before that chunk, the first of them is returned, because they may qualify too.
    func offset(in group: GroupID, atOrAfter time: WallTime) throws(DiskFailure) -> UInt64?
    /// Returns the lowest chunk offset that leaves at most `limit` bytes of data after a trim. The newest chunk is
    /// always kept. Returns nil if there are no chunks.
    func offset(in group: GroupID, keepingBytes limit: UInt64) throws(DiskFailure) -> UInt64?

    /// Forgets the records before `offset`, and deletes the files that hold nothing else. The offset is stored only
    /// when files are deleted, so the caller repeats it after a start. It may be lower than that of the previous call.
    func trim(_ group: GroupID, before offset: UInt64) throws(DiskFailure)
    func remove(_ group: GroupID) throws(DiskFailure)
    /// Verifies about `byteLimit` bytes of one stream from the device, starting at `offset`.
    ///
    /// - Returns: the offset at which to continue; nil at the end of the files.
    func verify(_ group: GroupID, from offset: UInt64, byteLimit: Int) throws(DiskFailure) -> UInt64?
    /// Verifies about `byteLimit` more bytes from the device, cycling through all streams. Also frees linked log
    /// segments that streams hardly use.
    ///
    /// - Returns: the streams whose inventory has lost offsets.
    func scrub(byteLimit: Int) throws(DiskFailure) -> [GroupID]

    /// Frees some of the linked log segments of which streams use only a part.
    func freeSpace() -> SpaceRecovery
}
