/// The input for reclamation that other threads have queued since the log writer's last round.
struct ReclaimInput {
    /// The number of released bytes at which an idle writer is woken.
    private static let enoughReleased = 1 << 20

    private(set) var releases: [SegmentRelease] = []
    private var releasedBytes = 0
    var outcome: ReclaimOutcome?
    /// The new state of the disk alarm, if it has changed.
    var hasDiskAlarm: Bool?

    /// Whether the writer should begin a round for it.
    var isDue: Bool { outcome != nil || hasDiskAlarm != nil || releasedBytes >= Self.enoughReleased }

    mutating func add(_ new: [SegmentRelease]) {
        releases += new
        for release in new { releasedBytes += release.bytes }
    }
}
