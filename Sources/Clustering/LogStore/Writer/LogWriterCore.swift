package import Primitives

/// The log writer's scheduling logic, without threads or a clock. A ``LogWriterShell`` drives it: a thread in the
/// server, and a virtual clock in the simulator.
///
/// The shell works in rounds. It waits until `nextRound`, and passes its input to `begin`. It then writes and syncs
/// each frame that `nextWrite` returns, and calls `writeFailed` or `synced`. An error ends the writer.
package struct LogWriterCore<D: Disk> {
    /// Why the log lacks a prepared segment: the disk is full, or the segment was deleted to lend out its space.
    private enum SegmentShortage {
        case noSpace, lent
    }

    /// The delay before compaction, or the creation of a segment file, is retried after a failure.
    private static var jobRetryDelay: Interval { .seconds(1) }
    /// The delay before a write that failed on a full disk is retried.
    private static var spaceRetryDelay: Interval { .milliseconds(20) }
    /// The delay that batches an election's records ends early once this many bytes are queued.
    private static var voteBatchBytes: Int { 128 << 10 }

    package private(set) var log: NodeLog<D>
    /// When the current write began. A retry keeps the first attempt's time, so that a full disk shows as a stall.
    package private(set) var writeBegan: Instant?
    package private(set) var scrubTotals = ScrubTotals()
    private let planted: BugSwitch
    private var roundBegan = Instant.zero
    private var isLastRound = false
    private var lastWrite = Instant.zero
    /// A write that failed on a full disk. None of it was acknowledged, so it is retried at the same offset.
    private var blockedWrite: FrameWrite<D.File>?
    /// When to retry writing; nil unless the log is waiting for disk space.
    private var writeRetryAt: Instant?
    private var nextPreparation = Instant.zero
    private var segmentShortage: SegmentShortage?
    private var space = LogSpace.sufficient

    /// The limit on copying by compaction, in bytes per second; nil disables compaction.
    private let relocationRate: Int?
    private var isReclaiming = false
    private var nextCopyAt = Instant.zero
    private var reclaimRetryAt: Instant?

    private let scrubInterval: Interval
    private var scrubBegan = Instant.zero

    /// - Parameter scrubInterval: zero disables the scrub.
    package init(
        log: NodeLog<D>, relocationRate: Int?, scrubInterval: Interval, planted: BugSwitch = BugSwitch()
    ) {
        self.log = log
        self.relocationRate = relocationRate.map { max($0, 1) }
        self.scrubInterval = scrubInterval
        self.planted = planted
        self.log.reclaimer.planted = planted
    }

    /// Starts segment preparation and scrubbing. Call it before the first round.
    package mutating func start(in shell: some LogWriterShell<D>) {
        roundBegan = shell.now
        prepareSegment(in: shell)
        guard scrubInterval > .zero else { return }
        shell.scrub(nil, notBefore: roundBegan + min(scrubInterval, ScrubConfiguration.firstDelay))
    }

    // MARK: Waiting

    /// When the next round is due, unless the input changes.
    package func nextRound(for input: LogWriterInput<D.File>) -> Instant {
        let hasRecords = !input.submissions.isEmpty
        let due = input.isUrgent || hasRecords && writeRetryAt == nil ? .zero : deadline
        guard hasRecords, !input.isStopping, input.queuedBytes < Self.voteBatchBytes, !planted(.firstEntrySyncedAlone)
        else {
            return due
        }
        // Delay the write only during an election, to batch its records; see `ElectionPacer`.
        let wait = log.electionBatchingDelay(addsVote: input.hasVote)
        return wait == .zero ? due : max(due, input.oldestQueued + wait)
    }

    /// The value of `input.queuedBytes` at which a new submission must wake the sleeping writer.
    func wakeThresholdBytes(for input: LogWriterInput<D.File>) -> Int {
        writeRetryAt != nil ? .max : input.submissions.isEmpty ? 1 : Self.voteBatchBytes
    }

    /// When the idle writer must wake: to retry failed work, to append a sync marker or to prepare a segment.
    private var deadline: Instant {
        var deadline = min(writeRetryAt ?? .distantFuture, reclaimRetryAt ?? .distantFuture)
        if log.needsSyncMarker { deadline = min(deadline, lastWrite + LogConfiguration.syncMarkerDelay) }
        if log.lacksReadySegment { deadline = min(deadline, nextPreparation) }
        // Poll during a disk alarm: the log is not notified when a stream unlinks a segment that compaction skipped.
        if log.hasDiskAlarm { deadline = min(deadline, roundBegan + .seconds(1)) }
        return deadline
    }

    // MARK: A round

    package mutating func begin(_ input: LogWriterInput<D.File>, in shell: some LogWriterShell<D>) {
        roundBegan = shell.now
        isLastRound = input.isStopping
        writeRetryAt = nil
        if !planted(.compactionBeforeStaging) { for submission in input.submissions { log.stage(submission) } }
        log.release(input.releases)
        if let isRaised = input.hasDiskAlarm { log.hasDiskAlarm = isRaised }
        if let outcome = input.reclaimOutcome { reclaimed(outcome, in: shell) }
        if let step = input.scrubStep { scrubbed(step, in: shell) }
        if let outcome = input.preparation { prepared(outcome) }
        if input.shouldLendSegment, segmentShortage != .lent, log.dropPreparedSegment() {
            // Keep reporting a shortage of space, so that publishers stay blocked and cannot use the freed space.
            (segmentShortage, nextPreparation) = (.lent, roundBegan + .seconds(8))
        }
        prepareSegment(in: shell)
        // Start compaction's next job now, so that it overlaps the sync; otherwise each step would take two syncs. The
        // new records must already be staged, because compaction must await their sync before deleting a segment.
        if input.reclaimOutcome != nil { advanceCompaction(in: shell) }
        if planted(.compactionBeforeStaging) { for submission in input.submissions { log.stage(submission) } }
        if isLastRound || log.needsSyncMarker && roundBegan >= lastWrite + LogConfiguration.syncMarkerDelay {
            log.stageSyncMarker(cleanStop: isLastRound)
        }
    }

    /// Returns the next frame to write and sync. Nil ends the round: nothing is left, or the disk is full.
    package mutating func nextWrite(in shell: some LogWriterShell<D>) throws(LogStoreFailure) -> FrameWrite<D.File>? {
        if writeRetryAt == nil, let write = try pendingFrame(in: shell) {
            if writeBegan == nil { writeBegan = shell.now }
            return write
        }
        let current: LogSpace = writeRetryAt != nil ? .exhausted : segmentShortage != nil ? .short : .sufficient
        if current != space {
            space = current
            log.isShortOfSpace = current != .sufficient
            shell.spaceChanged(current)
        }
        advanceCompaction(in: shell)
        return nil
    }

    private mutating func pendingFrame(in shell: some LogWriterShell<D>) throws(LogStoreFailure) -> FrameWrite<D.File>?
    {
        if let write = blockedWrite.take() { return write }
        do throws(LogStoreFailure) {
            return try log.prepareFrame()
        } catch {
            guard error.isOutOfSpace else { throw error }
            if writeBegan == nil { writeBegan = shell.now }
            writeRetryAt = shell.now + Self.spaceRetryDelay
            return nil
        }
    }

    /// Handles a failed write, which a later round repeats if the disk was full. A failed sync is always fatal.
    package mutating func writeFailed(_ write: FrameWrite<D.File>, _ failure: DiskFailure, now: Instant)
        throws(LogStoreFailure)
    {
        invariant(blockedWrite == nil && writeBegan != nil, "only the write in progress can fail")
        guard failure.isOutOfSpace else { throw .disk(failure) }
        blockedWrite = write
        writeRetryAt = now + Self.spaceRetryDelay
    }

    package mutating func synced(_ write: FrameWrite<D.File>, in shell: some LogWriterShell<D>) {
        invariant(blockedWrite == nil && writeBegan != nil, "only the write in progress can be synced")
        lastWrite = shell.now
        let time = lastWrite - (writeBegan.take() ?? lastWrite)
        let completions = log.frameDurable(write, after: time)
        shell.synced(through: log.lastFrame, completions)
        let relocations = log.takeRelocations()
        if !relocations.isEmpty { shell.relocated(relocations) }
    }

    // MARK: Background work

    private mutating func prepareSegment(in shell: some LogWriterShell<D>) {
        if roundBegan >= nextPreparation, let preparation = log.beginPreparation() { shell.prepare(preparation) }
        shell.setPreparationUrgent(log.isShortOfSegments)
    }

    private mutating func prepared(_ outcome: PreparationOutcome<D.File>) {
        switch outcome {
        case .ready(let segment):
            log.prepared(segment)
            segmentShortage = nil
        case .failed(let failure, let spare):
            log.preparationFailed(spare)
            if segmentShortage != .lent { segmentShortage = failure.isOutOfSpace ? .noSpace : nil }
            nextPreparation = roundBegan + Self.jobRetryDelay
        }
    }

    /// Starts compaction's next job, unless one is running.
    private mutating func advanceCompaction(in shell: some LogWriterShell<D>) {
        guard let relocationRate, !isReclaiming, !isLastRound, reclaimRetryAt.map({ $0 <= shell.now }) ?? true else {
            return
        }
        reclaimRetryAt = nil
        guard let job = log.nextReclaimJob() else { return }
        isReclaiming = true
        switch job {
        case .ask(let locations): shell.askLiveness(of: locations)
        case .work(let work):
            let bytes = UInt64(work.relocatedBytes)
            guard bytes > 0, !log.isReclamationUrgent else { return shell.reclaim(work, notBefore: .zero) }
            let begin = max(shell.now, nextCopyAt)
            nextCopyAt = begin + Interval(nanoseconds: bytes * 1_000_000_000 / UInt64(relocationRate))
            shell.reclaim(work, notBefore: begin)
        }
    }

    private mutating func reclaimed(_ outcome: ReclaimOutcome, in shell: some LogWriterShell<D>) {
        invariant(isReclaiming, "each compaction job has one outcome")
        isReclaiming = false
        if outcome.failure != nil { reclaimRetryAt = roundBegan + Self.jobRetryDelay }
        log.reclaimed(outcome)
        let retired = log.takeRetiredSegments()
        if !retired.isEmpty { shell.retired(retired) }
    }

    /// Handles the result of a scrub job, then schedules the next segment or the pause before the next pass.
    private mutating func scrubbed(_ step: ScrubStep, in shell: some LogWriterShell<D>) {
        switch step {
        case .waited: scrubBegan = roundBegan
        case .read(let outcome):
            let report = log.scrubbed(outcome)
            scrubTotals.segments += 1
            scrubTotals.bytes += report.bytes
            if !report.problems.isEmpty { scrubTotals.damagedSegments += 1 }
            if !report.isClean { shell.foundDamage(report) }
        }
        let job = log.nextScrub()
        if job == nil { scrubTotals.passes += 1 }
        shell.scrub(job, notBefore: job == nil ? scrubBegan + scrubInterval : .zero)
    }
}
