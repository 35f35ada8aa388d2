import Primitives

/// Creates zero-filled segment files in the background, in small steps so that the log's own syncs are not delayed.
final class SegmentPreparer<D: Disk>: Sendable {
    typealias Outcome = PreparationOutcome<D.File>

    /// New segments are zero-filled in steps of this size and interval (16 MiB/s), so that each sync stays about as
    /// short as the log's own. If the log is written faster than that, its segments are only partly zero-filled.
    private static var step: Int { 128 << 10 }
    private static var interval: Interval { .milliseconds(8) }
    /// The delay before the first segment is created, to avoid competing with startup I/O. Skipped if one is urgent.
    private static var startDelay: Interval { .seconds(2) }

    private let thread = JobThread<SegmentPreparation<D>>(name: "log segments")
    private let firstStep = Instant.now + SegmentPreparer.startDelay

    /// Starts the thread, on which `deliver` is called.
    func start(deliver: @escaping @Sendable (Outcome) -> Void) {
        let thread = thread
        thread.start { job in
            if let outcome = SegmentPreparer.run(job, on: thread) { deliver(outcome) }
        }
    }

    func prepare(_ preparation: SegmentPreparation<D>) { thread.submit(preparation, notBefore: firstStep) }

    /// Sets whether to finish the next segment as fast as possible, because the log has none ready.
    func setUrgent(_ urgent: Bool) { thread.setUrgent(urgent) }

    /// Stops the thread. A partly created segment file is deleted at the node's next startup.
    func stop() { thread.stop() }

    private static func run(_ job: SegmentPreparation<D>, on thread: JobThread<SegmentPreparation<D>>) -> Outcome? {
        var job = job
        while true {
            let next = Instant.now + interval
            do throws(DiskFailure) {
                if let segment = try job.step(step, isUrgent: thread.skipsPauses) { return .ready(segment) }
            } catch {
                return .failed(error, job.abandon(after: error))
            }
            guard thread.pause(until: next) else { return nil }
        }
    }
}
