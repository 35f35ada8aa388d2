import LogStore
import Primitives
import Raft

/// A replica's state for taking its own snapshots: the policy, and the snapshot that is being written.
struct LocalSnapshotState {
    struct Pending {
        var index: LogIndex
        var term: Term
        var live: [ClosedRange<LogIndex>]
        /// The encoded state, while it waits for the entries that it covers to become durable.
        var heldState: Bytes?
    }

    fileprivate var policy: SnapshotPolicy
    fileprivate var writing: Pending?
    /// Whether the snapshot on disk is damaged and has to be replaced as soon as possible.
    fileprivate(set) var isDamaged = false
    /// Whether a leader's snapshot has ever replaced this log, so that recovery must not fall back on the old entries.
    /// Every later snapshot stores the flag again, because only the newest snapshot is kept.
    var replacesLog = false
    var estimate = LogEstimate()

    var isWriting: Bool { writing != nil }

    init(policy: SnapshotPolicy) { self.policy = policy }

    mutating func installed(byteCount: Int) { policy.taken(byteCount: byteCount) }
}

/// Takes snapshots of the local replicas. The state, without message bodies, goes into the node log, and the entries
/// that it no longer refers to are released.
final class SnapshotTaker {
    /// The maximum number of snapshot bytes in one record.
    private static let chunkSize = 256 << 10

    private unowned let shard: ShardContext
    private let jobs: SnapshotJobs
    private(set) lazy var budget = LogBudget(shard, taker: self)

    init(_ shard: ShardContext, jobs: SnapshotJobs) {
        (self.shard, self.jobs) = (shard, jobs)
    }

    /// Takes a snapshot if it frees enough of the log or shortens the next restart enough.
    func takeIfWorthwhile(_ replica: Replica) {
        if let state = replica.snapshots.writing?.heldState.take(), let index = replica.snapshots.writing?.index {
            stateEncoded(replica, at: index, state)
        }
        let byteCount = replica.locations.byteCount
        guard replica.snapshots.policy.isPending(byteCount: byteCount, applied: replica.applied) else { return }
        shard.scheduleSweep(replica)
        guard replica.snapshots.policy.isDue(byteCount: byteCount, applied: replica.applied, now: shard.now),
            canTake(replica), let state = replica.machine?.state
        else { return }
        let live = state.liveIndices
        let size = state.approximateSnapshotSize
        let unapplied = replica.locations.byteCount(in: replica.unappliedRange)
        let freesEnough = replica.snapshots.policy.check(
            byteCount: byteCount, liveBytes: replica.locations.byteCount(in: live) + unapplied, snapshotSize: size,
            applied: replica.applied, now: shard.now)
        let shortensReplay = replica.snapshots.policy.shortensReplay(
            replayBytes: replica.locations.byteCount(in: [replica.locations.base.next...replica.applied]),
            snapshotSize: size, hasLaggingFollower: hasLaggingFollower(replica))
        if freesEnough || shortensReplay { take(replica, state, live: live) }
    }

    /// Whether some follower of a leader is absent or is being sent old entries.
    private func hasLaggingFollower(_ replica: Replica) -> Bool {
        replica.peers.contains { peer in
            guard let progress = replica.raft.progress(of: peer) else { return false }
            return progress.isProbing || progress.isPaused || progress.next < replica.tail.first
                || !(replica.leadership?.waitingAppends[peer]?.isEmpty ?? true)
        }
    }

    /// Takes a snapshot if possible, regardless of how much space it frees.
    func takeNow(_ replica: Replica) {
        guard canTake(replica), let state = replica.machine?.state else { return }
        take(replica, state, live: state.liveIndices)
    }

    /// Starts to replace a snapshot that is damaged on disk, and returns whether there is a state to replace it with. A
    /// replica that could not read its snapshot at the start has to wait for a leader's.
    func replaceDamaged(_ replica: Replica) -> Bool {
        guard !replica.snapshots.isDamaged, replica.applied > .zero else { return false }
        replica.snapshots.isDamaged = true
        retryReplacingDamaged(replica)
        return true
    }

    /// Replaces a damaged snapshot by one at the same or a later index. The periodic sweep retries until one has begun.
    func retryReplacingDamaged(_ replica: Replica) {
        shard.scheduleSweep(replica)
        if replica.applied > replica.locations.base {
            takeNow(replica)
        } else if replica.snapshots.writing == nil, !replica.reception.isActive, let state = replica.machine?.state {
            take(replica, state, live: state.liveIndices)
        }
    }

    /// Whether a snapshot can be taken now: none is being written or transferred, and no reader needs the old entries.
    func canTake(_ replica: Replica) -> Bool {
        replica.applied > replica.locations.base && !replica.snapshots.isWriting
            && !replica.reception.isActive && !replica.isSendingSnapshot(at: shard.now)
            && replica.machine?.pinsLog() != true
            && replica.machine?.state.isUnderstood ?? false
    }

    func take(_ replica: Replica, _ state: any GroupState, live: [ClosedRange<LogIndex>]) {
        invariant(!replica.snapshots.isWriting, "a replica takes one snapshot at a time")
        invariant(!replica.reception.isActive, "no local snapshot begins while a leader's is being received")
        guard let term = replica.raft.term(at: replica.applied) else { return }
        replica.snapshots.writing = LocalSnapshotState.Pending(index: replica.applied, term: term, live: live)
        budget.forget(replica.group)
        let index = replica.applied
        replica.machine?.persist { [weak self, weak replica] in
            guard let self, let replica, shard.replicas[replica.group] === replica else { return }
            jobs.encode(state, of: replica) { [unowned self] in stateEncoded($0, at: index, $1) }
        }
    }

    /// Writes the replica's own snapshot, unless a leader's snapshot began to arrive while the state was being encoded.
    private func stateEncoded(_ replica: Replica, at index: LogIndex, _ state: Bytes?) {
        guard let snapshot = replica.snapshots.writing, snapshot.index == index else { return }
        guard let state, !replica.reception.isActive, index >= replica.locations.base else {
            replica.snapshots.writing = nil
            guard state != nil else { return shard.output.events.append(.snapshotTooLarge(replica.group)) }
            // A leader's snapshot has displaced the local one. That transfer may fail, so reconsider a local one later.
            replica.snapshots.estimate = LogEstimate()
            return shard.scheduleSweep(replica)
        }
        // Hold the snapshot until its entries are durable. Under steady load, applying can always be ahead of the disk.
        guard index < replica.locations.end else {
            replica.snapshots.writing?.heldState = state
            return shard.scheduleSweep(replica)
        }
        write(state, at: SnapshotID(index: index, term: snapshot.term), live: snapshot.live, of: replica)
        shard.barriers.add(.snapshot(replica.group))
    }

    /// Writes the chunks of a snapshot and the record that makes it current in one submission, so that a crash leaves
    /// both or neither.
    func write(_ state: Bytes, at name: SnapshotID, live: [ClosedRange<LogIndex>], of replica: Replica) {
        invariant(name.index >= replica.locations.base, "a snapshot never replaces a newer one")
        let mark = SnapshotCommit(
            group: replica.group, index: name.index, term: name.term, byteCount: state.count, live: live,
            replacesLog: replica.snapshots.replacesLog)
        var offset = 0
        while offset < state.count {
            let end = min(offset + Self.chunkSize, state.count)
            shard.output.records.append(
                .snapshotChunk(
                    SnapshotChunk(
                        group: mark.group, index: mark.index, term: mark.term, offset: offset,
                        bytes: state[offset..<end])))
            offset = end
        }
        shard.output.records.append(.snapshotCurrent(mark))
    }

    /// Ends the writing of a snapshot that is durable. Returns it if the log can now be compacted.
    func takeDurable(_ replica: Replica) -> LocalSnapshotState.Pending? {
        guard let snapshot = replica.snapshots.writing.take() else { return nil }
        replica.snapshots.isDamaged = false
        return snapshot.index > replica.locations.base ? snapshot : nil
    }

    func compact(_ replica: Replica, through snapshot: LocalSnapshotState.Pending) {
        invariant(snapshot.index <= replica.applied, "compaction drops only applied entries")
        invariant(
            replica.raft.baseIndex == replica.locations.base, "Raft and the disk locations are compacted together")
        shard.release(replica.locations.compact(through: snapshot.index, live: snapshot.live))
        replica.compact(through: snapshot.index)
        shard.evictUnneededEntries(replica)
        replica.snapshots.policy.taken(byteCount: replica.locations.byteCount)
        shard.output.events.append(.snapshotTaken(replica.group, snapshot.index))
    }
}
