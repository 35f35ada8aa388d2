package import Primitives
import Synchronization

package typealias LogWriter = DiskLogWriter<FileDisk>

/// The thread that writes the node's write-ahead log;
/// ``LogWriterCore`` makes its decisions. It batches queued records (group commit), with one write, one `fdatasync` and
/// one completion callback for each batch.
package final class DiskLogWriter<D: Disk>: @unchecked Sendable {
    package typealias LivenessRequest = @Sendable ([EntryLocation], @escaping @Sendable ([Bool]) -> Void) -> Void

    private let monitor = Monitor()
    // Other threads pass work to the writer through these properties, under the lock `monitor`.
    private var input: LogWriterInput<D.File>
    /// The value of `input.queuedBytes` at which the sleeping writer must be woken.
    private var wakeBytes = Int.max
    private var hasEnded = false

    /// Accessed only by the writer thread.
    private var core: LogWriterCore<D>
    private let memory: MemoryFile?
    private let onCompletion: @Sendable ([LogCompletion]) -> Void
    private let onFailure: @Sendable (LogStoreFailure) -> Void
    private let isLive: LivenessRequest?
    private let onRelocation: @Sendable ([Relocation]) -> Void
    private let onRetirement: @Sendable ([UInt32]) -> Void
    private let onSpaceChange: @Sendable (LogSpace) -> Void
    private let onScrub: @Sendable (ScrubReport) -> Void

    private let preparer = SegmentPreparer<D>()
    /// The thread that reads records and deletes files for log compaction.
    private let reclaimThread = JobThread<ReclaimWork<D>>(name: "log reclaimer")
    private let scrubThread = JobThread<ScrubJob?>(name: "log scrubber")
    private var thread: WorkerThread?
    /// When the write in progress began, in monotonic nanoseconds; 0 if the writer is idle.
    private let writeBegan = Atomic<UInt64>(0)
    private let bytes = Atomic<UInt64>(0)
    private let frame: Atomic<UInt64>
    private let syncTimes = Mutex(BucketHistogram.times)
    private let publishedScrubTotals = Mutex(ScrubTotals())

    /// Starts the writer thread. All callbacks run on that thread, in the order of the events that they report.
    /// - Parameters:
    ///   - memory: is told of each sync before `onCompletion`.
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
        log: NodeLog<D>, memory: MemoryFile? = nil, onCompletion: @escaping @Sendable ([LogCompletion]) -> Void,
        onFailure: @escaping @Sendable (LogStoreFailure) -> Void,
        isLive: LivenessRequest? = nil,
        onRelocation: @escaping @Sendable ([Relocation]) -> Void = { _ in },
        onRetirement: @escaping @Sendable ([UInt32]) -> Void = { _ in },
        onSpaceChange: @escaping @Sendable (LogSpace) -> Void = { _ in }, relocationRate: Int = 32 << 20,
        scrub: ScrubConfiguration? = nil, onScrub: @escaping @Sendable (ScrubReport) -> Void = { _ in }
    ) {
        input = LogWriterInput(log.configuration)
        core = LogWriterCore(
            log: log, relocationRate: isLive == nil ? nil : relocationRate, scrubInterval: scrub?.interval ?? .zero)
        frame = Atomic(log.lastFrame)
        self.memory = memory
        self.onCompletion = onCompletion
        self.onFailure = onFailure
        self.isLive = isLive
        self.onRelocation = onRelocation
        self.onRetirement = onRetirement
        self.onSpaceChange = onSpaceChange
        self.onScrub = onScrub
        preparer.start { [weak self] outcome in self?.post { $0.preparation = outcome } }
        if isLive != nil {
            reclaimThread.start { [weak self] work in
                let outcome = work.run()
                self?.post { $0.reclaimOutcome = outcome }
            }
        }
        if let scrub, scrub.interval > .zero { startScrubThread(on: log.disk, rate: scrub.rate) }
        thread = WorkerThread(name: "log writer") { [self] in
            // The cast lets the compiler specialize `run()` for `FileDisk`.
            if let writer = self as? LogWriter { writer.run() } else { run() }
        }
    }

    private func startScrubThread(on disk: D, rate: Int) {
        let thread = scrubThread
        let disk = PacedDisk(disk: disk, rate: rate) { thread.pause(until: $0) }
        thread.start { [weak self] job in
            let step: ScrubStep = job.map { .read($0.run(on: disk)) } ?? .waited
            // Discard the outcome during shutdown, because cancelled reads would look like damage.
            if thread.pause(until: .zero) { self?.post { $0.scrubStep = step } }
        }
    }

    /// Queues records, from any thread; see `NodeLog.stage`. After a failure or `shutdown` they are dropped without a
    /// completion.
    ///
    /// - Parameter computesChecksums: compute entry checksums on the calling thread, to offload a shared writer.
    package func submit(_ records: [LogRecord], ticket: UInt64, computesChecksums: Bool = false) {
        var submission = Submission(ticket: ticket, records: records)
        if computesChecksums { submission.computeChecksums() }
        let shouldWake = monitor.withLock {
            guard !input.isStopping && !hasEnded else { return false }
            input.add(submission, now: .now)
            guard input.queuedBytes >= wakeBytes else { return false }
            wakeBytes = .max
            return true
        }
        // Signal after unlocking, so that the woken writer does not block on the lock.
        if shouldWake { monitor.signal() }
    }

    /// Marks entries as garbage, so that compaction can free their space; see `NodeLog.release`. Thread-safe.
    package func release(_ releases: [SegmentRelease]) {
        if !releases.isEmpty { post { $0.add(releases) } }
    }

    /// Tells the log whether the free disk space alarm is raised, which makes it free space sooner. Thread-safe.
    package func setDiskAlarm(_ isRaised: Bool) { post { $0.hasDiskAlarm = isRaised } }

    /// Deletes a prepared segment for a few seconds, so that another thread can use its disk space. Thread-safe.
    package func lendSegment() { post { $0.shouldLendSegment = true } }

    /// Returns how long the current write and sync have taken, or zero if idle. Heartbeats report it. Thread-safe.
    package func oldestUnfinishedSync(at now: Instant) -> Interval {
        let began = writeBegan.load(ordering: .relaxed)
        return began == 0 ? .zero : now - Instant(nanoseconds: began)
    }

    /// The sequence number of the last synced log frame, which heartbeats report to peers. Thread-safe.
    package var lastFrame: UInt64 { frame.load(ordering: .relaxed) }

    package var totals: (syncs: BucketHistogram, bytes: UInt64) {
        (syncTimes.withLock { $0 }, bytes.load(ordering: .relaxed))
    }

    package var scrubTotals: ScrubTotals { publishedScrubTotals.withLock { $0 } }

    /// Writes the queued submissions and a clean-shutdown frame, then joins the threads. A write that is waiting for
    /// disk space is retried once and then dropped. Do not call it from a callback.
    package func shutdown() {
        post { $0.isStopping = true }
        thread?.join()
        thread = nil
    }

    /// Applies `change` to the input under the lock, and wakes the writer thread if the input now needs a round.
    private func post(_ change: (inout LogWriterInput<D.File>) -> Void) {
        monitor.withLock {
            guard !hasEnded else { return }
            change(&input)
            guard input.isUrgent else { return }
            wakeBytes = .max
            monitor.signal()
        }
    }

    // MARK: The thread

    private func run() {
        var failure: LogStoreFailure?
        do throws(LogStoreFailure) {
            core.start(in: self)
            while true {
                let round = nextRound()
                core.begin(round, in: self)
                if round.scrubStep != nil { publishedScrubTotals.withLock { $0 = core.scrubTotals } }
                try writeAll()
                if round.isStopping { break }
            }
        } catch {
            failure = error
        }
        monitor.withLock {
            hasEnded = true
            _ = input.take()
        }
        if let failure { onFailure(failure) }
        preparer.stop()
        reclaimThread.stop()
        scrubThread.stop()
        core.log.close()
    }

    /// Sleeps until a round is due, then takes all pending input.
    private func nextRound() -> LogWriterInput<D.File> {
        monitor.withLock {
            while case let time = core.nextRound(for: input), time > .zero, time > .now {
                wakeBytes = core.wakeThresholdBytes(for: input)
                monitor.wait(until: time)
            }
            wakeBytes = .max
            return input.take()
        }
    }

    private func writeAll() throws(LogStoreFailure) {
        while true {
            let next = try core.nextWrite(in: self)
            writeBegan.store(core.writeBegan?.nanoseconds ?? 0, ordering: .relaxed)
            guard let write = next else { return }
            do throws(DiskFailure) {
                try core.log.disk.write(write.file, at: write.offset, write.parts)
            } catch {
                try core.writeFailed(write, error, now: .now)
                continue
            }
            try withDiskFailure { () throws(DiskFailure) in try core.log.disk.sync(write.file) }
            let time = Instant.now - Instant(nanoseconds: writeBegan.exchange(0, ordering: .relaxed))
            syncTimes.withLock { $0.note(time) }
            bytes.add(UInt64(write.byteCount), ordering: .relaxed)
            core.synced(write, in: self)
        }
    }
}

extension DiskLogWriter: LogWriterShell {
    package var now: Instant { .now }

    package func synced(through frame: UInt64, _ completions: [LogCompletion]) {
        memory?.synced(through: frame)
        self.frame.store(frame, ordering: .relaxed)
        if !completions.isEmpty { onCompletion(completions) }
    }

    package func askLiveness(of locations: [EntryLocation]) {
        isLive?(locations) { [weak self] answers in self?.post { $0.reclaimOutcome = .answers(answers) } }
    }

    package func spaceChanged(_ space: LogSpace) { onSpaceChange(space) }
    package func reclaim(_ work: ReclaimWork<D>, notBefore: Instant) {
        reclaimThread.submit(work, notBefore: notBefore)
    }
    package func relocated(_ relocations: [Relocation]) { onRelocation(relocations) }
    package func retired(_ segments: [UInt32]) { onRetirement(segments) }
    package func prepare(_ preparation: SegmentPreparation<D>) { preparer.prepare(preparation) }
    package func setPreparationUrgent(_ isUrgent: Bool) { preparer.setUrgent(isUrgent) }
    package func scrub(_ job: ScrubJob?, notBefore: Instant) { scrubThread.submit(job, notBefore: notBefore) }
    package func foundDamage(_ report: ScrubReport) { onScrub(report) }
}
