import LogStore
import Primitives
import Replication

/// Simulates the threads around a `LogWriterCore`. A crash can fall between a write and its sync, and compaction,
/// segment preparation and the scrub run concurrently with both.
final class SimulatedLogWriter {
    private typealias Frame = FrameWrite<VirtualDisk.File>

    static let invariant = "compaction keeps what is needed"

    private unowned let process: SimulatedProcess
    private unowned let simulation: Simulation
    private let disk: VirtualDisk
    private var core: LogWriterCore<VirtualDisk>
    private var input: LogWriterInput<VirtualDisk.File>
    private var isInRound = false
    private var wakeTime = Instant.distantFuture
    private var isPreparationUrgent = false
    /// When the last event reaches the main loop. Events arrive in order.
    private var lastEventAt = Instant.zero
    private(set) var lastFrame: UInt64

    /// The numbers of all submissions, of those before compaction's last liveness answer, and of the durable ones.
    private var counts = (submitted: 0, answered: 0, durable: 0)
    /// The previous write, if it is to be misdirected.
    private var misdirection: DiskDamage.Misdirection?
    /// For a planted bug: the byte range of the previous write.
    private var previousWrite: Range<Int>?

    init(_ log: NodeLog<VirtualDisk>, of process: SimulatedProcess) {
        self.process = process
        simulation = process.simulation
        disk = log.disk
        lastFrame = log.lastFrame
        input = LogWriterInput(log.configuration)
        var planted = BugSwitch()
        planted.activeBug = simulation.plant
        core = LogWriterCore(
            log: log, relocationRate: simulation.plan.load.limits.relocationRate, scrubInterval: .seconds(3),
            planted: planted)
    }

    var log: NodeLog<VirtualDisk> { core.log }
    var writeBegan: Instant? { core.writeBegan }
    var isIdle: Bool { !isInRound && counts.durable == counts.submitted && !core.log.hasWork }

    func start() {
        core.start(in: self)
        wake()
    }

    func submit(_ records: [LogRecord], ticket: UInt64) {
        counts.submitted += 1
        post { $0.add(Submission(ticket: ticket, records: records), now: now) }
    }

    func post(_ change: (inout LogWriterInput<VirtualDisk.File>) -> Void) {
        change(&input)
        wake()
    }

    // MARK: The writer's thread

    private func wake() {
        let latency = Interval.microseconds(25)
        guard !isInRound, wakeTime > now + latency, case let due = core.nextRound(for: input), due < wakeTime else {
            return
        }
        let time = max(due, now + Interval(nanoseconds: process.random.next(below: latency.nanoseconds)))
        wakeTime = time
        process.thread(after: time - now) { [unowned self] in
            guard wakeTime == time else { return }
            wakeTime = .distantFuture
            guard core.nextRound(for: input) <= now else { return wake() }
            isInRound = true
            core.begin(input.take(), in: self)
            writeNext()
        }
    }

    private func writeNext() {
        let failedSyncs = disk.failedSyncs
        do throws(LogStoreFailure) {
            guard let frame = try core.nextWrite(in: self) else {
                isInRound = false
                return wake()
            }
            let rate = simulation.plan.load.diskRates[process.node]
            let transfer = rate.map { Interval.seconds(UInt64(frame.byteCount)) / $0 } ?? .zero
            process.thread(after: process.diskLatency(simulation.plan.write) + transfer) { [unowned self] in
                write(frame)
            }
        } catch {
            if disk.failedSyncs > failedSyncs {
                StorageFaults(simulation: simulation).syncFailed(process.node)
            } else {
                process.failed("\(error)")
            }
        }
    }

    private func write(_ frame: Frame) {
        let misdirected = misdirection(of: frame)
        do throws(DiskFailure) {
            try disk.write(frame.file, at: frame.offset, frame.parts)
        } catch {
            guard (try? core.writeFailed(frame, error, now: now)) != nil else { return process.failed("\(error)") }
            return writeNext()
        }
        process.thread(after: process.diskLatency(simulation.plan.sync)) { [unowned self] in
            guard (try? sync(frame)) != nil else {
                return disk.isOff ? () : StorageFaults(simulation: simulation).syncFailed(process.node)
            }
            noteSynced(frame, misdirected)
            core.synced(frame, in: self)
            writeNext()
        }
    }

    private func sync(_ frame: Frame) throws(DiskFailure) {
        if simulation.plant == .relocationBeforeFsync && frame.content == .copies { return }
        do throws(DiskFailure) {
            try disk.sync(frame.file)
        } catch {
            guard simulation.plant == .failedSyncRetried, !disk.isOff else { throw error }
            try disk.sync(frame.file)
            StorageFaults(simulation: simulation).losePower(process.node)
        }
    }

    // MARK: Damage

    /// Decides whether a write will be misdirected, and if so saves the bytes that it overwrites.
    private func misdirection(of frame: Frame) -> DiskDamage.Misdirection? {
        let odds = simulation.plan.misdirection
        guard odds > 0, simulation.hasFaults, process.node == simulation.faults.damagedNode, process.random.oneIn(odds)
        else { return nil }
        let range = frame.offset..<frame.offset + frame.byteCount
        guard frame.content != .footer, range.upperBound <= disk.count(of: frame.file) else { return nil }
        return DiskDamage.Misdirection(
            file: frame.file, segment: frame.segment, range: range, before: disk.contents(frame.file, range))
    }

    private func noteSynced(_ frame: Frame, _ misdirected: DiskDamage.Misdirection?) {
        let range = frame.offset..<frame.offset + frame.byteCount
        simulation.setAtlas(of: process.node) {
            $0.synced(range, of: frame.segment, isFooter: frame.content == .footer)
        }
        if let misdirection {
            let next = misdirection.segment == frame.segment ? range : nil
            DiskDamage(simulation, on: process.node).misdirect(misdirection, next: next)
        }
        misdirection = misdirected
        if simulation.plant == .footerBeforeData {
            if frame.content == .footer, let previousWrite { disk.unsync(frame.file, previousWrite) }
            previousWrite = range
        }
        simulation.trace.note(process.node, "synced", UInt64(frame.segment), UInt64(frame.offset))
    }

    // MARK: The other threads

    /// Passes an event to the main loop, which is sometimes busy for a moment.
    private func notifyLoop(mayBeLate: Bool = true, _ event: @escaping (NodeDriver) -> Void) {
        let isLate = mayBeLate && !simulation.plan.load.isSteady && process.random.oneIn(4)
        lastEventAt = max(lastEventAt, now + .microseconds(isLate ? process.random.next(below: 3_000) : 5))
        process.loop(at: lastEventAt) { [unowned process] in event(process.driver) }
    }

    private func run(_ work: ReclaimWork<VirtualDisk>) {
        if let segment = work.retiredSegment { checkRetirement(of: segment) }
        let (failedSyncs, readErrors) = (disk.failedSyncs, disk.readErrors)
        let outcome = work.run()
        if let failure = outcome.failure {
            guard failure.isOutOfSpace || disk.failedSyncs > failedSyncs || disk.readErrors > readErrors else {
                return process.failed("cannot reclaim: \(failure)")
            }
        } else if let segment = work.retiredSegment {
            simulation.trace.note(process.node, "retired", UInt64(segment), 0)
            simulation.setAtlas(of: process.node) { $0.retired(segment) }
            simulation.totals.segmentsRetired += 1
        }
        post { $0.reclaimOutcome = outcome }
    }

    /// Checks that no replica refers to the segment, and that the records which made its entries obsolete are durable.
    private func checkRetirement(of segment: UInt32) {
        let subject = "\(process.node) removes segment \(segment)"
        if counts.durable < counts.answered {
            simulation.fail(Self.invariant, "\(subject) before the records behind compaction's last answer are durable")
        }
        for group in process.replicaGroups {
            let locations = process.shard(of: group).inspector.locations(of: group)
            guard let usedLocation = locations.first(where: { $0.segment == segment }) else { continue }
            simulation.fail(Self.invariant, "\(subject), although \(group) has \(usedLocation.index) there")
        }
    }
}

extension SimulatedLogWriter: LogWriterShell {
    var now: Instant { simulation.now }

    func synced(through frame: UInt64, _ completions: [LogCompletion]) {
        lastFrame = frame
        simulation.memories[process.node]?.frame = frame
        counts.durable += completions.count
        for completion in completions {
            simulation.raftChecker.synced(completion.ticket, on: process.shard.directoryID)
        }
        let parts = ShardLayout.divide(completions, workers: process.workers.count)
        for (worker, workerCompletions) in zip(process.workers, parts.dropFirst()) where !workerCompletions.isEmpty {
            worker.add { [unowned self] in $0.shard.logCompleted(workerCompletions, now: now) }
        }
        if !parts[0].isEmpty { notifyLoop(mayBeLate: false) { $0.logCompleted(parts[0]) } }
    }

    func spaceChanged(_ space: LogSpace) {
        if space != .sufficient { simulation.coverage.add(space == .short ? .refusedSegment : .fullDisk) }
        notifyLoop { $0.logSpaceChanged(space) }
    }

    func askLiveness(of locations: [EntryLocation]) {
        notifyLoop { [unowned self] driver in
            driver.answerLiveness(of: locations) { [unowned self] answers in
                counts.answered = counts.submitted
                post { $0.reclaimOutcome = .answers(answers) }
            }
        }
    }

    func reclaim(_ work: ReclaimWork<VirtualDisk>, notBefore: Instant) {
        let wait = max(notBefore, now) - now + .microseconds(20 + process.random.next(below: 500))
        process.thread(after: wait) { [unowned self] in run(work) }
    }

    func relocated(_ relocations: [Relocation]) { notifyLoop { $0.relocated(relocations) } }
    func retired(_ segments: [UInt32]) { for segment in segments { process.reader.forget(segment) } }
    func setPreparationUrgent(_ isUrgent: Bool) { isPreparationUrgent = isUrgent }

    func prepare(_ preparation: SegmentPreparation<VirtualDisk>) {
        var preparation = preparation
        process.thread(after: .milliseconds(2)) { [unowned self] in
            let failedSyncs = disk.failedSyncs
            do throws(DiskFailure) {
                guard let segment = try preparation.step(16 << 10, isUrgent: isPreparationUrgent) else {
                    return prepare(preparation)
                }
                post { $0.preparation = .ready(segment) }
            } catch {
                guard disk.failedSyncs > failedSyncs || error.isOutOfSpace else { return process.failed("\(error)") }
                let spare = preparation.abandon(after: error)
                post { $0.preparation = .failed(error, spare) }
            }
        }
    }

    func scrub(_ job: ScrubJob?, notBefore: Instant) {
        let wait = max(notBefore, now) - now + .milliseconds(process.random.next(below: 1_000))
        process.thread(after: wait) { [unowned self] in
            let step: ScrubStep = job.map { .read($0.run(on: disk)) } ?? .waited
            post { $0.scrubStep = step }
        }
    }

    func foundDamage(_ report: ScrubReport) {
        simulation.trace.note(process.node, "scrub found", UInt64(report.segment), UInt64(report.entries.count))
        notifyLoop { $0.foundDamage(report) }
    }
}
