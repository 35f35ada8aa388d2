import Primitives
import Raft

/// Enforces the node's `DirectoryTrust` on a shard. Evidence is reported on the main shard; workers get a copy.
package struct TrustEnforcer {
    fileprivate let shard: Shard

    package func report(_ evidence: DirectoryTrust.Evidence) {
        let old = shard.trust
        shard.recordTrust(evidence)
        guard shard.trust != old else { return }
        trustChanged(from: old)
        if shard.trust.isRollbackProved && !old.isRollbackProved { shard.output.events.append(.rollbackProved) }
        let isVerified = old.awaitsVerification && !shard.trust.awaitsVerification && shard.trust.mayVote
        if isVerified || evidence == .vouched { shard.output.events.append(.directoryVerified(by: evidence)) }
        if isVerified || shard.trust.mayReplicate && old.state == .listening { shard.startHistories.rejoin() }
    }

    func trustChanged(from old: DirectoryTrust) { if old.mayVote { shard.allReplicas.forEach(restrict) } }

    /// If the data directory is not trusted to vote, bars the replica from voting until the process exits.
    func restrict(_ replica: Replica) {
        guard !shard.trust.mayVote, !replica.isVolatile else { return }
        replica.forbidVoting()
        // A replica with a damaged log normally regains its vote by catching up. After a rollback it must not.
        replica.verification.stopWaiting()
        shard.readiness.voteLost(replica.group)
        if replica.isLeader { shard.stepDown(replica) }
    }

    func mayLead(_ replica: Replica) -> Bool {
        replica.isVolatile || shard.trust.mayLead(isSoleReplica: replica.peers.isEmpty && replica.group != .topology)
    }

    /// Whether this node may vote for a candidate with this last entry. With nil, whether the replica may campaign.
    func allowsLeader(of replica: Replica, endingAt candidate: LogEnd? = nil) -> Bool {
        shard.verifier.allowsLeader(of: replica.group, endingAt: candidate ?? LogEnd(of: replica))
            && (candidate.map { shard.lossRecovery.allowsVote(replica, for: $0) }
                ?? shard.lossRecovery.allowsCampaign(replica))
    }

    /// Why the data directory keeps this node from serving; nil if it does not.
    package var blockingReason: ServiceBlockingReason? {
        guard shard.trust.mayVote else { return .olderCopy }
        if let wait = shard.verifier.wait { return .unverified(wait) }
        let diverged = shard.peerNodes.filter { shard.peers[$0]?.startHistoryCheck == .diverged }
        return diverged.isEmpty || shard.rollbacks.hasMetadataMajority(without: diverged[0]) ? nil : .diverged(diverged)
    }
}

extension Shard {
    package var trustEnforcer: TrustEnforcer { TrustEnforcer(shard: self) }
}
