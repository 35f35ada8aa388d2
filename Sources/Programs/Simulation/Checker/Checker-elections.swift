import Primitives
import Replication

/// The newest leader of a group, and the events that would justify its replacement.
struct LeaderTerm {
    let process: SimulatedProcess
    let term: Term
    let began: Instant
    /// The time of the last leadership transfer or membership change.
    var movedAt = Instant.zero
    /// Whether the leader stepped down voluntarily.
    var isOver = false
    /// Whether another node had won its pre-vote when this leader was elected. If that node misses the result, its
    /// higher term deposes the leader later.
    var hasRival = false

    mutating func challenged(in term: Term, at now: Instant) {
        if term > self.term, now <= began + Checker.calm { hasRival = true }
    }

    mutating func resigned(_ node: NodeID, in term: Term) {
        if node == process.node && term == self.term { isOver = true }
    }
}

// Checks that a leader that stays in contact with a majority is not replaced.
extension Checker {
    fileprivate static let calm = Interval.milliseconds(1_500)

    /// Records the candidacy after a leadership transfer. On a slow disk, it may come long after the leader's request.
    func noteTransfer(to process: SimulatedProcess, _ group: GroupID, in term: Term) {
        leaderTerms[group]?.movedAt = simulation.now
        guard process.shard(of: group).replicaState(of: group)?.term == term,
            process.shard(of: group).inspector.isReplaying(group),
            process.shard(of: group).replicaState(of: group)?.leader == nil
        else { return }
        fail("hand-overs", "\(process.node) takes \(group) over while it is still replaying its log")
    }

    /// Fails the run if the previous leader had a healthy majority for `stablePeriod`, and did not step down.
    func checkCause(_ process: SimulatedProcess, _ group: GroupID, _ term: Term) {
        let leaderTerm = leaderTerms[group]
        if leaderTerm.map({ $0.term > term }) ?? false { return }
        leaderTerms[group] = LeaderTerm(process: process, term: term, began: simulation.now)
        // A node that is down now may already have reached a later term.
        leaderTerms[group]?.hasRival = simulation.nodes.contains {
            seen[Replica(node: $0, group: group)]?.term ?? .zero > term
        }
        let plan = simulation.plan
        let now = max(simulation.now.nanoseconds, Checker.calm.nanoseconds)
        let start = Instant(nanoseconds: now - Checker.calm.nanoseconds)
        guard let leaderTerm, !leaderTerm.isOver, !leaderTerm.hasRival, leaderTerm.process !== process,
            leaderTerm.began <= start,
            leaderTerm.movedAt <= start,
            plan.rawLoss == 0, plan.clientLoss == 0, simulation.isCalm(leaderTerm.process, since: start)
        else { return }
        let voters = voters(leaderTerm.process, of: group)
        guard voters.contains(where: { $0.node == leaderTerm.process.node }),
            !voters.contains(where: { simulation.isSuspect($0.node) })
        else { return }
        let hearing = voters.count { voter in
            guard let other = simulation.process(voter.node), voter.store == other.shard.store else { return false }
            // A node has no replica of a queue until its metadata contains the queue.
            let hasReplica = other.shard(of: group).replicaState(of: group).map { $0.lastIndex > .zero } ?? false
            let verifiedAt = simulation.cluster.operatorChecks.verifiedAt[voter.node] ?? .zero
            let wasIsolated = other.shard.trust.awaitsVerification || verifiedAt > start
            return other === leaderTerm.process
                || (hasReplica && !wasIsolated && simulation.isCalm(other, since: start)
                    && simulation.network.isCalm(voter.node, leaderTerm.process.node, since: start))
        }
        if hearing > voters.count / 2 {
            fail(
                "elections have a cause",
                "\(process.node) leads \(group) in \(term); \(leaderTerm.process.node) led in \(leaderTerm.term), and "
                    + "\(hearing) of \(voters.count) were in contact with it throughout")
        }
    }
}

// Checks what a candidate may do before its own vote is durable.
extension Checker {
    /// Checks that a restarted candidate uses a new term. Votes for its old process may rest on lost entries.
    func checkCandidacy(of process: SimulatedProcess, _ group: GroupID, in term: Term) {
        let ballot = Ballot(group: group, term: term, voter: instance(of: group, in: process))
        guard let earlier = candidacies.updateValue(process.startedAt, forKey: ballot), earlier != process.startedAt,
            term > Term(1), !forgetful.contains(process.shard.store), !simulation.isSuspect(process.node),
            !simulation.plan.disks.losesEntries
        else { return }
        fail("one candidacy per term", "\(process.node) asks for votes in \(term) of \(group) again after a restart")
    }

    func checkOwnVote(of process: SimulatedProcess, _ group: GroupID, in term: Term) {
        guard candidacies[Ballot(group: group, term: term, voter: instance(of: group, in: process))] != nil else {
            return
        }
        voted(group, term, voter: process, for: process.node)
        guard let disk = disks[process.shard.store], disk.votedTerms[group] ?? .zero < term else { return }
        fail("durable ⊇ acknowledged", "\(process.node) leads \(group) in \(term) before its own vote is durable")
    }
}
