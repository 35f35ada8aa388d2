import Primitives

/// The callbacks with which log compaction asks which entries are needed and reports what it has moved or removed.
struct ReclaimHooks: Sendable {
    var isLive: @Sendable ([EntryLocation], @escaping @Sendable ([Bool]) -> Void) -> Void
    var onRelocation: @Sendable ([Relocation]) -> Void
    var onRetirement: @Sendable ([UInt32]) -> Void
}

/// Drives log compaction from the log writer's thread. It dispatches one job at a time and enforces the rate limit.
struct ReclaimPump<D: Disk> {
    private let hooks: ReclaimHooks
    private let worker: JobThread<ReclaimWork<D>>
    private let deliver: @Sendable (ReclaimOutcome) -> Void
    /// The limit on copying by compaction, in bytes per second.
    private let rate: Int
    private var isBusy = false
    private var nextCopy = Instant.zero
    /// When compaction is retried after a failure.
    private(set) var retryAt: Instant?

    /// The delay before log compaction resumes after a failure.
    private static var retry: Interval { .seconds(1) }

    init(
        hooks: ReclaimHooks, worker: JobThread<ReclaimWork<D>>, rate: Int,
        deliver: @escaping @Sendable (ReclaimOutcome) -> Void
    ) {
        self.hooks = hooks
        self.worker = worker
        self.deliver = deliver
        self.rate = max(rate, 1)
    }

    /// Passes a compaction job's result to the log, and reports any segments that were removed.
    mutating func finished(_ outcome: ReclaimOutcome, _ log: inout NodeLog<D>) {
        isBusy = false
        if outcome.failure != nil { retryAt = .now + ReclaimPump.retry }
        log.reclaimed(outcome)
        let retired = log.takeRetiredSegments()
        if !retired.isEmpty { hooks.onRetirement(retired) }
    }

    /// Reports the new locations of entries that compaction has moved. Call it after each sync.
    func report(_ log: inout NodeLog<D>) {
        let relocations = log.takeRelocations()
        if !relocations.isEmpty { hooks.onRelocation(relocations) }
    }

    mutating func dispatchNext(_ log: inout NodeLog<D>) {
        guard !isBusy else { return }
        let now = Instant.now
        if let retryAt, now < retryAt { return }
        retryAt = nil
        guard let job = log.nextReclaimJob() else { return }
        isBusy = true
        switch job {
        case .ask(let locations):
            let deliver = deliver
            hooks.isLive(locations) { deliver(.answers($0)) }
        case .work(let work): worker.submit(work, notBefore: admission(of: work.relocatedBytes, now, log))
        }
    }

    private mutating func admission(of bytes: Int, _ now: Instant, _ log: NodeLog<D>) -> Instant {
        guard bytes > 0, !log.isReclamationUrgent else { return now }
        let begin = max(now, nextCopy)
        nextCopy = begin + Interval(nanoseconds: UInt64(bytes) * 1_000_000_000 / UInt64(rate))
        return begin
    }
}
