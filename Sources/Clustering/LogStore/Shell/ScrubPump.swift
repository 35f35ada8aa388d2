import Primitives

/// The result of one job of the scrub thread.
enum ScrubStep: Sendable {
    /// The wait before the next scrub pass over the log has ended.
    case waited
    case read(ScrubOutcome)
}

/// Drives the scrub from the log writer's thread: one segment at a time, read by a thread of its own.
struct ScrubPump<D: Disk> {
    private let configuration: ScrubConfiguration
    /// The thread that reads the segments. A nil job only acts as the timer for the next scrub pass.
    private let thread: JobThread<ScrubJob?>
    private let report: @Sendable (ScrubReport) -> Void
    private var passBegan = Instant.zero
    private(set) var totals = ScrubTotals()

    /// Starts the thread; `deliver` is called on it.
    init(
        _ configuration: ScrubConfiguration, disk: D, thread: JobThread<ScrubJob?>,
        report: @escaping @Sendable (ScrubReport) -> Void, deliver: @escaping @Sendable (ScrubStep) -> Void
    ) {
        self.configuration = configuration
        self.thread = thread
        self.report = report
        let disk = PacedDisk(disk: disk, rate: configuration.rate) { thread.pause(until: $0) }
        thread.start { job in
            guard let job else { return deliver(.waited) }
            let outcome = job.run(on: disk)
            // Discard the outcome during shutdown, because cancelled reads would look like damage.
            if thread.pause(until: .zero) { deliver(.read(outcome)) }
        }
        thread.submit(nil, notBefore: .now + min(configuration.interval, ScrubConfiguration.firstDelay))
    }

    /// Handles a job's result, then schedules the next segment or the pause before the next pass.
    mutating func finished(_ turn: ScrubStep, _ log: inout NodeLog<D>) {
        switch turn {
        case .waited: passBegan = .now
        case .read(let outcome):
            let found = log.scrubbed(outcome)
            totals.segments += 1
            totals.bytes += found.bytes
            if !found.problems.isEmpty { totals.damagedSegments += 1 }
            if !found.isClean { report(found) }
        }
        if let job = log.nextScrub() {
            thread.submit(job)
        } else {
            totals.passes += 1
            thread.submit(nil, notBefore: passBegan + configuration.interval)
        }
    }
}
