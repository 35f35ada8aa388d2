public import Primitives

// MARK: - Inputs

extension RaftCore {
    /// Reports that the leader's node is suspected to be dead, stalled or partitioned. This replica then takes part in
    /// elections until it hears from a leader again.
    public mutating func leaderSuspected(into ready: inout RaftReady) {
        guard leader != id else { return }
        setLeader(nil, into: &ready)
        guard let refusedRequest = refusedPreVote, refusedRequest.message.term > term else { return }
        // Otherwise the node that notices a failure first would win all groups.
        if canCampaign, outranks(refusedRequest.message, from: refusedRequest.node) { return }
        // A pre-vote was refused because the leader seemed alive. Answer it again, so that its sender need not retry.
        onPreVote(refusedRequest.message, from: refusedRequest.node, into: &ready)
    }

    /// Starts a pre-vote round when the campaign timer fires. Does nothing if a leader is known, if this replica may
    /// not campaign, or if it is a candidate whose own vote is not yet durable.
    public mutating func campaign(into ready: inout RaftReady) {
        guard canCampaign, leader == nil, role != .leader else { return }
        if role == .candidate && durableHardState != hardState { return }
        if planted(.noPreVote) { return becomeCandidate(isTransfer: false, into: &ready) }
        preVotes = Ballot(term: term.next)
        setRole(.preCandidate, into: &ready)
        for node in configuration.voters where node != id {
            send(preVoteRequest, to: node, into: &ready)
        }
        if let ownVoterIndex { recordPreVote(at: ownVoterIndex, isGranted: true, into: &ready) }
    }

    /// Starts the first election of a new group on its intended leader. In term zero there is no leader to disrupt, so
    /// the pre-vote is skipped. In any later term this is the same as `campaign`.
    public mutating func firstCampaign(into ready: inout RaftReady) {
        guard term == .zero, role == .follower, canCampaign, leader == nil else { return campaign(into: &ready) }
        becomeCandidate(isTransfer: false, into: &ready)
    }

    /// Increments the term to force an election. A replica that lost data may vote again only after it has received an
    /// entry of a later term. Does nothing if this replica may vote or knows no leader.
    public mutating func renewTerm(into ready: inout RaftReady) {
        guard !mayVote, role == .follower, leader != nil else { return }
        becomeFollower(term.next, leader: nil, into: &ready)
        for node in configuration.members where node != id { send(.leaderGone(term), to: node, into: &ready) }
    }

    /// Steps down and notifies the followers. Call it when commits have stalled or the node cannot reach a quorum.
    public mutating func quorumLost(into ready: inout RaftReady) {
        guard role == .leader else { return }
        becomeFollower(term, leader: nil, into: &ready)
    }
}

// MARK: - Pre-vote

extension RaftCore {
    var preVoteRequest: RaftMessage {
        .preVote(PreVote(term: term.next, lastIndex: log.lastIndex, lastTerm: log.lastTerm, rank: successorRank))
    }

    mutating func onPreVote(_ message: PreVote, from node: NodeID, into ready: inout RaftReady) {
        forgetLeaderThatCampaigns(node, term: message.term, into: &ready)
        let isEligible =
            mayVote && isInConfiguration && message.term > term
            && isUpToDate(lastIndex: message.lastIndex, lastTerm: message.lastTerm)
            && !(role == .preCandidate && outranks(message, from: node))
        let isGranted = isEligible && (leader == nil || planted(.leaderNotHeldOnTo))
        refusedPreVote = isEligible && !isGranted ? RefusedPreVote(node: node, message: message) : nil
        if isGranted && role == .preCandidate {
            // Yield to the better candidate, or both would vote for themselves and split the vote.
            isCandidacyOpen = false
            setRole(.follower, into: &ready)
        }
        let reason = refusal(lastIndex: message.lastIndex, lastTerm: message.lastTerm, isTermOld: message.term <= term)
        ready.decision = VoteDecision(
            term: message.term, candidate: node, isPreVote: true, refusal: isGranted ? nil : reason)
        let reply = VoteReply(term: isGranted ? message.term : term, isGranted: isGranted)
        send(.preVoteReply(reply), to: node, into: &ready)
        if !isGranted { announceLeader(to: node, into: &ready) }
    }

    /// Whether this replica wins the tie-break against a pre-candidate with the same term and an equal log.
    private func outranks(_ message: PreVote, from node: NodeID) -> Bool {
        guard message.term == term.next else { return false }
        guard message.lastIndex == log.lastIndex, message.lastTerm == log.lastTerm else { return false }
        if successorRank != message.rank { return successorRank < message.rank }
        return rotation(of: id) < rotation(of: node)
    }

    mutating func onPreVoteReply(_ message: VoteReply, from node: NodeID, into ready: inout RaftReady) {
        if !message.isGranted && message.term > term {
            becomeFollower(message.term, leader: nil, into: &ready)
            return
        }
        guard countsPreVote(message), let position = configuration.position(of: node) else { return }
        recordPreVote(at: position, isGranted: message.isGranted, into: &ready)
    }

    /// Whether to count a pre-vote reply. A grant counts even after a majority has refused, because voters change their
    /// answer once they too notice that the leader is down.
    private func countsPreVote(_ message: VoteReply) -> Bool {
        guard preVotes.term == term.next, leader == nil else { return false }
        guard message.isGranted else { return role == .preCandidate }
        return message.term == preVotes.term && canCampaign && (role == .preCandidate || role == .follower)
    }

    private mutating func recordPreVote(at position: Int, isGranted: Bool, into ready: inout RaftReady) {
        invariant(preVotes.term == term.next && leader == nil, "only an open pre-vote round counts replies")
        preVotes.record(position, isGranted: isGranted)
        if preVotes.grantedCount >= configuration.quorum {
            becomeCandidate(isTransfer: false, into: &ready)
        } else if isElectionLost(preVotes) && !isCandidacyOpen {
            setRole(.follower, into: &ready)
        }
    }

    /// Whether so many voters have refused that the candidate can no longer win a majority.
    private func isElectionLost(_ ballot: Ballot) -> Bool {
        ballot.refusedCount > configuration.voters.count - configuration.quorum
    }

    /// A leader that requests votes for a later term has stepped down, even if its `leaderGone` was lost.
    private mutating func forgetLeaderThatCampaigns(
        _ node: NodeID, term requestedTerm: Term, into ready: inout RaftReady
    ) {
        if leader == node && requestedTerm > term { setLeader(nil, into: &ready) }
    }

    /// If this node leads, sends an append to a voter that campaigns because it knows of no leader. An idle group sends
    /// no heartbeats, so the voter would not find out otherwise.
    private mutating func announceLeader(to node: NodeID, into ready: inout RaftReady) {
        guard role == .leader, let peer = peerIndex(node) else { return }
        replicate(to: peer, atLeastOne: true, into: &ready)
    }
}

// MARK: - Vote

extension RaftCore {
    private var voteRequest: RaftMessage {
        .vote(
            Vote(term: term, lastIndex: log.lastIndex, lastTerm: log.lastTerm, isTransfer: isTransferCandidacy))
    }

    /// Starts an election in a new term. The voters sync their votes while the candidate syncs its own.
    mutating func becomeCandidate(isTransfer: Bool, into ready: inout RaftReady) {
        precondition(role != .leader, "a leader campaigns without stepping down")
        invariant(canCampaign, "only a replica that may vote and lead becomes a candidate")
        enterTerm(
            eligibility.mustSkipNextTerm && !planted(.termReused) ? term.next.next : term.next, vote: id, into: &ready)
        setLeader(nil, into: &ready)
        votes = Ballot(term: term)
        voterLogEnds = []
        isCandidacyOpen = true
        isTransferCandidacy = isTransfer
        setRole(.candidate, into: &ready)
        for node in configuration.voters where node != id {
            // The request may precede the sync only in the term right after the durable one, because a replica skips
            // only that term after a crash. In term 1 the voters may not know the group yet.
            if durableHardState.term.next == term && durableHardState.term > .zero {
                ready.sendNow.append(RaftOutgoing(to: node, message: voteRequest))
            } else {
                send(voteRequest, to: node, into: &ready)
            }
        }
        if planted(.unsyncedVoteCounts), let ownVoterIndex { votes.record(ownVoterIndex, isGranted: true) }
    }

    /// Whether the committed configuration or a later one includes this replica. If not, the replica is either not
    /// added yet or removed, and must not vote. A removed replica may have forgotten a vote, and peers could mistake it
    /// for a new replica on the same node. An uncommitted removal is ignored, because it may be truncated.
    var isInConfiguration: Bool {
        if ownVoterIndex != nil { return true }
        let configurationsInForce =
            planted(.dismissedCopyCounts) ? configurationLog.all[...] : configurationLog.inForce(from: commit)
        return configurationsInForce.contains {
            $0.configuration.voters.contains(id) || $0.configuration.learners.contains(id)
        }
    }

    /// Whether this replica is in its newest configuration, so that the leader may count its acknowledgements. If a
    /// node is removed and added again, replies from its old replica must not count for the new one.
    var isCounted: Bool {
        guard !planted(.dismissedCopyCounts) else { return isInConfiguration }
        return ownVoterIndex != nil || configuration.learners.contains(id)
    }

    mutating func onVote(_ message: Vote, from node: NodeID, into ready: inout RaftReady) {
        forgetLeaderThatCampaigns(node, term: message.term, into: &ready)
        if message.term > term {
            if leader != nil && !message.isTransfer && !planted(.leaderNotHeldOnTo) {
                // Leader stickiness: while a leader is known, do not even raise the term (thesis, section 4.2.3).
                sendVoteReply(message, from: node, isGranted: false, into: &ready)
                announceLeader(to: node, into: &ready)
                return
            }
            becomeFollower(message.term, leader: nil, into: &ready)
        }
        let isGranted =
            mayVote && isInConfiguration && message.term == term && (vote == node || (vote == nil && leader == nil))
            && (isUpToDate(lastIndex: message.lastIndex, lastTerm: message.lastTerm)
                || (message.isTransfer && planted(.blindTransfer)))
        if isGranted && vote == nil {
            hardState.vote = node
            ready.hardState = hardState
            setRole(.follower, into: &ready)
        }
        sendVoteReply(message, from: node, isGranted: isGranted, into: &ready)
    }

    private mutating func sendVoteReply(
        _ message: Vote, from node: NodeID, isGranted: Bool, into ready: inout RaftReady
    ) {
        invariant(!isGranted || (vote == node && message.term == term), "a granted vote is recorded in the hard state")
        let reason = refusal(lastIndex: message.lastIndex, lastTerm: message.lastTerm, isTermOld: message.term < term)
        ready.decision = VoteDecision(
            term: message.term, candidate: node, isPreVote: false, refusal: isGranted ? nil : reason)
        var reply = VoteReply(term: term, isGranted: isGranted)
        if isGranted && reportsLogEnd { (reply.lastIndex, reply.lastTerm) = (log.lastIndex, log.lastTerm) }
        send(.voteReply(reply), to: node, into: &ready)
    }

    mutating func onVoteReply(_ message: VoteReply, from node: NodeID, into ready: inout RaftReady) {
        if message.term > term {
            becomeFollower(message.term, leader: nil, into: &ready)
            return
        }
        guard isCandidacyOpen, message.term == term, let position = configuration.position(of: node) else { return }
        if message.lastIndex > .zero, log.term(at: message.lastIndex) == message.lastTerm,
            !votes.hasAnswer(of: position)
        {
            voterLogEnds.append((node, message.lastIndex))
        }
        recordVote(at: position, isGranted: message.isGranted, into: &ready)
    }

    /// Counts this node's vote for itself once that vote is durable.
    mutating func countOwnVote(into ready: inout RaftReady) {
        guard isCandidacyOpen, isOwnVoteDurable else { return }
        if let ownVoterIndex { votes.record(ownVoterIndex, isGranted: true) }
        if votes.grantedCount >= configuration.quorum { becomeLeader(into: &ready) }
    }

    var isOwnVoteDurable: Bool { durableHardState == hardState || planted(.unsyncedVoteCounts) }

    private mutating func recordVote(at position: Int, isGranted: Bool, into ready: inout RaftReady) {
        invariant(role == .candidate || role == .preCandidate, "a follower or leader has no open candidacy")
        invariant(votes.term == term && vote == id, "votes count only in the term in which this node voted for itself")
        votes.record(position, isGranted: isGranted)
        if votes.grantedCount >= configuration.quorum {
            if isOwnVoteDurable { becomeLeader(into: &ready) }
        } else if isElectionLost(votes) {
            isCandidacyOpen = false
            if role == .candidate { setRole(.follower, into: &ready) }
        }
    }

    /// Whether `node` has not answered the current round of this replica's campaign.
    public func awaitsVote(of node: NodeID) -> Bool {
        guard let position = configuration.position(of: node) else { return false }
        return role == .preCandidate && !preVotes.hasAnswer(of: position)
            || role == .candidate && !votes.hasAnswer(of: position)
    }

    /// Resends the pre-vote or vote request if `node` has not answered the current round.
    mutating func resendVoteRequest(to node: NodeID, into ready: inout RaftReady) {
        guard let position = configuration.position(of: node) else { return }
        if role == .preCandidate && !preVotes.hasAnswer(of: position) {
            send(preVoteRequest, to: node, into: &ready)
        }
        if isCandidacyOpen && !votes.hasAnswer(of: position) {
            send(voteRequest, to: node, into: &ready)
        }
    }
}

// MARK: - Stepping down

extension RaftCore {
    /// Tells the followers that this leader steps down, ends any leadership transfer and fails pending reads. Must run
    /// before the term changes.
    mutating func endLeadership(into ready: inout RaftReady) {
        invariant(role == .leader && leader == id, "only the leader of the current term steps down")
        for peer in peers {
            ready.sendNow.append(RaftOutgoing(to: peer.node, message: .leaderGone(term)))
        }
        peers = []
        transferTarget = nil
        failReads(into: &ready)
    }

    mutating func onLeaderGone(_ leaderTerm: Term, from node: NodeID, into ready: inout RaftReady) {
        if leaderTerm > term {
            becomeFollower(leaderTerm, leader: nil, into: &ready)
        } else if leaderTerm == term && leader == node {
            setLeader(nil, into: &ready)
        }
    }

    /// Campaigns without a pre-vote if the current term's leader requests it and this replica may campaign.
    mutating func onTimeoutNow(_ requestedTerm: Term, from node: NodeID, into ready: inout RaftReady) {
        guard requestedTerm == term, leader == node, role == .follower, canCampaign else { return }
        becomeCandidate(isTransfer: true, into: &ready)
    }
}

// MARK: - Rolled-back replicas

extension RaftCore {
    /// Moves to a later term as a follower, for a replica that may have forgotten its votes in the terms between.
    public mutating func skip(to later: Term, into ready: inout RaftReady) {
        becomeFollower(later, leader: nil, into: &ready)
    }
}
