import NodeTypes
import Primitives
import QuorumQueue
import Replication
import StreamLog
import Topology

/// One replica's messages of a stream, or of a queue's archive. It owns the components that write, serve, repair and
/// trim the messages, and holds their shared state.
final class StreamReplica {
    let group: GroupID
    unowned let service: StreamService
    let host: MachineHost
    /// Nil while the replica has no state machine yet, and only fetches the records of a leader's snapshot.
    private(set) weak var queue: HostedQueue?
    private(set) lazy var writer = StreamWriter(self)
    private(set) lazy var server = StreamResponder(self)
    private(set) lazy var repair = StreamRepair(self)
    private lazy var trimmer = StreamTrimmer(self)
    private(set) lazy var lag = StreamLagCheck(self)
    private(set) lazy var handover = StreamHandover(self)

    /// The contents of the files after the last job; nil until they have been opened.
    private(set) var inventory: StreamInventory?
    /// No record before this offset is needed. It may be ahead of the machine, if another replica has reported it or
    /// an earlier process has trimmed the files.
    private(set) var firstOffset: UInt64 = 0
    /// The lost records that an operator has told consumers to skip. Ahead of the machine during a snapshot
    /// installation.
    private(set) var givenUp = OffsetRanges()
    private var cachedSettings: (generation: UInt64, settings: StreamSettings)?
    private var timerDeadline = Instant.distantFuture
    private var hasEnded = false
    private var role: StreamState.Role?
    /// How many stored offsets and publisher sequences the machine had evicted after the last entry.
    private var evictedOffsets = 0
    private var evictedSequences = 0
    /// The failure that was logged last; nil after a successful write.
    private var reportedFailure: DiskFailure?

    init(_ group: GroupID, service: StreamService) {
        self.group = group
        self.service = service
        host = service.host
    }

    func state<Value>(_ read: (borrowing StreamState) -> Value) -> Value? {
        guard let queue else { return nil }
        return queue.readMachine { $0.stream.map { read($0) } }
    }

    var status: StreamStatus {
        let machineStatus = state { $0.status } ?? StreamStatus(firstOffset: 0, nextOffset: 0, lastChunkOffset: 0)
        let first = min(firstOffset, machineStatus.nextOffset)
        return StreamStatus(
            firstOffset: first, nextOffset: machineStatus.nextOffset,
            lastChunkOffset: max(first, machineStatus.lastChunkOffset))
    }

    var settings: StreamSettings {
        let generation = host.topology.generation
        if let cachedSettings, cachedSettings.generation == generation { return cachedSettings.settings }
        let settings = host.topology.queue(group: group).map { StreamSettings(of: $0, in: host.topology) }
        cachedSettings = (generation, settings ?? StreamSettings())
        return settings ?? StreamSettings()
    }

    /// Whether this replica is being removed, and stays only until the other members no longer need its records.
    var isLeaving: Bool { host.topology.queue(group: group)?.replica(on: host.node)?.isLeaving ?? false }

    var segmentLimits: SegmentLimits {
        settings.segmentLimits(least: service.queues.configuration.snapshotThreshold / 16)
    }

    var summary: StreamSummary? {
        guard let (role, duplicates) = state({ ($0.role, $0.duplicateCount) }), role != .formerHistory else {
            return nil
        }
        let status = status
        let files = inventory ?? StreamInventory()
        return StreamSummary(
            isHistory: role == .history, status: status, dataBytes: files.dataBytes, diskBytes: files.diskBytes,
            segmentCount: files.segmentCount,
            firstTime: status.recordCount == 0 ? nil : files.firstTime ?? writer.firstUnwritten(from: .zero)?.time,
            missing: repair.missing, duplicateCount: duplicates)
    }

    /// The records that this replica has and lacks; nil until the files have been opened.
    var holdings: StreamHoldings? {
        guard inventory != nil else { return nil }
        let end = writer.nextOffset
        return StreamHoldings(
            offsets: min(firstOffset, end)..<end, lacking: OffsetRanges(gaps(before: writer.syncedEnd)))
    }

    /// Returns the first retained records from `start` to `end` that the files lack and that are not given up.
    func firstGap(from start: UInt64 = 0, to end: UInt64) -> Range<UInt64>? {
        var start = max(start, firstOffset)
        while start < end, let gap = inventory?.firstGap(in: start..<end) {
            guard let givenUpRange = givenUp.range(from: gap.lowerBound) else { return gap }
            if givenUpRange.lowerBound > gap.lowerBound {
                return gap.lowerBound..<min(gap.upperBound, givenUpRange.lowerBound)
            }
            start = givenUpRange.upperBound
        }
        return nil
    }

    /// Returns all retained records before `end` that the files lack.
    func gaps(before end: UInt64) -> [Range<UInt64>] {
        var gaps: [Range<UInt64>] = []
        while let gap = firstGap(from: gaps.last?.upperBound ?? 0, to: end) { gaps.append(gap) }
        return gaps
    }

    // MARK: The machine

    /// Connects to the queue's state machine, starting before the records of the entry that it has just applied, if
    /// any.
    func attach(to queue: HostedQueue) {
        self.queue = queue
        writer.restart(at: state { $0.appended.first?.chunk.firstOffset ?? $0.nextOffset } ?? 0)
        firstOffset = max(firstOffset, state { $0.firstOffset } ?? 0)
        adoptGivenUpRanges()
        refreshInventory()
    }

    /// Called after the machine has been restored from a snapshot, whose records are already in the files.
    func restored() {
        guard let status = state({ $0.status }) else { return }
        evictedOffsets = 0
        evictedSequences = 0
        writer.restart(at: status.nextOffset)
        raiseFirstOffset(to: status.firstOffset)
        adoptGivenUpRanges()
        server.stateChanged()
        runDueWork()
    }

    func applied(_ entry: Entry) {
        guard let (first, appended, role) = state({ ($0.firstOffset, $0.appended, $0.role) }) else { return }
        // A restore moves an empty stream ahead to the offsets of its backup.
        let start = appended.first?.chunk.firstOffset ?? first
        if start > writer.nextOffset { writer.restart(at: start) }
        if !appended.isEmpty { writer.add(appended, of: entry) }
        raiseFirstOffset(to: first)
        adoptGivenUpRanges()
        reportEvictions()
        if role != self.role {
            self.role = role
            scheduleDueWork()
        }
        server.stateChanged()
    }

    private func reportEvictions() {
        guard let counts = state({ ($0.storedOffsets.evictedCount, $0.sequences.evictedCount) }),
            counts != (evictedOffsets, evictedSequences)
        else { return }
        let evictions = [
            (counts.0 - evictedOffsets, "stored offsets of consumers"),
            (counts.1 - evictedSequences, "sequences of publishers"),
        ]
        (evictedOffsets, evictedSequences) = counts
        for (count, kind) in evictions where count > 0 && queue?.replica.isReplaying == false {
            host.report(
                "the stream has too many names, and forgot the \(count) \(kind) that were written longest ago",
                about: group, isFault: true)
        }
    }

    private func adoptGivenUpRanges() { if let ranges = state({ $0.givenUp }) { giveUp(ranges) } }

    func giveUp(_ ranges: OffsetRanges) {
        guard ranges != givenUp, !ranges.ranges.allSatisfy(givenUp.contains) else { return }
        let removed = OffsetRanges([0..<(state { $0.firstOffset } ?? 0)])
        givenUp = OffsetRanges(givenUp.ranges + ranges.ranges).subtracting(removed)
        repair.restartSearch()
        scheduleDueWork()
    }

    func raiseFirstOffset(to offset: UInt64) {
        guard offset > firstOffset else { return }
        firstOffset = offset
        refreshInventory()
    }

    func end() {
        server.refuseWaiting()
        writer.release()
        repair.cancel()
        hasEnded = true
    }

    // MARK: Files

    func refreshInventory() { submit(.trim(before: firstOffset)) { _ in } }

    /// Runs a job. `completion` is dropped if the replica is removed first.
    func submit(_ work: StreamJob.Work, then completion: @escaping (StreamJob.Result) -> Void) {
        let isWrite = work.isWrite
        service.submit(work, for: group) { [weak self] result in
            guard let self, !hasEnded else { return }
            if let files = result.inventory {
                inventory = files
                // Adopt the files' trim only up to `writtenEnd`: the log replay rewrites later records and trims them.
                raiseFirstOffset(to: min(files.storedTrimOffset, writer.writtenEnd))
            }
            if let failure = result.failure, failure != reportedFailure {
                host.report(
                    "cannot use the stream's files, and will try again: \(failure)", about: group, isFault: true)
            }
            if isWrite || result.failure != nil { reportedFailure = result.failure }
            completion(result)
            runDueWork()
        }
    }

    // MARK: Time

    /// Starts the repairs, trims and verifications that are due.
    private func runDueWork() {
        repair.runDueWork()
        trimmer.runDueWork()
        handover.runDueWork()
    }

    /// Schedules a review. Call it when the leadership or the policies have changed.
    func scheduleDueWork() { wake(at: host.now) }

    /// Schedules `timerFired` for that time or earlier. Each component must then request its next deadline again.
    func wake(at deadline: Instant) {
        guard deadline < timerDeadline else { return }
        timerDeadline = deadline
        service.queues.timers.streams.insert(group, at: deadline)
    }

    func timerFired() {
        guard timerDeadline <= host.now else { return }
        timerDeadline = .distantFuture
        writer.timerFired()
        server.expireWaiting()
        runDueWork()
    }
}

extension StreamJob.Work {
    fileprivate var isWrite: Bool {
        switch self {
        case .append, .insert: true
        default: false
        }
    }
}
