package import Primitives
import Synchronization

/// The log writer for real files.
package typealias LogWriter = DiskLogWriter<FileDisk>

/// The thread that writes the node's write-ahead log. It batches queued records (group commit), with one write, one
/// `fdatasync` and one completion callback for each batch.
package final class DiskLogWriter<D: Disk>: @unchecked Sendable {
    private let monitor = Monitor()
    // Other threads pass work to the writer through these properties, under the lock `monitor`.
    private var queue: [Submission] = []
    private var queuedBytes = 0
    private var oldestQueued = Instant.zero
    /// The value of `queuedBytes` at which the sleeping writer must be woken.
    private var wakeBytes = Int.max
    private var outcome: SegmentPreparer<D>.Outcome?
    private var reclaimInput = ReclaimInput()
    private var scrubStep: ScrubStep?
    private var isStopping = false
    private var hasEnded = false

    // Accessed only by the writer thread.
    private var log: NodeLog<D>
    private var lastWrite = Instant.zero
    private var nextPreparation = Instant.zero
    /// A write that failed on a full disk. None of it was acknowledged, so it is retried at the same offset.
    private var blocked: FrameWrite<D.File>?
    /// When to retry writing; nil unless the log is waiting for disk space.
    private var retryAt: Instant?
    private var shortage: SegmentShortage?
    private var space = LogSpace.sufficient
    private let onCompletion: @Sendable ([LogCompletion]) -> Void
    private let onFailure: @Sendable (LogStoreFailure) -> Void
    private let onSpaceChange: @Sendable (LogSpace) -> Void

    private let preparer = SegmentPreparer<D>()
    /// The thread that reads records and deletes files for log compaction.
    private let reclaimWorker = JobThread<ReclaimWork<D>>(name: "log reclaimer")
    /// Drives log compaction; nil if compaction is disabled. Accessed only by the writer thread.
    private var reclaim: ReclaimPump<D>?
    private let scrubThread = JobThread<ScrubJob?>(name: "log scrubber")
    /// Drives the background checksum scrub; nil if it is disabled. Accessed only by the writer thread.
    private var scrub: ScrubPump<D>?
    private var thread: WorkerThread?
    /// When the write under way began, in monotonic nanoseconds; 0 when there is none.
    private let writeBegan = Atomic<UInt64>(0)
    private let bytes = Atomic<UInt64>(0)
    private let frame: Atomic<UInt64>
    private let syncTimes = Mutex(BucketHistogram.times)
    private let scrubbed = Mutex(ScrubTotals())

    /// The delay before a failed attempt to create a segment file is retried.
    private static var preparationRetry: Interval { .seconds(1) }
    /// The delay before a write that failed on a full disk is retried.
    private static var spaceRetry: Interval { .milliseconds(20) }

    /// Starts the writer thread. All callbacks run on that thread, in the order of the events that they report.
    /// - Parameters:
    ///   - onCompletion: receives all submissions that one sync made durable.
    ///   - onFailure: called once if a write or sync fails. The writer stops, uncompleted submissions may or may not be
    ///     on disk, and the node must exit. If a write finds the disk full, the writer waits instead.
    ///   - isLive: asks which entries compaction must keep, one request at a time. The reply may come later, from any
    ///     thread, but only after the records that made the other entries obsolete were submitted; see
    ///     `ReclaimJob.ask`. Nil disables compaction.
    ///   - onRelocation: reports entries that compaction has moved. Before answering the next `isLive`, the receiver
    ///     must switch to each new location, or release it if the entry is no longer needed.
    ///   - onRetirement: reports segments that compaction has removed, for `LogReader.forget`.
    ///   - onSpaceChange: reports changes of ``Primitives/LogSpace``. While a write waits for space,
    ///     `oldestUnfinishedSync` grows.
    ///   - relocationRate: the limit on copying, in bytes per second, unless `NodeLog.isReclamationUrgent`.
    ///   - scrub: configures the background verification of sealed segments.
    ///   - onScrub: called for each segment in which the scrub found a problem.
    package init(
        log: NodeLog<D>, onCompletion: @escaping @Sendable ([LogCompletion]) -> Void,
        onFailure: @escaping @Sendable (LogStoreFailure) -> Void,
        isLive: (@Sendable ([EntryLocation], @escaping @Sendable ([Bool]) -> Void) -> Void)? = nil,
        onRelocation: @escaping @Sendable ([Relocation]) -> Void = { _ in },
        onRetirement: @escaping @Sendable ([UInt32]) -> Void = { _ in },
        onSpaceChange: @escaping @Sendable (LogSpace) -> Void = { _ in }, relocationRate: Int = 32 << 20,
        scrub: ScrubConfiguration? = nil, onScrub: @escaping @Sendable (ScrubReport) -> Void = { _ in }
    ) {
        self.log = log
        frame = Atomic(log.lastFrame)
        self.onCompletion = onCompletion
        self.onFailure = onFailure
        self.onSpaceChange = onSpaceChange
        preparer.start { [weak self] in self?.segmentPrepared($0) }
        if let isLive {
            let hooks = ReclaimHooks(isLive: isLive, onRelocation: onRelocation, onRetirement: onRetirement)
            let deliver: @Sendable (ReclaimOutcome) -> Void = { [weak self] in self?.reclaimed($0) }
            reclaim = ReclaimPump(hooks: hooks, worker: reclaimWorker, rate: relocationRate, deliver: deliver)
            reclaimWorker.start { deliver($0.run()) }
        }
        if let scrub, scrub.interval > .zero {
            self.scrub = ScrubPump(scrub, disk: log.disk, thread: scrubThread, report: onScrub) { [weak self] turn in
                self?.scrubStepFinished(turn)
            }
        }
        thread = WorkerThread(name: "log writer") { [self] in
            // The cast lets the compiler specialize `run()` for `FileDisk`.
            if let writer = self as? LogWriter { writer.run() } else { run() }
        }
    }

    /// Queues records, from any thread; see `NodeLog.stage`. After a failure or `shutdown` they are dropped without a
    /// completion.
    ///
    /// - Parameter computesChecksums: compute entry checksums on the calling thread, to offload a shared writer.
    package func submit(_ records: [LogRecord], ticket: UInt64, computesChecksums: Bool = false) {
        var submission = Submission(ticket: ticket, records: records)
        if computesChecksums { submission.computeChecksums() }
        let isEnough = monitor.withLock {
            guard !isStopping && !hasEnded else { return false }
            if queue.isEmpty { oldestQueued = .now }
            queue.append(submission)
            queuedBytes += submission.byteCount + 1
            guard queuedBytes >= wakeBytes else { return false }
            wakeBytes = .max
            return true
        }
        // Signal after unlocking, so that the woken writer does not block on the lock.
        if isEnough { monitor.signal() }
    }

    /// Marks entries as garbage, so that compaction can free their space; see `NodeLog.release`. Thread-safe.
    package func release(_ releases: [SegmentRelease]) {
        guard !releases.isEmpty else { return }
        monitor.withLock {
            guard !isStopping && !hasEnded else { return }
            reclaimInput.add(releases)
            if reclaimInput.isDue { wake() }
        }
    }

    /// Tells the log whether the free disk space alarm is raised, which makes it free space sooner. Thread-safe.
    package func setDiskAlarm(_ isRaised: Bool) {
        monitor.withLock {
            reclaimInput.hasDiskAlarm = isRaised
            wake()
        }
    }

    /// Gives up a prepared segment for a few seconds, so that another thread can use its space. Thread-safe.
    package func lendSegment() {
        monitor.withLock {
            reclaimInput.lendsSegment = true
            wake()
        }
    }

    /// Returns how long the current write and sync have taken, or zero if idle. Heartbeats report it. Thread-safe.
    package func oldestUnfinishedSync(at now: Instant) -> Interval {
        let began = writeBegan.load(ordering: .relaxed)
        return began == 0 ? .zero : now - Instant(nanoseconds: began)
    }

    /// The sequence number of the last synced log frame, which heartbeats report to peers. Thread-safe.
    package var lastFrame: UInt64 { frame.load(ordering: .relaxed) }

    /// How long writes with their syncs took, and the bytes written; for metrics.
    package var totals: (syncs: BucketHistogram, bytes: UInt64) {
        (syncTimes.withLock { $0 }, bytes.load(ordering: .relaxed))
    }

    /// The counters of the background checksum scrub, for metrics.
    package var scrubTotals: ScrubTotals { scrubbed.withLock { $0 } }

    /// Writes the queued submissions and a clean-shutdown frame, then joins the threads. A write that is waiting for
    /// disk space is retried once and then dropped. Do not call it from a callback.
    package func shutdown() {
        monitor.withLock {
            isStopping = true
            wake()
        }
        thread?.join()
        thread = nil
    }

    /// Wakes the writer thread. The caller must hold the lock.
    private func wake() {
        wakeBytes = .max
        monitor.signal()
    }

    private func segmentPrepared(_ outcome: SegmentPreparer<D>.Outcome) {
        monitor.withLock {
            self.outcome = outcome
            wake()
        }
    }

    private func reclaimed(_ outcome: ReclaimOutcome) {
        monitor.withLock {
            reclaimInput.outcome = outcome
            wake()
        }
    }

    private func scrubStepFinished(_ turn: ScrubStep) {
        monitor.withLock {
            scrubStep = turn
            wake()
        }
    }

    // MARK: The thread

    private struct Round {
        var submissions: [Submission] = []
        var outcome: SegmentPreparer<D>.Outcome?
        var reclaimInput = ReclaimInput()
        var scrubStep: ScrubStep?
        var isAttestationDue = false
        var isLast = false
    }

    private func run() {
        do throws(LogStoreFailure) {
            process(Round())
            while true {
                let round = nextRound()
                process(round)
                // Let compaction's next job run during the sync. Each of its steps would otherwise take two syncs.
                if round.reclaimInput.outcome != nil && !round.isLast { reclaim?.dispatchNext(&log) }
                try writeAll()
                noteSpace()
                if round.isLast { break }
                reclaim?.dispatchNext(&log)
            }
        } catch {
            monitor.withLock {
                hasEnded = true
                queue = []
            }
            onFailure(error)
        }
        preparer.stop()
        reclaimWorker.stop()
        scrubThread.stop()
        log.close()
    }

    private func process(_ round: Round) {
        for submission in round.submissions { log.stage(submission) }
        log.release(round.reclaimInput.releases)
        if let isRaised = round.reclaimInput.hasDiskAlarm { log.hasDiskAlarm = isRaised }
        // Advance compaction only after queuing the new records: it must await their sync before deleting a segment.
        if let outcome = round.reclaimInput.outcome { reclaim?.finished(outcome, &log) }
        if let turn = round.scrubStep { handle(turn) }
        switch round.outcome {
        case .ready(let segment):
            log.prepared(segment)
            shortage = nil
        case .failed(let failure, let spare):
            log.preparationFailed(spare)
            if shortage != .lent { shortage = failure.isOutOfSpace ? .noSpace : nil }
            nextPreparation = .now + DiskLogWriter.preparationRetry
        case nil: break
        }
        if round.reclaimInput.lendsSegment, shortage != .lent, log.dropPreparedSegment() {
            // The alarm stays, so that publishers do not take the space.
            (shortage, nextPreparation) = (.lent, .now + .seconds(8))
        }
        if round.isAttestationDue || round.isLast { log.stageAttestation(cleanStop: round.isLast) }
        if Instant.now >= nextPreparation, let preparation = log.beginPreparation() { preparer.prepare(preparation) }
        preparer.setUrgent(log.isShortOfSegments)
    }

    private func handle(_ turn: ScrubStep) {
        guard var pump = scrub else { return }
        pump.finished(turn, &log)
        scrub = pump
        scrubbed.withLock { $0 = pump.totals }
    }

    /// Writes until nothing is left, or the disk is full.
    private func writeAll() throws(LogStoreFailure) {
        retryAt = nil
        while let write = try nextWrite() {
            noteBegin()
            guard try put(write) else { return }
            try withDiskFailure { () throws(DiskFailure) in try log.disk.sync(write.file) }
            lastWrite = .now
            let time = lastWrite - Instant(nanoseconds: writeBegan.exchange(0, ordering: .relaxed))
            syncTimes.withLock { $0.note(time) }
            bytes.add(UInt64(write.byteCount), ordering: .relaxed)
            let completions = log.frameDurable(write, after: time)
            frame.store(log.lastFrame, ordering: .relaxed)
            if !completions.isEmpty { onCompletion(completions) }
            reclaim?.report(&log)
        }
    }

    private func nextWrite() throws(LogStoreFailure) -> FrameWrite<D.File>? {
        if let blocked { return blocked }
        do throws(LogStoreFailure) {
            return try log.prepareFrame()
        } catch {
            guard error.isOutOfSpace else { throw error }
            noteBegin()
            retryAt = .now + DiskLogWriter.spaceRetry
            return nil
        }
    }

    /// Writes to the segment file without syncing. If the disk is full, schedules a retry and returns false.
    private func put(_ write: FrameWrite<D.File>) throws(LogStoreFailure) -> Bool {
        do throws(DiskFailure) {
            try log.disk.write(write.file, at: write.offset, write.parts)
            blocked = nil
            return true
        } catch {
            guard error.isOutOfSpace else { throw .disk(error) }
            blocked = write
            retryAt = .now + DiskLogWriter.spaceRetry
            return false
        }
    }

    /// Records when a write began. A retry keeps the first attempt's time, so that a full disk shows as a stall.
    private func noteBegin() {
        guard writeBegan.load(ordering: .relaxed) == 0 else { return }
        writeBegan.store(Instant.now.nanoseconds, ordering: .relaxed)
    }

    private func noteSpace() {
        let found: LogSpace = retryAt != nil ? .exhausted : shortage != nil ? .short : .sufficient
        guard found != space else { return }
        space = found
        log.isShortOfSpace = found != .sufficient
        onSpaceChange(found)
    }

    /// Whether the writer has work now. Queued submissions do not count while the log is waiting for disk space.
    private var isRoundDue: Bool {
        (!queue.isEmpty && retryAt == nil) || outcome != nil || reclaimInput.isDue || scrubStep != nil || isStopping
    }

    /// When the idle writer must wake: to retry failed work, to append a "last write synced" marker or to add a file.
    private var nextDeadline: Instant? {
        var deadline = min(retryAt ?? .distantFuture, reclaim?.retryAt ?? .distantFuture)
        if log.needsAttestation { deadline = min(deadline, lastWrite + LogConfiguration.attestationDelay) }
        if log.lacksReadySegment { deadline = min(deadline, nextPreparation) }
        // Nothing tells the log when a stream lets go of a segment that compaction has skipped.
        if log.hasDiskAlarm { deadline = min(deadline, Instant.now + .seconds(1)) }
        return deadline < .distantFuture ? deadline : nil
    }

    /// Sleeps until there is work, then takes all pending input.
    private func nextRound() -> Round {
        monitor.lock()
        defer { monitor.unlock() }
        var round = Round()
        let deadline = nextDeadline
        while !isRoundDue {
            let now = Instant.now
            if let deadline, now >= deadline {
                round.isAttestationDue = log.needsAttestation && now >= lastWrite + LogConfiguration.attestationDelay
                break
            }
            sleep(untilBytes: retryAt == nil ? 1 : .max, deadline: deadline)
        }
        if !queue.isEmpty { gatherElectionRecords() }
        round.submissions = queue
        round.outcome = outcome
        round.reclaimInput = reclaimInput
        round.scrubStep = scrubStep
        round.isLast = isStopping
        queue = []
        queuedBytes = 0
        outcome = nil
        reclaimInput = ReclaimInput()
        scrubStep = nil
        wakeBytes = .max
        return round
    }

    /// Waits only around a vote; see `ElectionPacer`.
    private func gatherElectionRecords() {
        let enoughBytes = 128 << 10
        let deadline = oldestQueued + log.gatheringTime(addsVote: queue.contains(where: \.hasVote))
        while queuedBytes < enoughBytes && !isStopping && Instant.now < deadline {
            sleep(untilBytes: enoughBytes, deadline: deadline)
        }
    }

    private func sleep(untilBytes count: Int, deadline: Instant?) {
        wakeBytes = count
        if let deadline { monitor.wait(until: deadline) } else { monitor.wait() }
        wakeBytes = .max
    }
}

/// Why the log lacks a prepared segment. It lasts until the next one is ready.
private enum SegmentShortage {
    case noSpace, lent
}
