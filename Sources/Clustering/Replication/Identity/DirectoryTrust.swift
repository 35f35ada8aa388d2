/// Whether this node may rely on its own data directory. The rollback checks only report evidence to this state
/// machine. Every decision to vote, lead or serve is derived from its state; see <doc:NodeStates>.
package struct DirectoryTrust: Hashable, Sendable {
    package enum State: CaseIterable, Sendable {
        case trusted
        /// The node has restarted, and waits a few seconds for reachable voters to report a rollback.
        case listening
        /// The files may be an old copy, so all peers must confirm that they are current.
        case unverified
        /// An operator has ordered a forced recovery, and the new epoch has not started yet.
        case recovering
        /// Both `unverified` and `recovering`.
        case recoveringCopy
        /// A peer has refused the directory as rolled back. The node still follows the leaders that accept it.
        case refused
        /// A peer has proved the rollback. Only a restart on an empty directory, or an operator, ends this.
        case rolledBack
    }

    package enum Evidence: CaseIterable, Sendable {
        case restarted, mayBeCopy, recoveryOrdered
        case voterWaitEnded, copyVerified, epochEntered
        case refusedByPeer, contradictedByPeer
    }

    package private(set) var state = State.trusted

    package init() {}

    package mutating func apply(_ evidence: Evidence) {
        state =
            switch (state, evidence) {
            case (.trusted, .restarted): .listening
            case (.trusted, .mayBeCopy), (.listening, .mayBeCopy): .unverified
            case (.trusted, .recoveryOrdered): .recovering
            case (.recovering, .mayBeCopy): .recoveringCopy

            case (.listening, .voterWaitEnded), (.unverified, .copyVerified), (.recovering, .epochEntered): .trusted
            case (.recoveringCopy, .copyVerified): .recovering
            case (.recoveringCopy, .epochEntered): .unverified

            // A force-recovered directory is expected to lack writes. Its peers check it again in the new epoch.
            case (.recovering, _), (.recoveringCopy, _): state
            case (.trusted, .refusedByPeer), (.listening, .refusedByPeer): .refused
            case (.unverified, .refusedByPeer), (_, .contradictedByPeer): .rolledBack
            default: state
            }
    }

    /// Whether the node exchanges entries, votes and snapshots with its peers.
    package var mayReplicate: Bool { state == .trusted || state == .refused }
    /// False once the node may have forgotten votes. With its vote, rolled-back nodes could form a majority.
    package var mayVote: Bool { state != .refused && state != .rolledBack }
    package var awaitsEpoch: Bool { state == .recovering || state == .recoveringCopy }
    package var awaitsVerification: Bool { state == .unverified || state == .recoveringCopy }
    /// Whether the directory may be outdated, so that peers must not use it to verify their own data.
    package var mayBeOutdated: Bool { !mayReplicate && state != .listening }

    /// - Parameter isSoleReplica: whether the group is a queue without other replicas. The metadata never counts,
    ///   because the cluster may have grown since a copy was made.
    package func mayLead(isSoleReplica: Bool) -> Bool { mayVote && (mayReplicate || isSoleReplica && !awaitsEpoch) }
}
