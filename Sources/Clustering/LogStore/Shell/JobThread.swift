import Primitives

/// A background thread that runs one job at a time, so that the log writer does not block on the work.
final class JobThread<Job: Sendable>: @unchecked Sendable {
    private struct Pending: Sendable {
        var job: Job
        var notBefore: Instant
    }

    private let name: String
    private let monitor = Monitor()
    // `monitor` is the lock for the job and the flags below.
    private var pending: Pending?
    private var isUrgent = false
    private var isStopping = false
    private var thread: WorkerThread?

    /// - Parameter name: The thread's name, which Linux limits to 15 bytes.
    init(name: String) { self.name = name }

    /// Starts the thread; `perform` is called on it.
    func start(_ perform: @escaping @Sendable (Job) -> Void) {
        thread = WorkerThread(name: name) { [self] in
            while let job = next() { perform(job) }
        }
    }

    /// Schedules a job, replacing any earlier job that has not started yet.
    func submit(_ job: Job, notBefore: Instant = .zero) {
        monitor.withLock {
            pending = Pending(job: job, notBefore: notBefore)
            monitor.signal()
        }
    }

    /// Sets whether jobs run at full speed, ignoring their start times and rate-limiting pauses.
    func setUrgent(_ urgent: Bool) {
        monitor.withLock {
            guard urgent != isUrgent else { return }
            isUrgent = urgent
            monitor.signal()
        }
    }

    var skipsPauses: Bool { monitor.withLock { isUrgent } }

    /// Sleeps until `deadline`, to limit the rate of a job. Only the running job may call it.
    /// - Returns: false if the thread is stopping and the job must be abandoned.
    func pause(until deadline: Instant) -> Bool {
        monitor.withLock {
            while !isStopping && !isUrgent && Instant.now < deadline { monitor.wait(until: deadline) }
            return !isStopping
        }
    }

    /// Stops the thread after the current job or at its next pause, and blocks until the thread has exited.
    func stop() {
        monitor.withLock {
            isStopping = true
            monitor.signal()
        }
        thread?.join()
        thread = nil
    }

    private func next() -> Job? {
        monitor.withLock {
            while !isStopping {
                guard let pending else {
                    monitor.wait()
                    continue
                }
                if !isUrgent && Instant.now < pending.notBefore {
                    monitor.wait(until: pending.notBefore)
                    continue
                }
                self.pending = nil
                return pending.job
            }
            return nil
        }
    }
}
