package import Primitives

/// What other threads have queued for the log writer's next round.
package struct LogWriterInput<File: Sendable>: Sendable {
    private(set) var submissions: [Submission] = []
    /// The size of the submissions, each of which counts at least one byte.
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
    /// Asks the log to give up a prepared segment for a few seconds, so that another thread can use its space.
    package var lendsSegment = false
    package var isStopping = false

    package init(_ configuration: LogConfiguration) {
        self.init(releaseLimit: min(1 << 20, configuration.segmentSize / 16))
    }

    private init(releaseLimit: Int) { self.releaseLimit = releaseLimit }

    /// Whether something other than a submission justifies a round.
    package var isUrgent: Bool {
        reclaimOutcome != nil || preparation != nil || scrubStep != nil || hasDiskAlarm != nil || lendsSegment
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

    /// Returns the queued input, and leaves none. A stop stays.
    package mutating func take() -> Self {
        let taken = self
        self = Self(releaseLimit: releaseLimit)
        isStopping = taken.isStopping
        return taken
    }
}

package enum PreparationOutcome<File: Sendable>: Sendable {
    /// Indirect, so that the writer can copy an absent outcome in each round without looking up type metadata.
    indirect case ready(PreparedSegment<File>)
    case failed(DiskFailure, SpareSegment?)
}

/// The result of one job of the scrub thread.
package enum ScrubStep: Sendable {
    /// The wait before the next pass over the log has ended.
    case waited
    case read(ScrubOutcome)
}
