public import Primitives

// MARK: - Compaction

extension RaftCore {
    /// The last index that this replica's snapshot covers; entries begin after it. Zero without a snapshot.
    public var baseIndex: LogIndex { log.baseIndex }
    /// The term of the last entry that the snapshot covers; zero without a snapshot.
    public var baseTerm: Term { log.baseTerm }

    /// Compacts the log, in any role, once a snapshot up to `index` is durable. A follower that still needs the
    /// compacted entries is sent the snapshot after it has rejected a probe at `index`.
    ///
    /// - Precondition: `index` is above `baseIndex` and not above `commit`.
    public mutating func compact(through index: LogIndex) {
        precondition(index > log.baseIndex && index <= commit, "a snapshot of what is not committed, or an old one")
        log.compact(through: index)
        configurationLog.compact(through: index)
        if let limit = unverifiedAfter { markUnverified(after: max(limit, index)) }
        for peer in peers.indices where peers[peer].next <= index {
            if peers[peer].pendingSnapshot == nil {
                peers[peer].probe(base: index)
            } else {
                peers[peer].next = index.next
            }
        }
    }
}

// MARK: - Leader

extension RaftCore {
    /// Suspends appends to a follower and reports it in `snapshotNeeded`. May be called repeatedly.
    mutating func requestSnapshot(_ peer: Int, into ready: inout RaftReady) {
        peers[peer].awaitSnapshot(base: log.baseIndex)
        ready.addSnapshotNeeded(peers[peer].node)
    }

    /// Handles an acknowledgement from a follower that is waiting for a snapshot.
    /// - Parameter known: the last index known to match on the follower, `>= reply.index`.
    mutating func onAckAwaitingSnapshot(
        _ reply: AppendReply, known: LogIndex, pending: LogIndex, from peer: Int, into ready: inout RaftReady
    ) {
        invariant(pending <= log.baseIndex, "a follower waits only for a snapshot that the leader has")
        if reply.index >= log.baseIndex {
            peers[peer].startPipelining()
            peers[peer].next = max(peers[peer].match, known).next
        } else if reply.index >= pending {
            // The leader compacted its log again during the snapshot transfer, so the follower needs a newer snapshot.
            requestSnapshot(peer, into: &ready)
        }
    }
}

// MARK: - Follower

extension RaftCore {
    /// Handles the offer of a snapshot, or of a part of one, from the leader of `term`. The term is checked as for an
    /// append: this replica enters a newer term, and replies to an older one with its own.
    ///
    /// - Returns: whether `node` leads the current term, so that the transfer may proceed. If the snapshot's index is
    ///   at most `commit`, the caller calls `installSnapshot` immediately, which replies that no transfer is needed.
    public mutating func receiveSnapshotOffer(
        term offeredTerm: Term, from node: NodeID, into ready: inout RaftReady
    ) -> Bool {
        guard node != id, offeredTerm.rawValue <= RaftLimits.highestNumber else { return false }
        guard offeredTerm >= term else {
            let reply = AppendReply(term: term, isAccepted: false, index: .zero, hintIndex: .zero, mayVote: mayVote)
            send(.appendReply(reply), to: node, into: &ready)
            return false
        }
        return follow(node, term: offeredTerm, into: &ready)
    }

    /// Whether the entries after a snapshot at (`index`, `term`) survive its installation. They do if the log contains
    /// that entry, or if `index` is already committed.
    ///
    /// Call this when submitting the disk record that activates the snapshot. If the result is false and `lastIndex` is
    /// above `index`, submit a truncation from `index + 1` before that record.
    public func keepsSuffix(afterSnapshotAt index: LogIndex, term: Term) -> Bool {
        index <= commit || log.term(at: index) == term
    }

    /// Installs a snapshot up to (`index`, `term`) that is complete, durable and current on disk. `node` must have
    /// offered it as leader of `leaderTerm` through `receiveSnapshotOffer`, so that this term precedes it on disk.
    /// Reports `snapshotInstalled` and the new commit index. If `index` is at most `commit`, only replies.
    ///
    /// - Between `keepsSuffix` and this call, the caller must not deliver appends or call `campaign`. It should buffer
    ///   appends rather than drop them, because a commit index is not resent while the peer link stays up.
    /// - `configuration` is the one in force at `index`; nil if the sender omitted it because it knew of no change.
    /// - `leaderTerm` is checked as for an append. A snapshot from an older term's leader is still installed, because
    ///   its contents are committed and recovery would already start from it, but its sender is not followed. Entries
    ///   that conflict with the snapshot can never be committed.
    /// - A leader installs nothing, because it has all committed entries. In that case, and if `index` is at most
    ///   `commit`, the snapshot on disk may be ahead of `baseIndex` until the caller calls `compact`.
    /// - A snapshot with an invalid index or term, or from a second leader of the same term, is ignored.
    /// - Precondition: `ready` holds no entries to persist. Process earlier inputs first.
    public mutating func installSnapshot(
        index: LogIndex, term snapshotTerm: Term, configuration snapshotConfiguration: IndexedConfiguration? = nil,
        leaderTerm: Term,
        from node: NodeID, into ready: inout RaftReady
    ) {
        precondition(ready.persist == nil && ready.truncateFrom == nil, "entries of an earlier input wait")
        guard index > .zero, index.rawValue <= RaftLimits.highestNumber, snapshotTerm > .zero,
            snapshotTerm <= leaderTerm, snapshotConfiguration.map({ $0.index <= index }) ?? true
        else { return }
        let isCurrentLeader = receiveSnapshotOffer(term: leaderTerm, from: node, into: &ready)
        guard role != .leader, isCurrentLeader || leaderTerm < term else { return }
        if index > commit { resetLog(after: index, term: snapshotTerm, snapshotConfiguration, into: &ready) }
        if isCurrentLeader { sendAccepted(0, into: &ready) }
    }

    /// Makes the log start after a received snapshot, whose `index` must be above the commit index.
    private mutating func resetLog(
        after index: LogIndex, term snapshotTerm: Term, _ snapshotConfiguration: IndexedConfiguration?,
        into ready: inout RaftReady
    ) {
        guard snapshotTerm >= log.baseTerm else { return }
        let keepsSuffix = keepsSuffix(afterSnapshotAt: index, term: snapshotTerm)
        configurationLog.restart(
            after: index, with: snapshotConfiguration ?? configurationLog.configuration(at: index),
            keepsSuffix: keepsSuffix)
        if keepsSuffix {
            log.compact(through: index)
            durableIndex = max(durableIndex, index)
            lastIndexAtTermStart = max(lastIndexAtTermStart, index)
            if let limit = unverifiedAfter { markUnverified(after: max(limit, index)) }
        } else {
            if log.lastIndex > index { ready.snapshotDroppedFrom = index.next }
            log.restart(after: index, term: snapshotTerm)
            durableIndex = index
            lastIndexAtTermStart = index
            unverifiedAfter = nil
        }
        adoptConfiguration(into: &ready)
        // The snapshot is committed, so it matches the log of the current term's leader.
        matchedIndex = max(matchedIndex, index)
        leaderCommit = max(leaderCommit, index)
        commit = index
        ready.commit = index
        ready.snapshotInstalled = index
    }

    /// Marks the entries after `index` as untrusted until appends from a leader have confirmed or replaced them.
    mutating func markUnverified(after index: LogIndex) {
        invariant(index >= log.baseIndex, "entries that a snapshot covers are never unverified")
        unverifiedAfter = index < log.lastIndex ? index : nil
    }
}
