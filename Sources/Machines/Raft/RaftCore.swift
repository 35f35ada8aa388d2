public import Primitives

/// The consensus core of one group. Each input adds work to a `RaftReady`. The core has no clock, I/O or entry data.
///
/// **Safety** requires only two things of the caller: a group's writes become durable in submission order, and
/// `sendAfterDurable` waits for them. Messages may be lost, duplicated and reordered.
///
/// **Liveness** depends on the caller's timers and failure detector:
/// - While `leader` is nil and `canCampaign` is true, call `campaign` after `successorRank` × 15 ms, then at random
///   intervals of 50–100 ms. The next round recovers from a lost pre-vote, vote or reply.
/// - When a node is declared dead, call `leaderSuspected` on each group that it leads. Call it again whenever a later
///   ready reports that node as leader, because a buffered append may arrive after the failure was detected.
/// - Each node announces which groups it leads. Call `leaderSuspected` if the presumed leader omits this group.
/// - Call `peerReset` when a peer link is lost, and `retransmit` when it is restored.
/// - On a leader, call `retransmit` when `awaitsReply(from:)` is true for a live node that has made no progress for
///   longer than a few round trips and fsyncs.
/// - Call `broadcastCommit` when `needsCommitBroadcast` is still true at the end of a tick.
/// - Send a snapshot to each node in `RaftReady.snapshotNeeded`.
/// - Call `quorumLost` when a leader with `hasUncommitted` or pending reads stalls for the suspicion timeout.
/// - Call `abortTransfer` when a leadership transfer takes too long.
///
/// A leader also answers a pre-vote with an append, so a voter that missed the election learns who leads.
public struct RaftCore: Sendable {
    /// The followers to which a leader sends new entries immediately.
    public enum Recipients: Hashable, Sendable {
        /// The leader sends new entries to every follower immediately.
        case all
        /// The leader sends only to as many followers as the quorum needs (thrifty replication); `turn` rotates the
        /// choice. The caller must call `sendDeferredAppends` for the others, promptly if the quorum is slow.
        case quorum(turn: UInt64)
    }

    public let id: NodeID
    /// The group's ID. The core uses it only to vary tie-breaks, so that leaders spread across nodes.
    public let group: GroupID
    /// The active configuration: the newest one in the log, committed or not.
    public private(set) var configuration: RaftConfiguration
    /// This node's position among the voters; nil if it is not a voter.
    private(set) var ownVoterIndex: Int?
    var configurationLog: ConfigurationLog

    var log: TermLog
    /// The term and vote in memory.
    var hardState: HardState
    /// The term and vote on disk. Never ahead of `hardState`. Only a vote request may reveal a later state.
    var durableHardState: HardState
    /// The last durable entry, `<= lastIndex`.
    public internal(set) var durableIndex: LogIndex
    /// The last log index when this replica entered the current term, lowered by later truncations. Disk writes
    /// complete in order, so the log is durable up to this index once the new term is durable.
    var lastIndexAtTermStart: LogIndex

    public internal(set) var role = RaftRole.follower
    /// The leader of `term`; nil while unknown or suspected dead, in which case this replica may help to elect another.
    public internal(set) var leader: NodeID?
    /// The last index known to be committed. Only grows, and is never truncated.
    public internal(set) var commit: LogIndex
    /// This node's turn to campaign if the leader fails (0 is first), set by that leader; else `Append.noRank`.
    public internal(set) var successorRank = Append.noRank
    /// False if the replica may have lost durable records, and so must not vote; see `RestoredLog.mayVote`.
    var mayVote: Bool
    package var eligibility: LeaderEligibility
    /// After a restart with a damaged log, entries above this index are untrusted until a leader's appends confirm
    /// them. At least the snapshot index and below `lastIndex`; nil if the whole log is trusted.
    var unverifiedAfter: LogIndex?

    /// Follower: the last index known to match the log of the leader of this term.
    var matchedIndex: LogIndex
    /// Follower: the commit index last received from the leader of this term.
    var leaderCommit = LogIndex.zero
    /// Follower: the last index acknowledged to this term's leader; nil at first and after a peer link reset.
    var acknowledged: LogIndex?

    /// The current pre-vote round. It is cleared when a leader becomes known.
    var preVotes = Ballot()
    /// A pre-vote that this replica refused only because it still believed its leader to be alive.
    var refusedPreVote: RefusedPreVote?
    /// The replies to this node's vote requests in `term`. They count only while `isCandidacyOpen`.
    var votes = Ballot()
    /// The voters of the current candidacy whose logs are a prefix of this one, with their last indices.
    var voterLogEnds: [(node: NodeID, index: LogIndex)] = []
    /// Whether late votes can still elect this node in `term`, even if it has since begun another pre-vote round.
    package internal(set) var isCandidacyOpen = false
    /// Whether a granted vote names this replica's last entry. Release 0.5.0 cannot read that.
    package var reportsLogEnd = false
    /// Whether this node's election in `term` was started by a leadership transfer.
    package internal(set) var isTransferCandidacy = false

    /// Leader: the replication progress of the other members, by ascending node ID. Empty in other roles.
    var peers: [Progress] = []
    /// Leader: the index of this term's no-op. No entry commits and no read is confirmed until a quorum has it.
    var termStart = LogIndex.zero
    /// Leader: the target of the leadership transfer in progress. Proposals are refused while it is set.
    public internal(set) var transferTarget: NodeID?
    var isTransferSent = false
    /// Leader: the followers that are sent new entries immediately.
    public var recipients = Recipients.all
    /// Leader: the pending ReadIndex requests, in order of arrival.
    var reads: [PendingRead] = []
    /// The last round of ReadIndex heartbeats that was sent, and the last that a quorum acknowledged.
    var readRound: UInt64 = 0
    var confirmedRound: UInt64 = 0

    /// The bug that the simulator injects to test its checkers. `planted(…)` is always false in a server.
    package var planted = BugSwitch()

    /// Creates a follower with no known leader from recovered state.
    /// - Parameter configuration: the group's initial configuration.
    public init(id: NodeID, group: GroupID, configuration: RaftConfiguration, restored: RestoredLog) {
        self.id = id
        self.group = group
        configurationLog = ConfigurationLog(configuration)
        for indexed in restored.configurations { configurationLog.append(indexed) }
        configurationLog.compact(through: restored.snapshotIndex)
        self.configuration = configurationLog.newest.configuration
        ownVoterIndex = configurationLog.newest.configuration.position(of: id)
        log = TermLog(restored)
        hardState = restored.hardState
        durableHardState = restored.hardState
        durableIndex = restored.lastIndex
        lastIndexAtTermStart = restored.lastIndex
        commit = restored.snapshotIndex
        matchedIndex = restored.snapshotIndex
        mayVote = restored.mayVote
        eligibility = LeaderEligibility(isLogIntact: restored.mayLead && restored.isLogVerified)
        eligibility.mustSkipNextTerm = restored.mayHaveCampaigned && restored.hardState.term > .zero
        if !restored.mayVote || !restored.isLogVerified { markUnverified(after: restored.snapshotIndex) }
    }

    /// The newest term seen.
    public var term: Term { hardState.term }
    /// The candidate that this node voted for in `term`.
    public var vote: NodeID? { hardState.vote }
    /// The last entry of the log, durable or not.
    public var lastIndex: LogIndex { log.lastIndex }
    public var lastTerm: Term { log.lastTerm }
    /// The term of the entry at `index`; nil beyond the log and below the snapshot.
    public func term(at index: LogIndex) -> Term? { log.term(at: index) }

    /// Whether this replica may campaign: it is a voter, its hard state is trusted, and it is eligible to lead.
    public var canCampaign: Bool {
        mayVote && eligibility.mayCampaign && (ownVoterIndex != nil || isLeaving || leadsAsLearner)
    }

    /// A replica that no configuration lists, such as one on a replacement disk, is no learner and must not lead.
    private var leadsAsLearner: Bool {
        eligibility.mayLeadAsLearner && (configuration.learners.contains(id) || planted(.strangerLeads))
    }

    /// Whether an uncommitted entry removes this replica from the voters. It may have the longest log, so that no other
    /// replica can win. It therefore still campaigns, without counting its own vote (thesis, section 4.2.2).
    private var isLeaving: Bool {
        configurationIndex > commit && configurationLog.previous?.configuration.position(of: id) != nil
    }

    /// Whether this replica's votes and acknowledgements count; see `RestoredLog.mayVote`.
    package var mayVoteNow: Bool { mayVote }

    /// Whether the whole log is known to be a prefix of a leader's log.
    package var isAllVerified: Bool { matchedIndex >= log.lastIndex }

    /// Whether this follower has exactly the leader's last reported commit index, and no later entry from that leader.
    package var hasAllCommitted: Bool {
        role == .follower && acknowledged != nil && matchedIndex == commit && leaderCommit == commit
    }

    /// Whether this follower's log is at most 64 entries behind the commit index that the leader last reported.
    package var isNearlyCaughtUp: Bool {
        role == .follower && acknowledged != nil && matchedIndex.rawValue + 64 >= leaderCommit.rawValue
    }

    /// Follower: the leader's last known commit index. Nil until this replica has acknowledged an append and committed
    /// an entry of the current term, which implies that it has all committed entries of earlier terms.
    package var knownLeaderCommit: LogIndex? {
        role == .follower && acknowledged != nil && term(at: commit) == term ? leaderCommit : nil
    }

    /// Follower: the last index reported to the leader as durable.
    package var acknowledgedIndex: LogIndex { acknowledged ?? .zero }

    /// Whether the log is intact enough to lead. Voting rights and membership are not considered.
    package var mayLeadNow: Bool { eligibility.isLogIntact }

    /// Whether this leader has entries that are not committed.
    public var hasUncommitted: Bool { role == .leader && commit < log.lastIndex }

    /// Whether this leader has deferred entries for followers that the quorum does not need.
    public var hasDeferredAppends: Bool {
        role == .leader && peers.contains { $0.deferredFrom != nil }
    }

    public var hasPendingReads: Bool { !reads.isEmpty }

    /// Returns the replication progress of `node`; nil unless this replica leads and `node` is another member.
    public func progress(of node: NodeID) -> FollowerProgress? {
        guard let peer = peerIndex(node) else { return nil }
        let progress = peers[peer]
        return FollowerProgress(
            match: progress.match, commitMatch: progress.commitMatch, next: progress.next,
            isProbing: progress.isProbing,
            pendingSnapshot: progress.pendingSnapshot, inflight: progress.inflight.count,
            awaitsReply: awaitsReply(peer), isPaused: progress.isPaused, mayLead: progress.mayLead)
    }

    /// Leader: whether `node` has yet to answer an append, a ReadIndex heartbeat or a snapshot.
    public func awaitsReply(from node: NodeID) -> Bool {
        guard let peer = peerIndex(node) else { return false }
        return awaitsReply(peer)
    }

    /// Leader: whether some follower has not been sent the newest commit index and can be sent an append now.
    public var needsCommitBroadcast: Bool {
        for peer in peers.indices where needsCommit(peer) { return true }
        return false
    }

    /// Stops this replica from campaigning until `permit` is called, because log entries are damaged. `mayLeadDamaged`
    /// overrides this. A leader keeps leading until `quorumLost` is called or another leader replaces it.
    public mutating func forbidLeading() { eligibility.isLogIntact = false }

    /// Stops this replica from voting and campaigning, because peers found that its log lost acknowledged entries. The
    /// caller must not lift this ban until the process exits. A candidacy is abandoned. A leader keeps leading until
    /// `quorumLost` is called or another leader replaces it.
    public mutating func forbidVoting() {
        mayVote = false
        eligibility.isLogIntact = false
        isCandidacyOpen = false
    }

    /// Allows this replica to vote or lead again after its damaged log has been repaired. With `voting`, the caller
    /// guarantees that the hard state can be trusted again and that the log is complete.
    public mutating func permit(voting: Bool, leading: Bool) {
        if voting { unverifiedAfter = nil }
        mayVote = mayVote || voting
        if leading { eligibility.isLogIntact = true }
    }

    /// Handles a message from `node`. Any replica may send any message; an invalid one is rejected or ignored.
    ///
    /// For an append, `ready.persist` says which of the attached entries are new and must be written.
    /// - Parameter configurations: the configurations among the attached entries, in index order.
    public mutating func receive(
        _ message: RaftMessage, from node: NodeID, configurations: [IndexedConfiguration] = [],
        into ready: inout RaftReady
    ) {
        guard node != id else { return }
        switch message {
        case .preVote(let message): onPreVote(message, from: node, into: &ready)
        case .preVoteReply(let message): onPreVoteReply(message, from: node, into: &ready)
        case .vote(let message): onVote(message, from: node, into: &ready)
        case .voteReply(let message): onVoteReply(message, from: node, into: &ready)
        case .append(let message): onAppend(message, from: node, configurations, into: &ready)
        case .appendReply(let message): onAppendReply(message, from: node, into: &ready)
        case .timeoutNow(let term): onTimeoutNow(term, from: node, into: &ready)
        case .leaderGone(let term): onLeaderGone(term, from: node, into: &ready)
        }
    }

    /// Reports that the entries up to `index` are durable. `term` is the term with which that entry was submitted.
    ///
    /// Ignored if the entry now has another term (ra #516). Also ignored until this term's hard state is durable: the
    /// entry may have been truncated and appended again with the same index and term, and the disk may have the
    /// truncation but not yet the second write. Reporting only the last of several completions is enough.
    public mutating func durable(term: Term, through index: LogIndex, into ready: inout RaftReady) {
        guard durableHardState.term == self.term, index > durableIndex,
            log.term(at: index) == term || (planted(.overwrittenWriteCounts) && index <= log.lastIndex)
        else { return }
        advanceDurable(to: index, into: &ready)
    }

    /// Reports that a term and vote, and all writes before them, are durable. For one `RaftReady`, call this before
    /// `durable(term:through:into:)`, because entries count as durable only after their term does.
    public mutating func durable(hardState state: HardState, into ready: inout RaftReady) {
        invariant(state.term <= term, "the disk is never ahead of the term in memory")
        let isNewer =
            state.term > durableHardState.term
            || (state.term == durableHardState.term && durableHardState.vote == nil)
        if isNewer { durableHardState = state }
        if state.term == term && lastIndexAtTermStart > durableIndex {
            advanceDurable(to: lastIndexAtTermStart, into: &ready)
        }
        countOwnVote(into: &ready)
    }

    private mutating func advanceDurable(to index: LogIndex, into ready: inout RaftReady) {
        invariant(durableHardState.term == term, "entries count as durable only after their term does")
        invariant(
            index <= log.lastIndex || planted(.overwrittenWriteCounts), "truncated entries never count as durable")
        durableIndex = index
        if role == .leader {
            advanceCommit(into: &ready)
        } else {
            acknowledgeDurable(into: &ready)
        }
    }
}

// MARK: - Configurations

extension RaftCore {
    /// The configurations in log order, from the one in force at the snapshot to the active one.
    public var configurations: [IndexedConfiguration] { configurationLog.all }

    /// The index of the entry that contains the active configuration.
    public var configurationIndex: LogIndex { configurationLog.newest.index }

    /// The configuration in force at `index`, which must not be below the snapshot index.
    public func configuration(at index: LogIndex) -> IndexedConfiguration { configurationLog.configuration(at: index) }

    /// Activates the newest configuration in the log.
    mutating func adoptConfiguration(into ready: inout RaftReady) {
        let newest = configurationLog.newest.configuration
        guard newest != configuration else { return }
        configuration = newest
        ownVoterIndex = newest.position(of: id)
        guard role != .leader else {
            rebuildPeers()
            // The replies so far may confirm pending reads under the new quorum, which overlaps the old one.
            return confirmReads(into: &ready)
        }
        // Discard the votes received so far, because they are indexed by voter position in the old configuration.
        preVotes = Ballot()
        votes = Ballot()
        isCandidacyOpen = false
        setRole(.follower, into: &ready)
    }

    /// Leader: rebuilds `peers` from the configuration. A member that is added again starts with a match index of 0.
    mutating func rebuildPeers() {
        let next = log.lastIndex.next
        peers = configuration.members.filter { $0 != id }.map { node in
            let isVoter = configuration.position(of: node) != nil
            guard let peer = peerIndex(node) else { return Progress(node: node, isVoter: isVoter, next: next) }
            var progress = peers[peer]
            progress.isVoter = isVoter
            return progress
        }
        if let target = transferTarget, configuration.position(of: target) == nil { transferTarget = nil }
    }
}

// MARK: - Shared helpers

extension RaftCore {
    /// Sends a message that reveals this node's term, deferring it until the term and vote are durable.
    mutating func send(_ message: RaftMessage, to node: NodeID, into ready: inout RaftReady) {
        if durableHardState == hardState {
            ready.sendNow.append(RaftOutgoing(to: node, message: message))
        } else {
            ready.hardState = hardState
            ready.sendAfterDurable.append(RaftOutgoing(to: node, message: message))
        }
    }

    mutating func setRole(_ newRole: RaftRole, into ready: inout RaftReady) {
        invariant(newRole == .leader || (peers.isEmpty && transferTarget == nil), "only a leader has follower state")
        guard role != newRole else { return }
        role = newRole
        ready.role = newRole
    }

    mutating func setLeader(_ newLeader: NodeID?, into ready: inout RaftReady) {
        invariant(newLeader != id || role == .leader, "a replica names itself as the leader only after winning")
        guard leader != newLeader else { return }
        leader = newLeader
        if newLeader != nil { preVotes = Ballot() }
        ready.leader = LeaderChange(leader: newLeader, term: term)
    }

    /// Enters a higher term; the vote is cleared in the same record.
    mutating func enterTerm(_ newTerm: Term, vote: NodeID?, into ready: inout RaftReady) {
        precondition(newTerm > hardState.term)
        invariant(peers.isEmpty && reads.isEmpty, "a leadership ends before the term changes")
        hardState = HardState(term: newTerm, vote: vote)
        eligibility.mustSkipNextTerm = false
        ready.hardState = hardState
        lastIndexAtTermStart = ready.persist.map { $0.lowerBound - 1 } ?? log.lastIndex
        matchedIndex = commit
        leaderCommit = .zero
        acknowledged = nil
    }

    /// Follows `newLeader`, or waits for one, in `newTerm`, which is not below the current one.
    mutating func becomeFollower(_ newTerm: Term, leader newLeader: NodeID?, into ready: inout RaftReady) {
        precondition(newTerm >= term, "following a leader of an earlier term")
        if role == .leader { endLeadership(into: &ready) }
        if newTerm > term {
            enterTerm(newTerm, vote: nil, into: &ready)
            setLeader(nil, into: &ready)
        }
        isCandidacyOpen = false
        setRole(.follower, into: &ready)
        setLeader(newLeader, into: &ready)
    }

    /// Whether a log that ends at (`lastTerm`, `lastIndex`) is at least as up to date as this one (Raft paper, 5.4.1).
    /// Both sides use their in-memory log, because it is durable before a grant is sent or a candidate leads.
    func isUpToDate(lastIndex: LogIndex, lastTerm: Term) -> Bool {
        lastTerm > log.lastTerm || (lastTerm == log.lastTerm && lastIndex >= log.lastIndex) || planted(.blindVote)
    }

    func peerIndex(_ node: NodeID) -> Int? {
        for position in peers.indices where peers[position].node == node { return position }
        return nil
    }
}
