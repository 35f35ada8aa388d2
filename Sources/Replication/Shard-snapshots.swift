package import LogStore
package import Primitives
import Raft

/// A snapshot of this replica's own, on its way to the disk.
struct OwnSnapshot {
    var index: LogIndex
    var term: Term
    var live: [ClosedRange<LogIndex>]
}

/// When a replica takes a snapshot, and the one that it is taking.
struct OwnSnapshots {
    var policy: SnapshotPolicy
    /// The one on the disk is damaged, and another is to take its place as soon as that can be.
    var isNeeded = false
    var writing: OwnSnapshot?
    /// A leader's snapshot has taken the place of a log here. Only the newest mark is kept, so all later ones say so.
    var replacesLog = false
}

// Snapshots of this node's own replicas: the state without bodies goes into the node log, and the entries that the
// state does not need any more are given up.
extension Shard {
    /// Bytes of a snapshot in one record.
    private static let chunkSize = 256 << 10

    /// Takes a snapshot if it frees enough of the log or shortens the next restart enough.
    func considerSnapshot(_ replica: Replica) {
        let byteCount = replica.locations.byteCount
        guard replica.snapshots.policy.isPending(byteCount: byteCount, applied: replica.applied) else { return }
        stayActive(replica)
        guard replica.snapshots.writing == nil,
            replica.snapshots.policy.isDue(byteCount: byteCount, applied: replica.applied, now: now),
            canTakeSnapshot(replica), let state = replica.machine?.state
        else { return }
        let live = state.liveIndices
        let size = state.approximateSnapshotSize
        let unapplied = replica.locations.byteCount(in: [replica.applied.next...replica.locations.end])
        let freesEnough = replica.snapshots.policy.check(
            byteCount: byteCount, liveBytes: replica.locations.byteCount(in: live) + unapplied, snapshotSize: size,
            applied: replica.applied, now: now)
        let shortensReplay = replica.snapshots.policy.shortensReplay(
            replayBytes: replica.locations.byteCount(in: [replica.locations.base.next...replica.applied]),
            snapshotSize: size, hasLaggingFollower: hasLaggingFollower(replica))
        if freesEnough || shortensReplay { takeSnapshot(replica, state, live: live) }
    }

    /// Whether some follower of a leader is absent or is being sent old entries.
    private func hasLaggingFollower(_ replica: Replica) -> Bool {
        replica.peers.contains { peer in
            guard let progress = replica.raft.progress(of: peer) else { return false }
            return progress.isProbing || progress.isPaused || progress.next < replica.tail.first
                || !(replica.leadership?.waitingAppends[peer]?.isEmpty ?? true)
        }
    }

    /// Takes a snapshot, worth it or not.
    func takeSnapshotNow(_ replica: Replica) {
        guard replica.snapshots.writing == nil, canTakeSnapshot(replica), let state = replica.machine?.state else {
            return
        }
        takeSnapshot(replica, state, live: state.liveIndices)
    }

    /// Everything applied is on this node's disk, and nobody reads or is being sent what a snapshot would take away.
    private func canTakeSnapshot(_ replica: Replica) -> Bool {
        replica.applied > replica.locations.base && replica.applied < replica.locations.end
            && replica.incomingSnapshot == nil && !isSendingSnapshot(replica) && replica.machine?.pinsLog() != true
            && replica.machine?.state.isUnderstood ?? false
    }

    func takeSnapshot(_ replica: Replica, _ state: any GroupState, live: [ClosedRange<LogIndex>]) {
        guard let term = replica.raft.term(at: replica.applied) else { return }
        replica.snapshots.writing = OwnSnapshot(index: replica.applied, term: term, live: live)
        work(.encode(state), size: state.approximateSnapshotSize, for: .own(replica.applied), replica)
    }

    /// The state of a snapshot of this node's own is encoded: it goes to the disk, unless a leader's has come between.
    func ownSnapshotEncoded(_ replica: Replica, at index: LogIndex, _ state: Bytes?) {
        guard let snapshot = replica.snapshots.writing, snapshot.index == index else { return }
        guard let state, replica.incomingSnapshot == nil, index >= replica.locations.base else {
            replica.snapshots.writing = nil
            if state == nil { output.events.append(.snapshotTooLarge(replica.group)) }
            return
        }
        writeSnapshot(state, at: SnapshotName(index: index, term: snapshot.term), live: snapshot.live, of: replica)
        barriers.add(.snapshot(replica.group))
    }

    /// Stages a snapshot's chunks and the mark that makes it current, in one submission: after a crash both are there,
    /// or neither counts.
    func writeSnapshot(_ state: Bytes, at name: SnapshotName, live: [ClosedRange<LogIndex>], of replica: Replica) {
        let mark = SnapshotMark(
            group: replica.group, index: name.index, term: name.term, byteCount: state.count, live: live,
            replacesLog: replica.snapshots.replacesLog)
        var offset = 0
        while offset < state.count {
            let end = min(offset + Shard.chunkSize, state.count)
            output.records.append(
                .snapshotChunk(
                    SnapshotChunk(
                        group: mark.group, index: mark.index, term: mark.term, offset: offset,
                        bytes: state[offset..<end])))
            offset = end
        }
        output.records.append(.snapshotCurrent(mark))
    }

    /// A snapshot of this node's own is durable: the log begins behind it.
    func snapshotDurable(_ replica: Replica) {
        guard let snapshot = replica.snapshots.writing else { return }
        replica.snapshots.writing = nil
        guard snapshot.index > replica.locations.base else { return }
        // Entries that leave the log could reach a follower only with a whole snapshot.
        if replica.raft.hasSpareBacklog { serveSpares(replica) }
        release(replica.locations.compact(through: snapshot.index, live: snapshot.live))
        replica.raft.compact(through: snapshot.index)
        dropUnneeded(replica)
        replica.snapshots.policy.taken(byteCount: replica.locations.byteCount)
        output.events.append(.snapshotTaken(replica.group, snapshot.index))
    }

    // MARK: The node log's live bytes

    /// The entries at these places are not needed any more.
    func release(_ locations: [EntryLocation]) {
        for location in locations { release(location) }
    }

    func release(_ location: EntryLocation) {
        if let last = output.releases.indices.last, output.releases[last].segment == location.segment {
            output.releases[last].bytes += Int(location.length)
            output.releases[last].count += 1
        } else {
            output.releases.append(
                SegmentRelease(segment: location.segment, bytes: Int(location.length), count: 1))
        }
    }

    /// Which of these entries are needed, for the node log's reclamation. To be asked behind a flush: what is dead here
    /// must be dead by the log's records, too.
    package func isLive(_ locations: [EntryLocation]) -> [Bool] {
        locations.map { replicas[$0.group]?.needs($0) ?? origin.undescribed[$0.group]?.needs($0) ?? false }
    }

    /// Copies of entries became durable; the originals are given up.
    package func relocated(_ relocations: [Relocation], now: Instant) {
        self.now = now
        for relocation in relocations {
            let (from, to) = (relocation.from, relocation.to)
            let isTaken =
                replicas[from.group]?.move(from, to: to) ?? origin.undescribed[from.group]?.move(from, to: to) ?? false
            release(isTaken ? from : to)
        }
    }
}

extension Replica {
    /// Whether the entry at this place is one that the replica counts on.
    func needs(_ location: EntryLocation) -> Bool {
        if locations.holds(location) || incomingSnapshot?.needs(location) ?? false { return true }
        // Durable, and not yet reported.
        return location.index >= locations.end && raft.term(at: location.index) == location.term
    }

    func move(_ location: EntryLocation, to copy: EntryLocation) -> Bool {
        // An installation under way counts on entries of the own log, too.
        let isOwn = locations.move(location, to: copy)
        let isIncoming = incomingSnapshot?.move(location, to: copy) ?? false
        return isOwn || isIncoming
    }
}

// A log that waits for the metadata to say whose it is.
extension RecoveredGroup {
    private static var lists: [WritableKeyPath<Self, [EntryLocation]>] { [\.entries, \.retained] }

    fileprivate func needs(_ location: EntryLocation) -> Bool {
        RecoveredGroup.lists.contains { self[keyPath: $0].place(of: location) != nil }
    }

    fileprivate mutating func move(_ location: EntryLocation, to copy: EntryLocation) -> Bool {
        for list in RecoveredGroup.lists {
            guard let place = self[keyPath: list].place(of: location) else { continue }
            self[keyPath: list][place] = copy
            return true
        }
        return false
    }
}
