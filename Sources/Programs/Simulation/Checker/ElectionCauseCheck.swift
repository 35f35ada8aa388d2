import Primitives
import Replication

/// The newest leader of a group, and the events that would justify its replacement.
struct LeaderTerm {
    let process: SimulatedProcess
    let term: Term
    let began: Instant
    /// The time of the last leadership transfer or membership change.
    var movedAt = Instant.zero
    var isOver = false
    /// Whether another node had won its pre-vote when this leader was elected. If that node misses the result, its
    /// higher term deposes the leader later.
    var hasRival = false

    mutating func recordChallenge(in term: Term, at now: Instant) {
        if term > self.term, now <= began + ElectionCauseCheck.stablePeriod { hasRival = true }
    }

    mutating func recordStepDown(_ node: NodeID, in term: Term) {
        if node == process.node && term == self.term { isOver = true }
    }
}

/// Checks that a leader that stays in contact with a majority is not replaced.
final class ElectionCauseCheck: RaftCheck {
    fileprivate static let stablePeriod = Interval.milliseconds(1_500)

    var leaderTerms: [GroupID: LeaderTerm] = [:]

    /// Records the candidacy after a leadership transfer. On a slow disk, it may come long after the leader's request.
    func noteTransfer(to process: SimulatedProcess, _ group: GroupID, in term: Term) {
        leaderTerms[group]?.movedAt = simulation.now
        guard process.state(of: group)?.term == term, process.shard(of: group).inspector.isReplaying(group),
            process.state(of: group)?.leader == nil
        else { return }
        fail("hand-overs", "\(process.node) takes \(group) over while it is still replaying its log")
    }

    /// Fails the run if the previous leader had a healthy majority for `stablePeriod`, and did not step down.
    func checkCause(_ process: SimulatedProcess, _ group: GroupID, _ term: Term) {
        let leaderTerm = leaderTerms[group]
        if leaderTerm.map({ $0.term > term }) ?? false { return }
        leaderTerms[group] = LeaderTerm(process: process, term: term, began: simulation.now)
        // A node that is down now may already have reached a later term.
        leaderTerms[group]?.hasRival = nodes.contains {
            checker.seen[.init(node: $0, group: group)]?.term ?? .zero > term
        }
        let start = simulation.ago(Self.stablePeriod)
        guard let leaderTerm, !leaderTerm.isOver, !leaderTerm.hasRival, leaderTerm.process !== process,
            leaderTerm.began <= start, leaderTerm.movedAt <= start,
            plan.rawLoss == 0, plan.clientLoss == 0, simulation.isStable(leaderTerm.process, since: start)
        else { return }
        let voters = checker.voters(leaderTerm.process, of: group)
        guard voters.contains(where: { $0.node == leaderTerm.process.node }),
            !voters.contains(where: { simulation.wasDamaged($0.node) })
        else { return }
        let votersInContact = voters.count { voter in
            guard let other = simulation.process(voter.node), voter.directoryID == other.shard.directoryID else {
                return false
            }
            // A node has no replica of a queue until its metadata contains the queue.
            let hasReplica = other.state(of: group).map { $0.lastIndex > .zero } ?? false
            let verifiedAt = cluster.operatorChecks.verifiedAt[voter.node] ?? .zero
            let wasIsolated = other.shard.trust.awaitsVerification || verifiedAt > start
            return other === leaderTerm.process
                || (hasReplica && !wasIsolated && simulation.isStable(other, since: start)
                    && network.isStable(voter.node, leaderTerm.process.node, since: start))
        }
        if votersInContact > voters.count / 2 {
            fail(
                "elections have a cause",
                "\(process.node) leads \(group) in \(term); \(leaderTerm.process.node) led in \(leaderTerm.term), and "
                    + "\(votersInContact) of \(voters.count) were in contact with it throughout")
        }
    }
}
