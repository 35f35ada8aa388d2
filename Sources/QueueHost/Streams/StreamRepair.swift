import Primitives
import QueueClient
import QuorumQueue
import Replication
import StreamLog
import Topology

/// Fetches the records that a replica's files lack from the other replicas: damaged ones, and those that a leader's
/// snapshot covers. Committed records never change, so any replica that has them will do.
final class StreamRepair {
    /// The number of the event loop in whose name replicas ask one another. No real loop has it.
    static let loop = UInt16.max
    /// The most streams of a node that fetch at once.
    private static let concurrency = 4
    /// A request is lost with its link, so the wait for an answer is short. It adapts to slow links and disks.
    private static let answerTimeouts = Interval.milliseconds(250)...Interval.seconds(8)
    private static let retryDelay = Interval.milliseconds(100)
    /// Records that no replica has are asked for again at this interval.
    private static let lostRetryDelay = Interval.seconds(5)
    /// How long records that the leader lacks too are awaited from replicas that do not answer.
    private static let absenceTimeout = Interval.seconds(60)
    /// An installation is given up after this time without progress.
    private static let installTimeout = Interval.seconds(10)

    private enum Phase {
        case idle
        case asking(NodeID, id: UInt64, from: UInt64, since: Instant)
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
    /// What the peers have answered about the current gap: up to where they lack it too, or nil for no answer.
    private var refusals: [NodeID: UInt64?] = [:]
    private var mayBeTrimmedAtLeader = false
    /// The search for gaps continues here. Earlier gaps exist on all replicas.
    private var cursor: UInt64 = 0
    private var retryAt = Instant.zero
    private var answerTimeout = StreamRepair.answerTimeouts.lowerBound
    /// Fetched records are not synced yet.
    private var isDirty = false
    private var reported = (damage: false, lossEnd: UInt64(0))
    /// When no peer supplied a gap for the first time; nil while there are no gaps.
    private var stuckSince: Instant?

    init(_ stream: StreamReplica) { self.stream = stream }

    private var host: MachineHost { stream.host }
    var isInstalling: Bool { installation != nil }

    /// After a start, the files may have been trimmed further than the machine has got yet.
    private var isReplaying: Bool { stream.queue.map { $0.replica.isReplaying } ?? false }

    /// The records before the end of the files that the files lack.
    var missingCount: UInt64 {
        var (count, start) = (UInt64(0), stream.firstOffset)
        while !isReplaying, let gap = gap(from: start, to: stream.writer.writtenEnd) {
            (count, start) = (count + gap.upperBound - gap.lowerBound, gap.upperBound)
        }
        return count
    }

    private func gap(from start: UInt64, to end: UInt64) -> Range<UInt64>? {
        start < end ? stream.inventory?.firstGap(in: start..<end) : nil
    }

    /// Fetches and syncs the records of a leader's snapshot; see `MachineService.prepareToInstall`.
    func fetch(_ status: StreamStatus, then done: @escaping (Bool) -> Void) {
        // An earlier transfer has been abandoned, so nobody waits for its answer.
        installation = Installation(
            end: status.nextOffset, deadline: host.now + StreamRepair.installTimeout, done: done)
        fetchedEnd = max(fetchedEnd, status.nextOffset)
        (cursor, retryAt, refusals) = (0, .zero, [:])
        stream.server.refuseWaiting()
        stream.raiseFirstOffset(to: status.firstOffset)
        stream.refreshInventory()
    }

    func cancel() { enter(.idle) }

    private func enter(_ next: Phase) {
        if case .idle = phase {} else { stream.service.fetchCount -= 1 }
        if case .idle = next {} else { stream.service.fetchCount += 1 }
        phase = next
    }

    /// Takes the next step, if one is due.
    func review() {
        if case .asking(let peer, _, let offset, let since) = phase {
            let deadline = since + answerTimeout
            guard host.now >= deadline || !host.isUp(peer) else { return stream.wake(at: deadline) }
            enter(.idle)
            setAnswerTimeout(answerTimeout * 2)
            noteRefusal(by: peer, of: offset, lacksUntil: nil)
        }
        guard case .idle = phase else { return }
        if let pending = installation, host.now >= pending.deadline { installation.take()?.done(false) }
        guard host.now >= retryAt else { return stream.wake(at: retryAt) }
        guard stream.inventory != nil else {
            pause(for: .seconds(1))
            return stream.refreshInventory()
        }
        let end = max(stream.writer.writtenEnd, installation?.end ?? 0)
        guard let gap = gap(from: max(cursor, stream.firstOffset), to: end) else { return finishPass() }
        guard installation != nil || !isReplaying else { return pause(for: StreamRepair.retryDelay) }
        guard stream.service.fetchCount < StreamRepair.concurrency else {
            installation?.deadline = host.now + StreamRepair.installTimeout
            return pause(for: StreamRepair.retryDelay)
        }
        if !reported.damage && !isReplaying && gap.lowerBound < stream.writer.writtenEnd {
            reported.damage = true
            host.report(
                "the stream's files lack offsets \(gap.lowerBound) to \(gap.upperBound - 1); "
                    + "fetching them from other replicas",
                about: stream.group, isFault: true)
        }
        ask(for: gap)
    }

    private func setAnswerTimeout(_ time: Interval) {
        answerTimeout = min(max(time, StreamRepair.answerTimeouts.lowerBound), StreamRepair.answerTimeouts.upperBound)
    }

    private func pause(for delay: Interval) {
        retryAt = host.now + delay
        stream.wake(at: retryAt)
    }

    private func ask(for gap: Range<UInt64>) {
        // A new replica knows only the group's first members until it has a snapshot.
        let leader = host.leaderHint(for: stream.group).node
        let known = installation == nil ? host.peers(in: stream.group) : []
        let members = known + (host.topology.queue(group: stream.group)?.members ?? [])
        let peers = Set(members + [leader ?? host.node]).subtracting([host.node]).sorted()
        // Followers are asked first, because the leader has the most to do.
        let candidates = peers.filter { $0 != leader } + peers.filter { $0 == leader }
        guard let peer = candidates.first(where: { host.isUp($0) && refusals[$0] == nil }) else {
            return giveUp(gap, peers: peers)
        }
        let question = StreamQuestion(
            .fetch(from: gap.lowerBound), from: GatewayID(node: host.node, shard: StreamRepair.loop),
            host.incarnation(of: host.node) ?? Incarnation(0), serial: host.nextRequestID())
        enter(.asking(peer, id: question.id, from: gap.lowerBound, since: host.now))
        stream.wake(at: host.now + answerTimeout)
        stream.service.queues.send(.stream(question), group: stream.group, to: peer, now: host.now)
    }

    /// No peer has supplied a gap. It is skipped for now if none has it. It is also skipped if the leader lacks it and
    /// the others stay away, or this replica could never catch up.
    ///
    /// A restarted leader may have deleted the records for a trim that it can apply again only once it has a quorum. If
    /// it needs this replica for that, the others are not awaited at all.
    private func giveUp(_ gap: Range<UInt64>, peers: [NodeID]) {
        let (answers, leader) = (refusals.compactMapValues { $0 }, host.leaderHint(for: stream.group).node)
        refusals = [:]
        let since = stuckSince ?? host.now
        stuckSince = since
        let isLostOnLeader = leader == host.node || leader.flatMap { answers[$0] } != nil
        let isLost = isLostOnLeader && peers.allSatisfy { answers[$0] != nil }
        let isNeeded =
            installation != nil && mayBeTrimmedAtLeader && peers.count(where: host.isUp) <= (peers.count + 1) / 2
        guard isLost || isLostOnLeader && (isNeeded || host.now - since >= StreamRepair.absenceTimeout) else {
            return pause(for: StreamRepair.retryDelay)
        }
        cursor = answers.values.reduce(gap.upperBound, min)
        if isLost && gap.lowerBound >= reported.lossEnd {
            reported.lossEnd = cursor
            host.report(
                "no replica has offsets \(gap.lowerBound) to \(cursor - 1) of the stream; consumers wait there until "
                    + "`warren stream truncate` removes them", about: stream.group, isFault: true)
        }
        stream.wake(at: host.now)
    }

    private func noteRefusal(by peer: NodeID, of offset: UInt64, lacksUntil: UInt64?) {
        refusals[peer] = .some(lacksUntil.map { max($0, offset + 1) })
    }

    func receive(_ answer: StreamAnswer, from node: NodeID) {
        guard case .asking(node, answer.id, let offset, let since) = phase else { return }
        enter(.idle)
        switch answer.reply {
        case .chunks(_, let status) where status.firstOffset > offset:
            refusals = [:]
            stream.raiseFirstOffset(to: status.firstOffset)
        case .chunks(let chunks, _)
        where chunks.first.map { $0.firstOffset <= offset && offset < $0.endOffset } ?? false:
            setAnswerTimeout((host.now - since) * 4)
            insert(chunks, from: offset)
        case .missing(let end, let mayBeTrimmed):
            noteRefusal(by: node, of: offset, lacksUntil: end)
            if node == host.leaderHint(for: stream.group).node { mayBeTrimmedAtLeader = mayBeTrimmed }
        default: noteRefusal(by: node, of: offset, lacksUntil: nil)
        }
        review()
    }

    private func insert(_ chunks: [StreamChunk], from offset: UInt64) {
        let end = max(stream.writer.writtenEnd, installation?.end ?? 0)
        guard let gap = gap(from: offset, to: end), gap.lowerBound == offset else { return }
        enter(.writing)
        let wanted = Array(chunks.prefix { $0.firstOffset < gap.upperBound })
        stream.submit(.insert(wanted, stream.segmentLimits)) { [unowned self] result in
            enter(.idle)
            guard result.failure == nil else { return pause(for: .seconds(1)) }
            (refusals, isDirty, stuckSince) = ([:], true, nil)
            installation?.deadline = host.now + StreamRepair.installTimeout
        }
    }

    /// Everything that can be fetched has been.
    private func finishPass() {
        if isDirty || installation != nil {
            enter(.writing)
            let end = installation?.end
            return stream.submit(.sync) { [unowned self] result in
                enter(.idle)
                guard result.failure == nil else { return pause(for: .seconds(1)) }
                isDirty = false
                guard let end, installation?.end == end, gap(from: max(cursor, stream.firstOffset), to: end) == nil
                else { return }
                installation.take()?.done(true)
            }
        }
        if cursor > 0 {
            cursor = 0
            pause(for: StreamRepair.lostRetryDelay)
            return
        }
        stuckSince = nil
        if reported.damage {
            reported = (false, 0)
            host.report("the stream's files are complete again", about: stream.group, isFault: false)
        }
    }
}
