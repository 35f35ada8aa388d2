import Replication
import Testing

@Suite struct DirectoryTrustTests {
    private func trust(after evidence: [DirectoryTrust.Evidence]) -> DirectoryTrust {
        evidence.reduce(into: DirectoryTrust()) { $0.apply($1) }
    }

    /// All values that are reachable by some sequence of evidence.
    private var reachable: Set<DirectoryTrust> {
        var reachableStates: Set = [DirectoryTrust()]
        for _ in DirectoryTrust.State.allCases {
            for trust in reachableStates { reachableStates.formUnion(successors(of: trust).map(\.next)) }
        }
        return reachableStates
    }

    private func successors(of trust: DirectoryTrust) -> [(evidence: DirectoryTrust.Evidence, next: DirectoryTrust)] {
        DirectoryTrust.Evidence.allCases.map { evidence in
            var next = trust
            next.apply(evidence)
            return (evidence, next)
        }
    }

    @Test func everyStateIsReachable() { #expect(Set(reachable.map(\.state)) == Set(DirectoryTrust.State.allCases)) }

    @Test func lostVotingRightIsNeverRegained() {
        for trust in reachable where !trust.mayVote {
            #expect(successors(of: trust).allSatisfy { !$0.next.mayVote && !$0.next.mayLead(isSoleReplica: true) })
        }
    }

    @Test func copiedDirectoryReplicatesOnlyAfterVerification() {
        for trust in reachable where trust.awaitsVerification {
            #expect(!trust.mayReplicate)
            for (evidence, next) in successors(of: trust) where evidence != .verified {
                let isExcused =
                    evidence == .witnessed && trust.state == .unwitnessed
                    || evidence == .vouched && !trust.isRollbackProved
                #expect(next.awaitsVerification || next.state == .rolledBack || isExcused)
            }
        }
    }

    @Test func logsAreComparedFromAWaitUntilTheOperatorVouches() {
        #expect(!trust(after: [.restarted, .voterWaitEnded]).comparesLogs)
        #expect(
            trust(after: [.rebooted, .witnessed]).comparesLogs && trust(after: [.mayBeCopy, .verified]).comparesLogs)
        #expect(!trust(after: [.rebooted, .witnessed, .vouched]).comparesLogs)
        #expect(trust(after: [.rebooted, .foundOutdated, .vouched, .witnessed]).state == .outdated)
    }

    @Test func forcedRecoveryCannotLeadBeforeNewEpoch() {
        for trust in reachable where trust.awaitsEpoch {
            #expect(!trust.mayLead(isSoleReplica: true))
            #expect(successors(of: trust).allSatisfy { $0.next.awaitsEpoch || $0.evidence == .epochEntered })
        }
    }

    @Test func aRecoveredCopyNeedsItsEpochAndItsVerificationInAnyOrder() {
        #expect(trust(after: [.recoveryOrdered, .mayBeCopy, .epochEntered, .verified]).state == .trusted)
        #expect(trust(after: [.recoveryOrdered, .mayBeCopy, .verified, .epochEntered]).state == .trusted)
    }

    @Test func unverifiedNodeLeadsOnlySingleReplicaQueues() {
        for waiting in [trust(after: [.restarted]), trust(after: [.rebooted]), trust(after: [.mayBeCopy])] {
            #expect(waiting.mayLead(isSoleReplica: true) && !waiting.mayLead(isSoleReplica: false))
        }
    }
}
