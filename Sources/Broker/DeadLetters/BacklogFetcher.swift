import Gateway
import Primitives
import Topology

/// A batch of blocked dead letters that is being read from its queue's log to be routed again.
struct BacklogFetch {
    /// The target queue that the batch is fetched for; nil for a scan.
    let target: GroupID?
    let startedAt: Instant
    /// The numbers of the dead letters that have not been routed yet.
    var numbers: Set<UInt64>
    /// Maps the delivery number of each fetched copy to the number of its dead letter.
    var originals: [UInt64: UInt64] = [:]
    var copies: [UInt64: UnsettledDeadLetter] = [:]
    /// The sequence number of the last command that requests copies; nil once it is applied.
    var sequence: UInt64?
}

/// Decides which blocked dead letters are fetched next, round-robin over the sources and over each source's targets.
final class BacklogFetcher {
    /// The most batches that are being read or stored at a time.
    private static let batchLimit = 4
    /// A fetch that takes longer no longer delays others, because its queue may have no leader.
    private static let timeout = Interval.seconds(1)
    /// A placeholder for the `BacklogScan` in a source's round-robin of targets.
    private static let scanKey = GroupID.topology
    /// A placeholder for the `SessionBacklog`.
    private static let sessionsKey = GroupID(.max)

    /// The sources with blocked dead letters, least recently fetched first.
    private(set) var sources: [DeadLetterSource] = []
    private var isRunning = false

    func add(_ source: DeadLetterSource) {
        guard !source.isListedInFetcher else { return }
        source.isListedInFetcher = true
        let topology = source.handle.gateway.node.topology
        if source.routes?.changedGeneration != topology.generation {
            source.routes = DeadLetterRouteTracker(of: source.handle.group, in: topology)
        }
        sources.append(source)
    }

    /// Reports the backlogs to their queues, and starts the fetches that are due.
    func run(for publisher: DeadLetterPublisher) {
        guard !isRunning, !sources.isEmpty else { return }
        isRunning = true
        defer { isRunning = false }
        for source in sources {
            source.reportBacklog()
            source.isListedInFetcher = !source.backlog.isEmpty
        }
        sources.removeAll { !$0.isListedInFetcher }
        let now = publisher.gateway.now
        var busyTargets = sources.compactMap(\.fetch).filter { now - $0.startedAt < BacklogFetcher.timeout }.map(
            \.target)
        let limit = BacklogFetcher.batchLimit - publisher.drainingOutboxCount
        for source in sources where busyTargets.count < limit && source.fetch == nil && now >= source.nextFetch {
            guard source.bridgedBytes == 0,
                let (target, numbers) = nextBatch(of: source, besides: busyTargets, publisher)
            else { continue }
            busyTargets.append(target)
            sources.removeAll { $0 === source }
            sources.append(source)
            source.beginFetch(of: numbers, for: target)
        }
    }

    private func nextBatch(
        of source: DeadLetterSource, besides busyTargets: [GroupID?], _ publisher: DeadLetterPublisher
    ) -> (target: GroupID?, numbers: [UInt64])? {
        let topology = publisher.gateway.node.topology
        let waiting = source.backlog.waiting
        let deadLetters = source.backlog.numbers
        let hasDeletedTarget = waiting.keys.contains { topology.queue(group: $0) == nil }
        let isOutdated =
            hasDeletedTarget || source.backlog.scan.routedGeneration < (source.routes?.changedGeneration ?? 0)
        source.backlog.scan.advance(
            over: deadLetters, targets: waiting.keys, isOutdated: isOutdated, generation: topology.generation,
            now: publisher.gateway.now)
        var dueByTarget = waiting.filter { target, numbers in
            !busyTargets.contains(target) && topology.queue(group: target) != nil
                && publisher.outbox(for: target).demand(from: source) > 0
                && publisher.isNext(numbers.lowest, of: source, for: target)
        }
        if !source.backlog.scan.remaining.isEmpty {
            dueByTarget[BacklogFetcher.scanKey] = source.backlog.scan.remaining
        }
        // An older MQTT store cannot address one session, so a retry would give all others another copy.
        if source.backlog.sessions.isDue(now: publisher.gateway.now), topology.isEnabled(.mqttOffers) {
            dueByTarget[BacklogFetcher.sessionsKey] = RangeSet()
        }
        guard let target = dueByTarget.keys.filter({ $0 > source.lastFetchTarget }).min() ?? dueByTarget.keys.min(),
            let numbers = dueByTarget[target]
        else { return nil }
        source.lastFetchTarget = target
        let retry =
            target == BacklogFetcher.sessionsKey ? source.backlog.sessions.takeTurn(now: publisher.gateway.now) : nil
        source.retriedSession = retry?.session
        if let retry { return (target, source.backlog.batch(of: retry.numbers, limit: retry.window)) }
        guard target != BacklogFetcher.scanKey else { return (nil, source.backlog.batch(of: numbers)) }
        return (target, source.backlog.batch(of: numbers, limit: publisher.outbox(for: target).demand(from: source)))
    }
}
