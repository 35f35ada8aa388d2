import Primitives
import Raft

// Copies that lack what the others have confirmed: whoever replaces disks one by one, or stops one node after the
// other, must not count on them.
extension Shard {
    /// Copies here that lack much of what is committed, or all that was while this node was down. Those whose group has
    /// no majority now are not among them: nobody could bring them what they lack.
    package var lateCopies: Int {
        groups.count { group in
            guard let replica = replicas[group], copies.late.contains(group) || isBehind(replica) else { return false }
            return replica.isVoter && !replica.isVolatile && hearsMajority(replica)
        }
    }

    /// The same of the time while this node was down: clients should rather go to other nodes so long.
    var lateSinceStart: Int {
        copies.late.groups.count { group in replicas[group].map { $0.isVoter && hearsMajority($0) } ?? false }
    }

    private func isBehind(_ replica: Replica) -> Bool { !replica.isLeader && !replica.raft.hasMostCommitted }

    /// The metadata tell of a queue that was declared while this node was down: much may have been confirmed in it.
    func noteMissed(_ replica: Replica) {
        if !replica.isVolatile && !replica.isAlone { copies.late.insert(replica.group) }
    }

    /// A copy is late until it has replayed its own log and has stored everything that its leader had committed when
    /// this process first heard from it.
    func noteCaughtUp(_ replica: Replica) {
        guard copies.late.contains(replica.group) else { return }
        if replica.isServing { return copies.late.remove(replica.group) }
        guard !replica.isCatchingUp, let commit = replica.raft.heardCommit else { return }
        copies.late.note(replica.group, has: replica.raft.acknowledgedIndex, of: commit)
    }
}
