package import Primitives

/// The work that other threads have queued for the log writer's next round.
package struct LogWriterInput<File: Sendable>: Sendable {
    private(set) var submissions: [Submission] = []
    /// The size of the submissions. Each counts one extra byte, so that an empty one also wakes the writer.
    private(set) var queuedBytes = 0
    private(set) var oldestQueued = Instant.zero
    private(set) var hasVote = false
    private(set) var releases: [SegmentRelease] = []
    private var releasedBytes = 0
    /// The bytes of new garbage at which an idle writer considers compaction.
    private let releaseLimit: Int
    package var reclaimOutcome: ReclaimOutcome?
    package var preparation: PreparationOutcome<File>?
    package var scrubStep: ScrubStep?
    /// The new state of the disk alarm, if it has changed.
    package var hasDiskAlarm: Bool?
    /// Asks the log to delete a prepared segment for a few seconds, so that another thread can use its disk space.
    package var shouldLendSegment = false
    package var isStopping = false

    package init(_ configuration: LogConfiguration) {
        self.init(releaseLimit: min(1 << 20, configuration.segmentSize / 16))
    }

    private init(releaseLimit: Int) { self.releaseLimit = releaseLimit }

    /// Whether any input other than a submission requires a round now.
    package var isUrgent: Bool {
        reclaimOutcome != nil || preparation != nil || scrubStep != nil || hasDiskAlarm != nil || shouldLendSegment
            || isStopping || releasedBytes > releaseLimit
    }

    package mutating func add(_ submission: Submission, now: @autoclosure () -> Instant) {
        if submissions.isEmpty { oldestQueued = now() }
        submissions.append(submission)
        queuedBytes += submission.byteCount + 1
        if submission.hasVote { hasVote = true }
    }

    package mutating func add(_ new: [SegmentRelease]) {
        releases += new
        for release in new { releasedBytes += release.bytes }
    }

    /// Removes and returns the queued input. `isStopping` stays set.
    package mutating func take() -> Self {
        let taken = self
        self = Self(releaseLimit: releaseLimit)
        isStopping = taken.isStopping
        return taken
    }
}

package enum PreparationOutcome<File: Sendable>: Sendable {
    /// Indirect, so that copying a nil outcome in each round needs no type metadata lookup.
    indirect case ready(PreparedSegment<File>)
    case failed(DiskFailure, SpareSegment?)
}

package enum ScrubStep: Sendable {
    /// The wait before the next pass over the log has ended.
    case waited
    case read(ScrubOutcome)
}
