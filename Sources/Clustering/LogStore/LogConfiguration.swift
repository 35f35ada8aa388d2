package import Primitives

/// The size settings of a node log. They may change across restarts.
package struct LogConfiguration: Hashable, Sendable {
    /// The size of a new segment file in bytes. It is rounded up to a multiple of 4,096 and to at least 16 KiB.
    package var segmentSize = 64 << 20
    /// The size of a new data directory's first segment, which is zero-filled synchronously.
    package var firstSegmentSize = 4 << 20
    /// The number of segments to prepare in advance.
    package var readySegments = 2
    /// The maximum size of a log frame; see ``FrameSizer``. A single larger `NodeLog.stage` call is not split.
    package var frameLimit = 16 << 20
    /// The size up to which the active segment may grow while no other segment is ready.
    package var growthLimit = 1 << 30

    package init() {}

    package init(segmentSize: Int, firstSegmentSize: Int, readySegments: Int = 2) {
        self.segmentSize = segmentSize
        self.firstSegmentSize = firstSegmentSize
        self.readySegments = readySegments
    }

    /// The idle time after which the log appends a sync marker: an empty frame, which proves to recovery that the
    /// previous frame was synced and cannot be torn.
    package static let syncMarkerDelay = Interval.milliseconds(10)
    static let readAttempts = 3
    /// The maximum total size in bytes of the records that are queued for writing in one call (`NodeLog.stage`).
    package static let submissionLimit = 1 << 30
}
