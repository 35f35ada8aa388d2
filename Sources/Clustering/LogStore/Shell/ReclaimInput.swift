/// The events for log compaction that other threads have queued for the log writer's thread.
struct ReclaimInput {
    /// The bytes of new garbage at which an idle log writer is woken to consider compaction.
    private static let enoughReleased = 1 << 20

    private(set) var releases: [SegmentRelease] = []
    private var releasedBytes = 0
    var outcome: ReclaimOutcome?
    /// The new state of the disk alarm, if it has changed.
    var hasDiskAlarm: Bool?
    var lendsSegment = false

    /// Whether the queued events justify waking the log writer.
    var isDue: Bool { outcome != nil || hasDiskAlarm != nil || lendsSegment || releasedBytes >= Self.enoughReleased }

    mutating func add(_ new: [SegmentRelease]) {
        releases += new
        for release in new { releasedBytes += release.bytes }
    }
}
