import Primitives
import Raft

/// Enforces the node's `DirectoryTrust` on a shard. Evidence is reported on the main shard; workers get a copy.
package struct TrustEnforcer {
    fileprivate let shard: Shard

    package func report(_ evidence: DirectoryTrust.Evidence) {
        let old = shard.trust
        shard.mainState.trust.apply(evidence)
        guard shard.trust != old else { return }
        trustChanged(from: old)
        if evidence == .copyVerified { shard.output.events.append(.copyVerified) }
        if evidence == .copyVerified || shard.trust.mayReplicate && old.state == .listening {
            shard.startHistories.rejoin()
        }
    }

    func trustChanged(from old: DirectoryTrust) { if old.mayVote { shard.allReplicas.forEach(restrict) } }

    /// If the data directory is not trusted to vote, bars the replica from voting until the process exits.
    func restrict(_ replica: Replica) {
        guard !shard.trust.mayVote, !replica.isVolatile else { return }
        replica.raft.forbidVoting()
        // A replica with a damaged log normally regains its vote by catching up. After a rollback it must not.
        replica.verification.stopWaiting()
        shard.readiness.voteLost(replica.group)
        if replica.isLeader { shard.step(replica) { $0.quorumLost(into: &$1) } }
    }

    func mayLead(_ replica: Replica) -> Bool {
        replica.isVolatile || shard.trust.mayLead(isSoleReplica: replica.peers.isEmpty && replica.group != .topology)
    }

    /// Whether this node may vote for a candidate with this last entry. With nil, whether the replica may campaign.
    func allowsLeader(of replica: Replica, endingAt candidate: LogEnd? = nil) -> Bool {
        shard.copyVerifier.allowsLeader(of: replica.group, endingAt: candidate ?? LogEnd(of: replica))
            && (candidate.map { shard.lossRecovery.allowsVote(replica, for: $0) }
                ?? shard.lossRecovery.allowsCampaign(replica))
    }

    /// Why the data directory keeps this node from serving; nil if it does not.
    package var blockingReason: ServiceBlockingReason? {
        guard shard.trust.mayVote else { return .olderCopy }
        guard !shard.trust.awaitsVerification else { return .unverifiedCopy(shard.copyVerifier.missing) }
        let diverged = shard.peerNodes.filter { shard.peers[$0]?.startHistoryCheck == .diverged }
        return diverged.isEmpty || shard.rollbacks.hasMetadataMajority(without: diverged[0]) ? nil : .diverged(diverged)
    }
}

extension Shard {
    package var trust: DirectoryTrust { mainState.trust }
    package var trustEnforcer: TrustEnforcer { TrustEnforcer(shard: self) }
    package internal(set) var epoch: ClusterEpoch {
        get { mainState.epoch }
        set { mainState.epoch = newValue }
    }
}
