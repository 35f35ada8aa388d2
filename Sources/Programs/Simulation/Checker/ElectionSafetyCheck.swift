import Primitives
import Replication

/// Checks that a term has at most one leader, which was elected by a majority and has all committed entries.
final class ElectionSafetyCheck: RaftCheck {
    private(set) var leaders: [GroupID: [Term: NodeID]] = [:]
    private(set) var votes: [ReplicaTerm: NodeID] = [:]
    /// The start time of the process that requested votes in each term.
    private var candidacies: [ReplicaTerm: Instant] = [:]
    /// The end of each group's longest surviving log, from the loss of a majority until the next election.
    private var longestLogEnds: [GroupID: (index: LogIndex, term: Term)] = [:]
    /// Leaders that have committed nothing in their term.
    private var uncommitted: Set<RaftChecker.Replica> = []

    /// Checks that a restarted candidate uses a new term. Votes for its old process may rest on lost entries.
    func checkCandidacy(of process: SimulatedProcess, _ group: GroupID, in term: Term) {
        let ballot = ReplicaTerm(group: group, term: term, instance: checker.instance(of: group, in: process))
        guard let earlier = candidacies.updateValue(process.startedAt, forKey: ballot), earlier != process.startedAt,
            term > Term(1), !checker.recovery.rolledBack.contains(process.shard.directoryID),
            !simulation.wasDamaged(process.node), !plan.disks.losesEntries
        else { return }
        fail("one candidacy per term", "\(process.node) asks for votes in \(term) of \(group) again after a restart")
    }

    func voted(_ group: GroupID, _ term: Term, voter: SimulatedProcess, for candidate: NodeID) {
        let ballot = ReplicaTerm(group: group, term: term, instance: checker.instance(of: group, in: voter))
        if let recorded = votes[ballot], recorded != candidate {
            fail("vote uniqueness", "\(voter.node) voted for \(recorded) and for \(candidate) in \(term) of \(group)")
        }
        votes[ballot] = candidate
    }

    func noteLateVote(_ ballot: ReplicaTerm, for candidate: NodeID) { votes[ballot] = candidate }

    func becameLeader(_ process: SimulatedProcess, _ group: GroupID, _ term: Term) {
        simulation.totals.elections += 1
        simulation.trace.log("\(process.node) leads \(group) in \(term)")
        checker.elections.checkCause(process, group, term)
        if let recorded = leaders[group, default: [:]].updateValue(process.node, forKey: term) {
            fail("one leader per term", "\(recorded) and \(process.node) lead \(group) in \(term)")
        }
        checkOwnVote(of: process, group, in: term)
        // A group that was deleted in the same tick has no log any more.
        guard let state = process.state(of: group) else { return }
        checkElection(process, state, in: term)
        checkFirstLeader(process, group, in: term)
        let base = Int(process.base(of: group).rawValue)
        for (position, entry) in (checker.committed[group] ?? []).enumerated()
        where position >= base && entry.commitSeenInTerm < term {
            let index = LogIndex(UInt64(position) + 1)
            let leaderEntryTerm = process.term(of: group, at: index)
            guard leaderEntryTerm == entry.term else {
                fail(
                    "leader completeness",
                    "\(process.node) leads \(group) in \(term) without committed \(index) of \(entry.term); it has "
                        + (leaderEntryTerm.map { "\($0)" } ?? "nothing"))
                return
            }
        }
        uncommitted.insert(RaftChecker.Replica(node: process.node, group: group))
        faults.leaderAdvanced(process, isFirstCommit: false)
    }

    private func checkOwnVote(of process: SimulatedProcess, _ group: GroupID, in term: Term) {
        let ballot = ReplicaTerm(group: group, term: term, instance: checker.instance(of: group, in: process))
        guard candidacies[ballot] != nil else { return }
        voted(group, term, voter: process, for: process.node)
        let disk = checker.acknowledgements.disks[process.shard.directoryID]
        guard let disk, disk.votedTerms[group] ?? .zero < term else { return }
        fail("durable ⊇ acknowledged", "\(process.node) leads \(group) in \(term) before its own vote is durable")
    }

    /// Checks that a leader has the votes of a majority of the data directories in its configuration.
    private func checkElection(_ process: SimulatedProcess, _ state: ReplicaState, in term: Term) {
        guard state.term == term else { return }
        let voters = checker.voters(process, of: state.group)
        let ownInstance = checker.instance(of: state.group, in: process)
        let count = voters.count { voter in
            ReplicaInstance(voter) == ownInstance
                || votes[ReplicaTerm(group: state.group, term: term, instance: ReplicaInstance(voter))] == process.node
        }
        if count < voters.count / 2 + 1 {
            fail("election", "\(process.node) leads \(state.group) in \(term) by \(count) of \(voters.count) votes")
        }
    }

    /// Checks that the first leader after the loss of a majority has the longest surviving log.
    private func checkFirstLeader(_ process: SimulatedProcess, _ group: GroupID, in term: Term) {
        guard let longest = longestLogEnds.removeValue(forKey: group), longest.index > process.base(of: group)
        else { return }
        let leaderEntryTerm = process.term(of: group, at: longest.index)
        if leaderEntryTerm != longest.term {
            fail(
                "longest survivor",
                "\(process.node) leads \(group) in \(term); another disk has it up to \(longest.index) of "
                    + "\(longest.term), and it has " + (leaderEntryTerm.map { "one of \($0)" } ?? "nothing") + " there")
        }
    }

    func noteCommit(by process: SimulatedProcess, in group: GroupID) {
        guard uncommitted.remove(RaftChecker.Replica(node: process.node, group: group)) != nil else { return }
        faults.leaderAdvanced(process, isFirstCommit: true)
    }

    func lostMajority(of groups: Set<GroupID>, broken: [GroupID], _ surviving: SurvivingReplicas) {
        for group in broken { longestLogEnds[group] = surviving.longest(of: group).map { ($0.end.1, $0.end.0) } }
        leaders = leaders.filter { !groups.contains($0.key) }
        uncommitted = []
        checker.elections.leaderTerms = [:]
    }

    func forgetVotes(of instance: ReplicaInstance, in group: GroupID) {
        for key in votes.keys where key.group == group && key.instance == instance { votes[key] = nil }
        for key in candidacies.keys where key.group == group && key.instance == instance { candidacies[key] = nil }
    }

    func forgetVotes(on directories: [DirectoryID]) {
        votes = votes.filter { !directories.contains($0.key.instance.directoryID) }
    }
}
