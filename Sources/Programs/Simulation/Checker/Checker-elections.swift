import Primitives
import Replication

/// A leadership, the newest of its group.
struct LeaderTerm {
    let process: SimulatedProcess
    let term: Term
    let began: Instant
    /// The last transfer, or change of members.
    var movedAt = Instant.zero
    /// The leader gave up by itself.
    var isOver = false
    /// Another node had won enough pre-votes when this one was elected. Should it not hear so, its higher term ends the
    /// reign when it is back.
    var hasRival = false

    mutating func challenged(in term: Term, at now: Instant) {
        if term > self.term, now <= began + Checker.calm { hasRival = true }
    }

    mutating func resigned(_ node: NodeID, in term: Term) {
        if node == process.node && term == self.term { isOver = true }
    }
}

// Elections have a cause: a leader that a majority has heard all the time is left alone.
extension Checker {
    fileprivate static let calm = Interval.milliseconds(1_500)

    /// A replica campaigns because its leader asked it to, which may be long ago if its disk is slow.
    func noteTransfer(to process: SimulatedProcess, _ group: GroupID, in term: Term) {
        leaderTerms[group]?.movedAt = simulation.now
        guard process.shard(of: group).replicaState(of: group)?.term == term,
            process.shard(of: group).inspector.isReplaying(group),
            process.shard(of: group).replicaState(of: group)?.leader == nil
        else { return }
        fail("hand-overs", "\(process.node) takes \(group) over while it is still replaying its log")
    }

    /// A leader was elected. If the one before was there, up and connected with enough voters to be a majority with it,
    /// for a good while, and did not give up, somebody was disturbed by whom it should not have listened to.
    func checkCause(_ process: SimulatedProcess, _ group: GroupID, _ term: Term) {
        let leaderTerm = leaderTerms[group]
        if leaderTerm.map({ $0.term > term }) ?? false { return }
        leaderTerms[group] = LeaderTerm(process: process, term: term, began: simulation.now)
        let plan = simulation.plan
        let now = max(simulation.now.nanoseconds, Checker.calm.nanoseconds)
        let start = Instant(nanoseconds: now - Checker.calm.nanoseconds)
        guard let leaderTerm, !leaderTerm.isOver, !leaderTerm.hasRival, leaderTerm.process !== process,
            leaderTerm.began <= start,
            leaderTerm.movedAt <= start,
            plan.rawLoss == 0, plan.clientLoss == 0, simulation.isCalm(leaderTerm.process, since: start)
        else { return }
        let voters =
            leaderTerm.process.shard(of: group).inspector.configurations(of: group).last?.descriptor.members.filter {
                $0.role == .voter
            } ?? []
        guard voters.contains(where: { $0.node == leaderTerm.process.node }),
            !voters.contains(where: { simulation.isSuspect($0.node) })
        else { return }
        let hearing = voters.count { voter in
            guard let other = simulation.process(voter.node), voter.store == other.shard.store else { return false }
            // Before the metadata tell a node of the queue, it has no copy that could hear anybody.
            let hasReplica = other.shard(of: group).replicaState(of: group).map { $0.lastIndex > .zero } ?? false
            return other === leaderTerm.process
                || (hasReplica && simulation.isCalm(other, since: start)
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
