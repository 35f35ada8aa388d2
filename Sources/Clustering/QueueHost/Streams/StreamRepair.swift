import LogStore
import Primitives
import QueueClient
import Replication
import StreamLog
import Topology

/// Fetches the records that a replica's files lack: damaged ones, and those that a leader's snapshot covers. Committed
/// records never change, so they can come from any other replica or from this replica's own log.
final class StreamRepair {
    /// The event loop number in requests between replicas. No real loop has it.
    static let loop = UInt16.max
    /// The maximum number of streams on a node that fetch at the same time.
    private static let concurrency = 4
    /// The range of the answer timeout. It starts short, because a peer link reset loses requests, and adapts to slow
    /// networks and disks.
    private static let answerTimeouts = Interval.milliseconds(250)...Interval.seconds(8)
    private static let retryDelay = Interval.milliseconds(100)
    /// Records that no replica has are asked for again at this interval.
    private static let lostRetryDelay = Interval.seconds(5)
    /// A snapshot installation fails after this time without progress.
    private static let installTimeout = Interval.seconds(10)

    private enum Phase {
        case idle
        case fetchingFromPeer(NodeID, id: UInt64, from: UInt64, since: Instant)
        case readingLog([StreamAppend], id: UInt64, from: UInt64, since: Instant)
        case writing
    }

    private struct Installation {
        let end: UInt64
        var deadline: Instant
        let done: (Bool) -> Void
    }

    private unowned let stream: StreamReplica
    private var phase = Phase.idle
    private var installation: Installation?
    /// The end of the records that were fetched for a snapshot.
    private(set) var fetchedEnd: UInt64 = 0
    /// Each peer's answer for `requestedOffset`: the offset up to which it lacks the records too, or nil if none came.
    private var refusals: [NodeID: UInt64?] = [:]
    private var requestedOffset: UInt64 = 0
    /// The offset at which the search for gaps continues. During an installation, no replica has the earlier gaps.
    private var cursor: UInt64 = 0
    /// The records that every replica has reported as missing.
    private var lostEverywhere = OffsetRanges()
    private var retryAt = Instant.zero
    private var answerTimeout = StreamRepair.answerTimeouts.lowerBound
    /// Whether some fetched records have not been synced yet.
    private var hasUnsyncedRecords = false
    private var logFailures = 0
    private var hasReportedDamage = false
    private var reportedLossEnd: UInt64 = 0
    private var reportedWaitEnd: UInt64 = 0

    init(_ stream: StreamReplica) { self.stream = stream }

    private var host: MachineHost { stream.host }
    var isInstalling: Bool { installation != nil }

    /// Whether the log is being replayed. A gap may then be a trim that the files have done but the machine has not.
    private var isReplaying: Bool { stream.queue.map { $0.replica.isReplaying } ?? false }

    /// The gaps in the files, up to the last record written.
    var missing: OffsetRanges { OffsetRanges(isReplaying ? [] : stream.gaps(before: stream.writer.writtenEnd)) }

    /// Whether the files durably hold every record that any replica can supply.
    var hasAllAvailableRecords: Bool {
        !hasUnsyncedRecords && stream.inventory != nil
            && stream.gaps(before: stream.writer.writtenEnd).allSatisfy(lostEverywhere.contains)
    }

    /// Fetches and syncs the records of a leader's snapshot; see `MachineService.prepareToInstall`.
    func fetch(_ snapshot: StreamState, then done: @escaping (Bool) -> Void) {
        let status = snapshot.status
        // Replace any earlier installation without calling it back: its snapshot transfer has been abandoned.
        installation = Installation(
            end: status.nextOffset, deadline: host.now + StreamRepair.installTimeout, done: done)
        fetchedEnd = max(fetchedEnd, status.nextOffset)
        restartSearch()
        stream.server.refuseWaiting()
        stream.giveUp(snapshot.givenUp)
        stream.raiseFirstOffset(to: status.firstOffset)
        stream.refreshInventory()
    }

    /// Asks all replicas again about all gaps.
    func restartSearch() {
        cursor = 0
        lostEverywhere = OffsetRanges()
        retryAt = .zero
        refusals = [:]
    }

    func cancel() { enter(.idle) }

    private func enter(_ next: Phase) {
        if case .idle = phase {} else { stream.service.fetchCount -= 1 }
        if case .idle = next {} else { stream.service.fetchCount += 1 }
        phase = next
        invariant(stream.service.fetchCount >= 0, "each repair in progress is counted once")
    }

    func runDueWork() {
        if case .fetchingFromPeer(let peer, _, let offset, let since) = phase {
            let deadline = since + answerTimeout
            guard host.now >= deadline || !host.isUp(peer) else { return stream.wake(at: deadline) }
            enter(.idle)
            setAnswerTimeout(answerTimeout * 2)
            noteRefusal(by: peer, of: offset, lacksUntil: nil)
        }
        if case .readingLog(_, _, _, let since) = phase {
            let deadline = since + StreamRepair.answerTimeouts.upperBound
            guard host.now >= deadline else { return stream.wake(at: deadline) }
            enter(.idle)
        }
        guard case .idle = phase else { return }
        if let pending = installation, host.now >= pending.deadline { installation.take()?.done(false) }
        guard host.now >= retryAt else { return stream.wake(at: retryAt) }
        guard stream.inventory != nil else {
            pause(for: .seconds(1))
            return stream.refreshInventory()
        }
        let end = max(stream.writer.writtenEnd, installation?.end ?? 0)
        guard let gap = stream.firstGap(from: cursor, to: end) else { return finishPass() }
        guard installation != nil || !isReplaying else { return pause(for: StreamRepair.retryDelay) }
        guard stream.service.fetchCount < StreamRepair.concurrency else {
            installation?.deadline = host.now + StreamRepair.installTimeout
            return pause(for: StreamRepair.retryDelay)
        }
        if !hasReportedDamage && !isReplaying && gap.lowerBound < stream.writer.writtenEnd {
            hasReportedDamage = true
            host.report(
                "the stream's files lack offsets \(gap.lowerBound) to \(gap.upperBound - 1); "
                    + "fetching them from other replicas or the log",
                about: stream.group, isFault: true)
        }
        guard installation == nil, let loggedStart = stream.writer.logged.start, loggedStart < gap.upperBound else {
            return fetchFromPeer(for: gap)
        }
        if loggedStart > gap.lowerBound { fetchFromPeer(for: gap.lowerBound..<loggedStart) } else { readLog(for: gap) }
    }

    private func readLog(for gap: Range<UInt64>) {
        // After a failure, read only one entry, so that damage in a later entry is not counted against this one.
        let appends = stream.writer.logged.appends(in: gap, limit: logFailures == 0 ? 1_024 : 1)
        guard let id = stream.queue?.replica.readFirstEntries(of: appends) else {
            return noteLogFailure(at: gap.lowerBound)
        }
        enter(.readingLog(appends, id: id, from: gap.lowerBound, since: host.now))
        stream.wake(at: host.now + StreamRepair.answerTimeouts.upperBound)
    }

    /// Handles a completed log read. Returns false if this repair did not start it.
    func entriesRead(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>) -> Bool {
        guard case .readingLog(let appends, id, let offset, _) = phase, let queue = stream.queue else { return false }
        enter(.idle)
        let entries = result.entriesByIndex(reportingDamageTo: queue.replica)
        var chunks: [StreamChunk] = []
        for append in appends {
            guard let entry = entries[append.index], let chunk = append.chunk(from: entry, in: queue) else { break }
            chunks.append(chunks.isEmpty ? chunk.dropping(before: offset) : chunk)
        }
        if chunks.isEmpty {
            noteLogFailure(at: offset)
        } else {
            logFailures = 0
            insert(chunks, from: offset)
        }
        runDueWork()
        return true
    }

    /// Counts a failed log read. After three failures, the record is fetched from the other replicas instead.
    private func noteLogFailure(at offset: UInt64) {
        logFailures += 1
        if logFailures >= 3 {
            logFailures = 0
            stream.writer.logged.forget(before: offset + 1)
        }
        pause(for: StreamRepair.retryDelay)
    }

    private func setAnswerTimeout(_ time: Interval) {
        answerTimeout = min(max(time, StreamRepair.answerTimeouts.lowerBound), StreamRepair.answerTimeouts.upperBound)
    }

    private func pause(for delay: Interval) {
        retryAt = host.now + delay
        stream.wake(at: retryAt)
    }

    private func fetchFromPeer(for gap: Range<UInt64>) {
        // New damage or a trim may have moved the gap, so the peers' earlier refusals no longer apply.
        if gap.lowerBound != requestedOffset {
            requestedOffset = gap.lowerBound
            refusals = [:]
        }
        // Ignore the Raft configuration during an installation: a new replica knows only the initial members.
        let leader = host.leaderHint(for: stream.group).node
        let raftPeers = installation == nil ? host.peers(in: stream.group) : []
        // Include the members that are leaving, because one of them may have the last copy.
        let members = raftPeers + (host.topology.queue(group: stream.group)?.replicas.map(\.node) ?? [])
        let peers = Set(members + [leader ?? host.node]).subtracting([host.node]).sorted()
        // Ask the followers first, because the leader is the busiest.
        let candidates = peers.filter { $0 != leader } + peers.filter { $0 == leader }
        guard let peer = candidates.first(where: { host.isUp($0) && refusals[$0] == nil }) else {
            return skipGap(gap, peers: peers)
        }
        let id = stream.service.sendRequest(peer, .fetch(from: gap.lowerBound), group: stream.group)
        enter(.fetchingFromPeer(peer, id: id, from: gap.lowerBound, since: host.now))
        stream.wake(at: host.now + answerTimeout)
    }

    /// Continues the search after a gap that no peer has supplied. An installation skips the gap only if every peer has
    /// reported it missing: once this replica counts as holding those records, the last one that has them could be
    /// removed.
    private func skipGap(_ gap: Range<UInt64>, peers: [NodeID]) {
        let answers = refusals.compactMapValues { $0 }
        refusals = [:]
        // Metadata that is still being replayed may not name all replicas.
        let knowsAllPeers = host.isMetadataCurrent && host.topology.queue(group: stream.group) != nil
        let isLost = knowsAllPeers && peers.allSatisfy { answers[$0] != nil }
        if !isLost && installation != nil {
            let leader = host.leaderHint(for: stream.group).node
            if knowsAllPeers, leader.flatMap({ answers[$0] }) != nil, gap.lowerBound >= reportedWaitEnd {
                reportedWaitEnd = gap.upperBound
                host.report(
                    "the leader has lost offset \(gap.lowerBound) of \(streamDescription); this replica catches up "
                        + "only after \(peers.filter { answers[$0] == nil }) have answered or were removed "
                        + "with --force", about: stream.group, isFault: true)
            }
            return pause(for: StreamRepair.retryDelay)
        }
        cursor = answers.values.reduce(gap.upperBound, min)
        invariant(cursor > gap.lowerBound, "the search advances past a gap that no peer supplies")
        if isLost { lostEverywhere.insert(gap.lowerBound..<cursor) }
        if isLost && gap.lowerBound >= reportedLossEnd {
            reportedLossEnd = cursor
            host.report(
                "no replica has offsets \(gap.lowerBound) to \(cursor - 1) of \(streamDescription); consumers wait "
                    + "there until `warren stream give-up` lets them continue", about: stream.group, isFault: true)
        }
        stream.wake(at: host.now)
    }

    private var streamDescription: String {
        guard let queue = host.topology.queue(group: stream.group) else { return "the stream" }
        return "the \(queue.type == .stream ? "stream" : "history of") '\(queue.name)' in vhost '\(queue.vhost)'"
    }

    private func noteRefusal(by peer: NodeID, of offset: UInt64, lacksUntil: UInt64?) {
        refusals[peer] = .some(lacksUntil.map { max($0, offset + 1) })
    }

    func receive(_ answer: StreamAnswer, from node: NodeID) {
        guard case .fetchingFromPeer(node, answer.id, let offset, let since) = phase else { return }
        enter(.idle)
        switch answer.reply {
        case .chunks(_, let status) where status.firstOffset > offset:
            refusals = [:]
            stream.raiseFirstOffset(to: status.firstOffset)
        case .chunks(let chunks, _)
        where chunks.first.map { $0.firstOffset <= offset && offset < $0.endOffset } ?? false:
            setAnswerTimeout((host.now - since) * 4)
            insert(chunks, from: offset)
        case .missing(let end): noteRefusal(by: node, of: offset, lacksUntil: end)
        default: noteRefusal(by: node, of: offset, lacksUntil: nil)
        }
        runDueWork()
    }

    private func insert(_ chunks: [StreamChunk], from offset: UInt64) {
        let end = max(stream.writer.writtenEnd, installation?.end ?? 0)
        guard let gap = stream.firstGap(from: offset, to: end), gap.lowerBound == offset else { return }
        enter(.writing)
        let chunksInGap = Array(chunks.prefix { $0.firstOffset < gap.upperBound })
        stream.submit(.insert(chunksInGap, stream.segmentLimits)) { [unowned self] result in
            enter(.idle)
            guard result.failure == nil else { return pause(for: .seconds(1)) }
            refusals = [:]
            hasUnsyncedRecords = true
            installation?.deadline = host.now + StreamRepair.installTimeout
        }
    }

    /// Syncs the fetched records and completes any installation, once nothing more can be fetched.
    private func finishPass() {
        if hasUnsyncedRecords || installation != nil {
            enter(.writing)
            let end = installation?.end
            return stream.submit(.sync) { [unowned self] result in
                enter(.idle)
                guard result.failure == nil else { return pause(for: .seconds(1)) }
                hasUnsyncedRecords = false
                guard let end, installation?.end == end, stream.firstGap(from: cursor, to: end) == nil
                else { return }
                installation.take()?.done(true)
            }
        }
        if cursor > 0 {
            cursor = 0
            return pause(for: hasAllAvailableRecords ? StreamRepair.lostRetryDelay : StreamRepair.retryDelay)
        }
        if hasReportedDamage {
            hasReportedDamage = false
            reportedLossEnd = 0
            reportedWaitEnd = 0
            host.report("the stream's files are complete again", about: stream.group, isFault: false)
        }
    }
}
