public import Primitives

// MARK: - Inputs

extension RaftCore {
    /// Reserves `count` indices in the current term and replicates them. The caller creates the entries.
    ///
    /// - Parameter count: at least 1.
    /// - Returns: the first index; nil when this node does not lead, or is handing its leadership over.
    public mutating func propose(count: UInt64, into ready: inout RaftReady) -> LogIndex? {
        precondition(count > 0)
        guard role == .leader, transferTarget == nil else { return nil }
        let first = appendLeaderEntries(count: count, into: &ready)
        for peer in peers.indices {
            if canDefer(peer) {
                peers[peer].deferredFrom = peers[peer].deferredFrom ?? first
            } else {
                replicate(to: peer, atLeastOne: false, into: &ready)
            }
        }
        return first
    }

    /// Proposes a configuration, which takes effect immediately. The caller creates the entry, in the current term. A
    /// leader that is no longer a voter keeps leading until the entry is committed, and then steps down.
    ///
    /// - Returns: the index of the entry.
    /// - Throws: `ConfigurationRefusal`, without changing any state.
    public mutating func proposeConfiguration(
        _ next: RaftConfiguration, into ready: inout RaftReady
    ) throws(ConfigurationRefusal) -> LogIndex {
        guard role == .leader, transferTarget == nil else { throw .notLeading }
        guard commit >= termStart || planted(.changeBeforeBarrier) else { throw .notCommittedInTerm }
        guard configurationIndex <= commit || planted(.twoChangesAtOnce) else { throw .changeUnderWay }
        guard configuration.isOneStep(to: next) else { throw .notOneStep }
        guard next.voters.allSatisfy({ configuration.voters.contains($0) || isCounted($0) }) else { throw .notCaughtUp }
        let index = appendLeaderEntries(count: 1, into: &ready)
        configurationLog.append(IndexedConfiguration(index: index, configuration: next))
        adoptConfiguration(into: &ready)
        for peer in peers.indices { replicate(to: peer, atLeastOne: peers[peer].match == .zero, into: &ready) }
        return index
    }

    /// Whether a learner has acknowledged the newest configuration. If promoted earlier, it might refuse to vote.
    private func isCounted(_ learner: NodeID) -> Bool {
        planted(.earlyPromotion) || progress(of: learner).map { $0.commitMatch >= configurationIndex } ?? false
    }

    /// Reports that the peer link to `node` and all messages in flight were lost. Replication resumes after the last
    /// acknowledged entry. Sends nothing; call `retransmit` when the peer link is restored.
    public mutating func peerReset(_ node: NodeID, into ready: inout RaftReady) {
        if leader == node { acknowledged = nil }
        guard let peer = peerIndex(node) else { return }
        if peers[peer].pendingSnapshot == nil { peers[peer].probe(base: log.baseIndex) }
        if transferTarget == node { isTransferSent = false }
    }

    /// Reports that `node` has restarted. The leader will probe at the last acknowledged index, which costs one round
    /// trip if the node's log is intact. Sends nothing; call `retransmit` for that.
    /// - Parameter isSameDirectory: false for another data directory, to which earlier acknowledgements do not apply.
    public mutating func peerRestarted(_ node: NodeID, isSameDirectory: Bool = true) {
        guard let peer = peerIndex(node), !planted(.olderCopyTrusted) else { return }
        peers[peer].restarted(isSameDirectory: isSameDirectory, base: log.baseIndex)
    }

    /// Resends what `node` may have missed: a leader's next append, a candidate's vote request or a follower's
    /// acknowledgement. Implies `peerReset`. A node that waits for a snapshot is reported in `snapshotNeeded` again.
    public mutating func retransmit(_ node: NodeID, into ready: inout RaftReady) {
        peerReset(node, into: &ready)
        switch role {
        case .leader:
            guard let peer = peerIndex(node) else { return }
            replicate(to: peer, atLeastOne: true, into: &ready)
            continueTransfer(into: &ready)
        case .preCandidate, .candidate:
            resendVoteRequest(to: node, into: &ready)
        case .follower:
            if leader == node { sendAccepted(0, into: &ready) }
        }
    }

    /// Pauses or resumes replication when the caller's send buffer for `node` fills or drains. A paused follower is
    /// sent no entries, and the quorum is formed from the others if possible.
    public mutating func setPaused(_ node: NodeID, _ isPaused: Bool, into ready: inout RaftReady) {
        guard let peer = peerIndex(node) else { return }
        peers[peer].isPaused = isPaused
        // Send the commit index if it advanced while the follower was paused. An idle group sends no later append.
        replicate(to: peer, atLeastOne: needsCommit(peer), into: &ready)
    }

    /// Sends the entries that were held back from followers which the quorum did not need (thrifty replication).
    public mutating func sendDeferredAppends(into ready: inout RaftReady) {
        guard role == .leader else { return }
        for peer in peers.indices where peers[peer].deferredFrom != nil {
            replicate(to: peer, atLeastOne: false, into: &ready)
        }
    }

    /// Sends an empty append to each follower that has not been sent the newest commit index. With `isForced`, sends
    /// one to every follower that is not waiting for a snapshot, which also announces the leader.
    public mutating func broadcastCommit(isForced: Bool = false, into ready: inout RaftReady) {
        for peer in peers.indices {
            if isForced || needsCommit(peer) { sendEmpty(to: peer, into: &ready) }
        }
    }

    /// Transfers leadership to `node` as soon as it has the whole log, and refuses proposals meanwhile. A second call
    /// repeats the request. The transfer ends when this node steps down or `abortTransfer` is called.
    ///
    /// - Returns: false if this node does not lead, or if `node` is not another voter or is waiting for a snapshot. Any
    ///   transfer to `node` has then ended.
    @discardableResult
    public mutating func transfer(to node: NodeID, into ready: inout RaftReady) -> Bool {
        guard let peer = peerIndex(node), peers[peer].isVoter else { return false }
        guard peers[peer].pendingSnapshot == nil else {
            if transferTarget == node { transferTarget = nil }
            return false
        }
        transferTarget = node
        isTransferSent = false
        replicate(to: peer, atLeastOne: false, into: &ready)
        continueTransfer(into: &ready)
        return true
    }

    /// Aborts the leadership transfer and accepts proposals again. The target may still campaign; that is safe.
    public mutating func abortTransfer() {
        transferTarget = nil
    }
}

// MARK: - Own entries

extension RaftCore {
    /// Becomes leader after winning the election, and appends a no-op (thesis, section 6.4).
    mutating func becomeLeader(into ready: inout RaftReady) {
        precondition(role != .leader && reads.isEmpty, "an earlier leadership has not ended")
        precondition(isOwnVoteDurable && vote == id, "a leader without a durable vote for itself")
        invariant(mayVote, "a replica that may have lost votes is never elected")
        invariant(log.lastTerm < term, "the no-op is the first entry of its term")
        isCandidacyOpen = false
        peers = []
        rebuildPeers()
        // Without a probe, the no-op and the first commands share one round trip.
        for (node, index) in voterLogEnds where index >= log.baseIndex {
            guard let peer = peerIndex(node) else { continue }
            peers[peer].next = index.next
            peers[peer].startPipelining()
        }
        voterLogEnds = []
        transferTarget = nil
        confirmedRound = readRound
        setRole(.leader, into: &ready)
        setLeader(id, into: &ready)
        termStart = appendLeaderEntries(count: 1, into: &ready)
        ready.noopAt = termStart
        for peer in peers.indices { replicate(to: peer, atLeastOne: true, into: &ready) }
    }

    private mutating func appendLeaderEntries(count: UInt64, into ready: inout RaftReady) -> LogIndex {
        precondition(role == .leader, "only a leader creates entries")
        invariant(isOwnVoteDurable, "a leader's term and vote are durable before it creates entries")
        let first = log.lastIndex.next
        log.append(count: count, term: term)
        ready.addPersist(first...log.lastIndex)
        return first
    }
}

// MARK: - Sending

extension RaftCore {
    /// Sends as many entries as the in-flight window allows. With `atLeastOne`, always sends an append, possibly empty,
    /// or reports that the follower needs a snapshot.
    mutating func replicate(to peer: Int, atLeastOne: Bool, into ready: inout RaftReady) {
        invariant(role == .leader, "only a leader replicates")
        invariant(!peers[peer].isProbing || peers[peer].inflight.isEmpty, "no appends are pipelined while probing")
        invariant(peers[peer].isProbing || !peers[peer].isProbeInFlight, "a probe is in flight only while probing")
        peers[peer].deferredFrom = nil
        if peers[peer].pendingSnapshot != nil {
            if atLeastOne { requestSnapshot(peer, into: &ready) }
            return
        }
        if peers[peer].isPaused || (peers[peer].isProbing && peers[peer].isProbeInFlight) {
            if atLeastOne { sendEmpty(to: peer, into: &ready) }
            return
        }
        if peers[peer].isProbing {
            guard atLeastOne || peers[peer].next <= log.lastIndex else { return }
            let missingCount = log.lastIndex.next - peers[peer].next
            let withEntries = missingCount <= RaftLimits.entriesPerProbe && !peers[peer].isBehindSnapshot
            let append = makeAppend(for: peer, withEntries: withEntries)
            peers[peer].isProbeInFlight = true
            ready.appends.append(OutgoingAppend(to: peers[peer].node, append: append))
            return
        }
        var hasSent = false
        while peers[peer].next <= log.lastIndex, peers[peer].inflight.count < RaftLimits.inflightAppends {
            let append = makeAppend(for: peer, withEntries: true)
            peers[peer].inflight.append(append.lastIndex)
            peers[peer].next = append.lastIndex.next
            peers[peer].sentCommit = commit
            ready.appends.append(OutgoingAppend(to: peers[peer].node, append: append))
            hasSent = true
        }
        if atLeastOne && !hasSent { sendEmpty(to: peer, into: &ready) }
    }

    /// Sends an empty append regardless of the in-flight window, unless the follower is waiting for a snapshot.
    mutating func sendEmpty(to peer: Int, into ready: inout RaftReady) {
        guard peers[peer].pendingSnapshot == nil else { return }
        let append = makeAppend(for: peer, withEntries: false)
        if peers[peer].isProbing {
            peers[peer].isProbeInFlight = true
        } else {
            peers[peer].sentCommit = commit
        }
        ready.appends.append(OutgoingAppend(to: peers[peer].node, append: append))
    }

    /// Builds the append that starts at the follower's next index.
    private func makeAppend(for peer: Int, withEntries: Bool) -> Append {
        let next = peers[peer].next
        precondition(next > log.baseIndex, "an append below the log's base")
        invariant(peers[peer].match < next && next <= log.lastIndex.next, "match < next <= last index + 1")
        var append = Append(
            term: term, prevIndex: next - 1, prevTerm: log.term(at: next - 1) ?? .zero, commit: commit,
            rank: rank(of: peer), readContext: peers[peer].isVoter && readRound > confirmedRound ? readRound : 0)
        if withEntries && next <= log.lastIndex {
            let limit = min(log.lastIndex - next + 1, RaftLimits.entriesPerAppend)
            append.count = min(log.endOfTerm(at: next) - next + 1, limit)
            append.entriesTerm = log.term(at: next) ?? .zero
        }
        return append
    }

    /// Whether the follower has not been sent the newest commit index, and can be sent an append now.
    func needsCommit(_ peer: Int) -> Bool {
        let progress = peers[peer]
        return progress.sentCommit < commit && !progress.isPaused && !(progress.isProbing && progress.isProbeInFlight)
            && progress.pendingSnapshot == nil
    }

    func awaitsReply(_ peer: Int) -> Bool {
        let progress = peers[peer]
        let owesReadAcknowledgement =
            progress.isVoter && readRound > confirmedRound && progress.acknowledgedReadRound < readRound
        return progress.isProbeInFlight || !progress.inflight.isEmpty || owesReadAcknowledgement
            || progress.pendingSnapshot != nil
    }

    /// A follower's position in the order in which followers campaign if this leader fails: longest log first.
    private func rank(of peer: Int) -> UInt8 {
        var rank: UInt8 = 0
        let follower = peers[peer]
        guard follower.isVoter else { return Append.noRank }
        for other in peers where other.isVoter && other.node != follower.node {
            let isBetter =
                other.match > follower.match
                || (other.match == follower.match && rotation(of: other.node) < rotation(of: follower.node))
            if isBetter { rank += 1 }
        }
        return rank
    }

    /// Whether appends to this follower can be delayed, because other followers suffice for a quorum. Those must be
    /// able to lead: if the leader fails, they may be the only replicas with the last committed entries.
    func canDefer(_ peer: Int) -> Bool {
        guard case .quorum(let rotationOffset) = recipients, transferTarget == nil, peers[peer].isVoter,
            ownVoterIndex != nil
        else { return false }
        let order = isPipelinedVoter(peer) ? self.sendOrder(of: peer, rotationOffset) : .max
        let earlierVoterCount = peers.indices.count {
            $0 != peer && isPipelinedVoter($0) && self.sendOrder(of: $0, rotationOffset) < order
        }
        return earlierVoterCount >= configuration.quorum - 1
    }

    private func isPipelinedVoter(_ peer: Int) -> Bool {
        let progress = peers[peer]
        return progress.isVoter && progress.state == .replicate && !progress.isPaused && progress.mayLead
    }

    private func sendOrder(of peer: Int, _ rotationOffset: UInt64) -> UInt64 {
        (rotation(of: peers[peer].node) + rotationOffset) % UInt64(configuration.voters.count)
    }

    /// A tie-breaking order of the voters. It differs by group, so that a failed node's leaderships spread out.
    func rotation(of node: NodeID) -> UInt64 {
        let count = UInt64(configuration.voters.count)
        let position = UInt64(configuration.position(of: node) ?? 0)
        return (position + group.rawValue % count) % count
    }
}

// MARK: - Replies

extension RaftCore {
    mutating func onAppendReply(_ reply: AppendReply, from node: NodeID, into ready: inout RaftReady) {
        if reply.term > term {
            becomeFollower(reply.term, leader: nil, into: &ready)
            return
        }
        guard role == .leader, reply.term == term, let peer = peerIndex(node) else { return }
        if reply.mayVote && reply.readContext <= readRound {
            peers[peer].acknowledgedReadRound = max(peers[peer].acknowledgedReadRound, reply.readContext)
        }
        if reply.isAccepted {
            onAppendAccepted(reply, from: peer, into: &ready)
        } else {
            onAppendRejected(reply, from: peer, into: &ready)
        }
        confirmReads(into: &ready)
    }

    private mutating func onAppendAccepted(_ reply: AppendReply, from peer: Int, into ready: inout RaftReady) {
        guard reply.index <= log.lastIndex else {
            ready.violations.append(.acknowledgedBeyondLog(node: peers[peer].node, index: reply.index))
            return
        }
        peers[peer].acknowledge(through: reply.index, counts: reply.mayVote)
        peers[peer].mayLead = reply.mayLead
        let knownMatch = min(max(reply.hintIndex, reply.index), log.lastIndex)
        switch peers[peer].state {
        case .snapshot(let pending):
            onAckAwaitingSnapshot(reply, known: knownMatch, pending: pending, from: peer, into: &ready)
        case .probe where knownMatch < log.baseIndex:
            // The follower answered an append from before the last compaction. Wait for its answer to a newer one.
            break
        case .probe, .replicate:
            peers[peer].next = max(peers[peer].next, knownMatch.next)
            peers[peer].startPipelining()
        }
        advanceCommit(into: &ready)
        guard role == .leader else { return }
        if peers[peer].maySendNext { replicate(to: peer, atLeastOne: false, into: &ready) }
        continueTransfer(into: &ready)
    }

    private mutating func onAppendRejected(_ reply: AppendReply, from peer: Int, into ready: inout RaftReady) {
        if !reply.mayVote { peers[peer].forget(above: reply.hintIndex) }
        if let matchBeforeRestart = peers[peer].matchBeforeRestart, peers[peer].isProbing,
            reply.index == peers[peer].next - 1
        {
            peers[peer].matchBeforeRestart = nil
            // The follower must still have what it acknowledged in this term: no other leader can have truncated it.
            if reply.index <= matchBeforeRestart {
                ready.violations.append(.forgotAcknowledged(node: peers[peer].node, index: matchBeforeRestart))
            }
        }
        let progress = peers[peer]
        guard progress.pendingSnapshot == nil else { return }
        if progress.isProbing {
            guard reply.index == progress.next - 1 else { return }
            // The follower has since acknowledged the index that it rejects here. Retrying would loop for ever.
            guard reply.index > progress.match else { return }
            let limit = min(reply.hintIndex, reply.index - 1)
            let candidate = log.lastIndex(atMost: limit, termAtMost: reply.hintTerm)
            guard candidate != nil || progress.match >= log.baseIndex else {
                requestSnapshot(peer, into: &ready)
                return
            }
            peers[peer].next = max(candidate ?? progress.match, progress.match).next
            peers[peer].isProbeInFlight = false
        } else {
            // Ignore an outdated rejection, such as one for an index that the follower has since acknowledged.
            guard reply.index > progress.match, reply.index < progress.next else { return }
            peers[peer].probe(base: log.baseIndex)
        }
        replicate(to: peer, atLeastOne: true, into: &ready)
    }

    /// Commits up to the last entry of this term that is durable on a quorum (Raft paper, section 5.4.2).
    mutating func advanceCommit(into ready: inout RaftReady) {
        guard role == .leader else { return }
        var newCommit = commit
        if countsItself { raiseCommitCandidate(leaderMatchIndex, for: &newCommit) }
        for peer in peers where counts(peer) { raiseCommitCandidate(peer.commitMatch, for: &newCommit) }
        guard newCommit > commit, newCommit >= termStart || planted(.commitOldTermByCounting) else { return }
        invariant(
            log.term(at: newCommit) == term || planted(.commitOldTermByCounting) || planted(.overwrittenWriteCounts),
            "a leader commits by counting replicas only for an entry of its own term")
        commit = newCommit
        ready.commit = newCommit
        guard ownVoterIndex != nil || configurationIndex > commit else {
            // The committed configuration has removed this node from the voters, so it steps down.
            return becomeFollower(term, leader: nil, into: &ready)
        }
        startReadRound(into: &ready)
    }

    /// The leader's own match index for the commit quorum: its last durable entry.
    private var leaderMatchIndex: LogIndex { planted(.unwrittenEntryCounts) ? log.lastIndex : durableIndex }

    private var countsItself: Bool { ownVoterIndex != nil || planted(.removedLeaderCountsItself) }

    private func counts(_ peer: Progress) -> Bool { peer.isVoter || planted(.learnerCounts) }

    /// Raises the candidate commit index `newCommit` to `index` if a quorum has stored that entry.
    private func raiseCommitCandidate(_ index: LogIndex, for newCommit: inout LogIndex) {
        guard index > newCommit else { return }
        var count = countsItself && leaderMatchIndex >= index ? 1 : 0
        for peer in peers where counts(peer) && peer.commitMatch >= index { count += 1 }
        if count >= configuration.quorum { newCommit = index }
    }

    /// Sends `timeoutNow` once the transfer target has the whole log.
    mutating func continueTransfer(into ready: inout RaftReady) {
        guard role == .leader, !isTransferSent, let transferTarget, let peer = peerIndex(transferTarget),
            peers[peer].match == log.lastIndex || planted(.blindTransfer)
        else { return }
        invariant(peers[peer].isVoter, "a leadership is transferred only to a voter")
        isTransferSent = true
        send(.timeoutNow(term), to: transferTarget, into: &ready)
    }
}
