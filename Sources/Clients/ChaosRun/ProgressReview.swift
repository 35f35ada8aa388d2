import ClientObserver
import LocalCluster

/// Decides whether a queue that had a consumer and waiting jobs was making progress when the run ended.
struct ProgressReview {
    enum Stall {
        case stalled(seconds: Double)
        /// It is too short to tell, or the faults may explain it.
        case undecided(seconds: Double)
    }

    /// A consumer that stops may leave this many jobs, because it cannot know that the queue is empty.
    private static let leftovers = 10

    private let run: RunEvidence
    private let faultEnds: [Int: Double]
    private var consumers: [QueueName: [ConnectionRecord]] = [:]

    init(_ run: RunEvidence) {
        self.run = run
        faultEnds = Dictionary(run.faults.map { ($0.id, $0.ended ?? run.ended) }) { $1 }
        for connection in run.connections {
            for name in connection.activity.subscriptions.keys {
                consumers[QueueName(vhost: connection.activity.virtualHost, name: name), default: []].append(connection)
            }
        }
    }

    /// - Parameter holdsJobs: whether a client has received a job that it has not settled.
    func stall(of queue: QueueAccount, holdsJobs: Bool) -> Stall? {
        guard let observed = queue.observed, let firstConsumed = observed.firstConsumed,
            observed.wasSubscribed || observed.lastProgress != nil || holdsJobs, let backlog = queue.reading?.backlog,
            let connections = consumers[queue.name]
        else { return nil }
        // If the jobs were purged or deleted, the stall ended there.
        let isWaiting = queue.reading?.contents?.waiting ?? 0 > 0
        guard isWaiting || queue[.purged] + queue[.deleted] > 0 else { return nil }
        let (start, end) = (max(observed.lastProgress ?? firstConsumed, backlog.since), min(backlog.until, run.ended))
        let seconds = end - start
        let calmSeconds = connections.reduce(0) { $0 + self.calmSeconds(of: $1, from: start, to: end) }
        let last = connections.max { $0.end?.time ?? .infinity < $1.end?.time ?? .infinity }
        let hasLeft = last?.end != nil && last?.end?.fault == nil
        let isWorking = calmSeconds >= 2 || observed.attempts >= 3
        // A consumer that holds nothing may have stopped on purpose, unless jobs kept coming.
        let isAbandoned = backlog.count >= Self.leftovers && queue.lastPublish > start + 1 && (isWorking || hasLeft)
        if seconds >= observed.patience && (holdsJobs && isWorking || isAbandoned) { return .stalled(seconds: seconds) }
        let isSuspect = holdsJobs && isWorking ? seconds >= 3 : seconds >= observed.patience && (isWorking || hasLeft)
        return isWaiting && isSuspect ? .undecided(seconds: seconds) : nil
    }

    /// For how long a connection was open without a fault.
    private func calmSeconds(of connection: ConnectionRecord, from start: Double, to end: Double) -> Double {
        let (from, to) = (max(start, connection.opened), min(end, connection.end?.time ?? end))
        let disturbed = connection.hits.reduce(0) {
            $0 + max(0, min(to, (faultEnds[$1.fault] ?? to) + 0.5) - max(from, $1.time))
        }
        return max(0, to - from - disturbed)
    }
}
