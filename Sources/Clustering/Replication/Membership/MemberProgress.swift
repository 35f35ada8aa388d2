import Primitives
import Raft

/// What a leader has observed of the members that cannot vote yet.
struct MemberObservations {
    fileprivate var catchUps: [NodeID: CatchUp] = [:]
    /// Members that report that they may not vote, so that their acknowledgements do not count towards a commit.
    fileprivate var voteless: [NodeID: VotelessMember] = [:]

    mutating func changeBegan() { catchUps = [:] }
    mutating func memberRestarted(_ node: NodeID) { catchUps[node] = nil }
}

/// A member's process that reports that it may not vote.
private struct VotelessMember {
    /// How long a member may be barred from voting before the leader resends the member list, in case it was lost.
    static let timeout = Interval.seconds(5)

    var process: Incarnation
    var since: Instant
    /// Whether the leader has proposed the current membership again, in case this member's disk has lost it.
    var wasConfigurationRepeated = false
}

/// Judges how far the members of the groups that this node leads have caught up.
struct MemberProgress {
    fileprivate let shard: ShardContext

    // MARK: Members without a vote

    /// Proposes the current membership again for a member that has caught up but is still barred from voting. Its
    /// stored member list (`ReplicaMetadata`) may be damaged, and only a new configuration entry restores that. This is
    /// done once per start of the member's node.
    func repeatConfigurationForStuckMember(_ replica: Replica, by repeatConfiguration: (Replica) -> Bool) {
        let member = replica.followers.membership.catchUps.keys.sorted().first { member in
            guard let catchUp = replica.followers.membership.catchUps[member], !catchUp.wasConfigurationRepeated,
                catchUp.isStuck(now: shard.now),
                isFollowing(member, replica), let progress = replica.raft.progress(of: member)
            else { return false }
            return catchUp.isNear(progress.match, commit: replica.raft.commit) && progress.commitMatch < progress.match
        }
        guard let member else { return }
        if repeatConfiguration(replica) {
            replica.followers.membership.catchUps[member]?.wasConfigurationRepeated = true
        }
    }

    func noteVoteless(_ member: NodeID, _ replica: Replica) {
        guard replica.isLeader, !replica.isVolatile, shard.isMember(member, of: replica),
            let process = shard.peers[member]?.process
        else { return }
        if replica.followers.membership.voteless[member]?.process != process {
            replica.followers.membership.voteless[member] = VotelessMember(process: process, since: shard.now)
        }
        if replica.followers.membership.voteless[member]?.wasConfigurationRepeated == false {
            shard.scheduleSweep(replica)
        }
    }

    /// Proposes the current membership again if a member has caught up but is still barred from voting, because its
    /// disk may have lost the member list. Does nothing during a membership change.
    func repeatConfigurationForVotelessMembers(_ replica: Replica, by repeatConfiguration: (Replica) -> Bool) {
        guard !replica.followers.membership.voteless.isEmpty else { return }
        guard replica.isServing, !replica.isReconciling else { return shard.scheduleSweep(replica) }
        for member in replica.followers.membership.voteless.keys.sorted() {
            guard let votelessMember = replica.followers.membership.voteless[member],
                !votelessMember.wasConfigurationRepeated
            else { continue }
            guard shard.peers[member]?.process == votelessMember.process,
                let progress = replica.raft.progress(of: member),
                progress.commitMatch < progress.match
            else {
                replica.followers.membership.voteless[member] = nil
                continue
            }
            shard.scheduleSweep(replica)
            guard shard.now - votelessMember.since >= VotelessMember.timeout, progress.match >= replica.raft.commit
            else {
                continue
            }
            if repeatConfiguration(replica) {
                replica.followers.membership.voteless[member]?.wasConfigurationRepeated = true
            }
        }
    }

    // MARK: The progress of members

    /// Whether the voters other than `peer` form a connected, caught-up quorum. A voter that is still catching up does
    /// not count, because a crash at that stage could leave it unable to vote.
    func hasQuorumWithout(_ peer: NodeID, _ replica: Replica) -> Bool {
        let others = replica.raft.configuration.voters.filter { $0 != peer }
        let caughtUpVoters = others.filter { $0 == shard.node || hasCaughtUp($0, replica) }
        return shard.upVoters(of: replica, among: caughtUpVoters) >= majority(of: others.count)
    }

    /// Whether a member, or the data directory that will replace it, is reachable and has nearly the whole log.
    func hasCaughtUp(_ peer: NodeID, _ replica: Replica) -> Bool {
        guard let progress = replica.raft.progress(of: peer) else { return false }
        let commitMatch = shard.isMember(peer, of: replica) ? progress.commitMatch : progress.match
        if replica.raft.planted(.earlyPromotion) { return true }
        let commit = replica.raft.commit
        var catchUp =
            replica.followers.membership.catchUps[peer]
            ?? CatchUp(commitMatch: commitMatch, commit: commit, now: shard.now)
        let isComplete = catchUp.isComplete(
            commitMatch: commitMatch, commit: commit, received: progress.match, now: shard.now)
        replica.followers.membership.catchUps[peer] = catchUp
        return isComplete && isFollowing(peer, replica) && shard.peers[peer]?.isUp ?? false
            && progress.pendingSnapshot == nil && commitMatch >= replica.raft.baseIndex
    }

    /// Whether this leader is copying the group's data to a member that makes progress.
    func isCopying(_ replica: Replica) -> Bool {
        replica.isReconciling
            && (replica.isSendingSnapshot(at: shard.now)
                || replica.followers.membership.catchUps.contains { peer, catchUp in
                    replica.descriptor.member(peer)?.role == .learner && !catchUp.isStuck(now: shard.now)
                })
    }

    /// Whether some members lag, and none of them makes progress.
    func isStuck(_ replica: Replica) -> Bool {
        let laggingMembers = replica.followers.membership.catchUps.keys.filter { !hasCaughtUp($0, replica) }
        return !laggingMembers.isEmpty
            && laggingMembers.allSatisfy { replica.followers.membership.catchUps[$0]?.isStuck(now: shard.now) ?? true }
    }

    /// Whether some reachable member is not a voter yet, or lacks part of the log.
    func hasLaggingMember(_ replica: Replica) -> Bool {
        replica.descriptor.members.contains { member in
            member.node != shard.node && isFollowing(member.node, replica)
                && (member.role == .learner || !shard.isMember(member.node, of: replica)
                    || !hasCaughtUp(member.node, replica))
        }
    }

    func isFollowing(_ peer: NodeID, _ replica: Replica) -> Bool {
        shard.peers[peer]?.isLinked ?? false && shard.replicatesTo(peer, replica)
    }
}

extension ShardContext {
    var memberProgress: MemberProgress { MemberProgress(shard: self) }
}
