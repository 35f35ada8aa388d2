import Primitives
import Raft

// A replica with damaged entries cannot serve, so it does not normally campaign. If it has the longest log, however,
// nobody else can be elected, and if the others have replaced the damaged entries by a snapshot, only a leader can
// repair it. The replica then leads as a caretaker: it sends a follower the rest of its log and hands the leadership
// over. This is as safe as any election, because the index and term of every damaged entry are known.
extension Shard {
    /// How long the intact replicas get to elect a leader among themselves.
    private static let caretakerDelay = Interval.seconds(1)
    /// A caretaker steps down after this time: its followers may need an entry that it cannot read.
    private static let caretakerTimeout = Interval.seconds(1)

    /// Called by the sweep while a replica has damaged entries.
    func considerCaretaking(_ replica: Replica) {
        guard replica.damaged.barLeading, replica.doubt == .none, replica.raft.mayVoteNow else { return }
        if let leadership = replica.leadership { return takeCare(of: replica, leadership) }
        guard replica.knownLeader == nil, hearsMajority(replica) else { return endCaretaking(replica) }
        let since = replica.damaged.leaderlessSince ?? now
        replica.damaged.leaderlessSince = since
        guard now - since >= Shard.caretakerDelay, !replica.raft.eligibility.isCaretaker else { return }
        replica.raft.eligibility.isCaretaker = true
        schedule(replica, campaignAfter: .zero)
    }

    func endCaretaking(_ replica: Replica) {
        replica.raft.eligibility.isCaretaker = false
        replica.damaged.leaderlessSince = nil
    }

    private func takeCare(of replica: Replica, _ leadership: Leadership) {
        guard replica.raft.eligibility.isCaretaker else { return }
        guard now - leadership.since < Shard.caretakerTimeout else {
            return step(replica) { $0.quorumLost(into: &$1) }
        }
        // A follower that is still replaying is better than none: it may be waiting for a commit.
        let complete = replica.raft.configuration.voters.first { voter in
            voter != node && isReachable(voter, of: replica) && replica.match(of: voter) >= leadership.noop
        }
        guard let complete else { return }
        transfer(replica, to: bestSuccessor(of: replica) ?? complete)
    }
}
