/// Whether this node may rely on its own data directory. The rollback checks only report evidence to this state
/// machine. Every decision to vote, lead or serve is derived from its state; see <doc:NodeStates>.
package struct DirectoryTrust: Hashable, Sendable {
    package enum State: CaseIterable, Sendable {
        case trusted
        /// The node has restarted, and waits a few seconds for reachable voters to report a rollback.
        case listening
        /// The machine has no memory of the log, so a witness or all peers must confirm that it is current.
        case unwitnessed
        /// The files may be an old copy, so all peers must confirm that they are current.
        case unverified
        /// The files are known to be an old copy, so all peers must confirm that they rely on nothing that it lacks.
        case outdated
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
        case restarted, rebooted, mayBeCopy, foundOutdated, recoveryOrdered
        case voterWaitEnded, witnessed, verified, vouched, epochEntered
        case refusedByPeer, contradictedByPeer
    }

    package private(set) var state = State.trusted
    /// Whether the node supports no candidate whose log is behind one that a peer has reported. This outlasts the wait
    /// for verification, because a peer may have entries that it committed with writes which this directory has lost.
    package private(set) var comparesLogs = false

    package init() {}

    package mutating func apply(_ evidence: Evidence) {
        state =
            switch (state, evidence) {
            case (.trusted, .restarted): .listening
            case (.trusted, .rebooted): .unwitnessed
            case (.trusted, .mayBeCopy), (.listening, .mayBeCopy), (.unwitnessed, .mayBeCopy): .unverified
            case (.trusted, .foundOutdated), (.listening, .foundOutdated), (.unwitnessed, .foundOutdated),
                (.unverified, .foundOutdated):
                .outdated
            case (.trusted, .recoveryOrdered): .recovering
            case (.recovering, .mayBeCopy), (.recovering, .foundOutdated): .recoveringCopy

            case (.listening, .voterWaitEnded), (.unwitnessed, .witnessed), (.recovering, .epochEntered): .trusted
            case (.unwitnessed, .verified), (.unverified, .verified), (.outdated, .verified),
                (.unwitnessed, .vouched), (.unverified, .vouched):
                .trusted
            case (.recoveringCopy, .verified): .recovering
            case (.recoveringCopy, .epochEntered): .unverified

            // A force-recovered directory is expected to lack writes. Its peers check it again in the new epoch.
            case (.recovering, _), (.recoveringCopy, _): state
            case (.trusted, .refusedByPeer), (.listening, .refusedByPeer): .refused
            case (.unwitnessed, .refusedByPeer), (.unverified, .refusedByPeer), (.outdated, .refusedByPeer),
                (_, .contradictedByPeer):
                .rolledBack
            default: state
            }
        comparesLogs = awaitsVerification || comparesLogs && evidence != .vouched
    }

    /// Whether the node exchanges entries, votes and snapshots with its peers.
    package var mayReplicate: Bool { state == .trusted || state == .refused }
    /// False once the node may have forgotten votes. With its vote, rolled-back nodes could form a majority.
    package var mayVote: Bool { state != .refused && state != .rolledBack }
    package var awaitsEpoch: Bool { state == .recovering || state == .recoveringCopy }
    package var awaitsVerification: Bool {
        state == .unwitnessed || state == .unverified || state == .outdated || state == .recoveringCopy
    }
    /// Whether the directory may be outdated, so that peers must not use it to verify their own data.
    package var mayBeOutdated: Bool { !mayReplicate && state != .listening }
    /// Whether the directory is known to be an older copy. The next start must not forget that.
    package var isRollbackProved: Bool { !mayVote || state == .outdated }
    /// Whether nothing speaks against the directory, so that the counts which it has stored can witness a peer.
    package var mayWitness: Bool { state == .trusted || state == .listening || state == .unwitnessed }

    /// - Parameter isSoleReplica: whether the group is a queue without other replicas. The metadata never counts,
    ///   because the cluster may have grown since a copy was made.
    package func mayLead(isSoleReplica: Bool) -> Bool { mayVote && (mayReplicate || isSoleReplica && !awaitsEpoch) }
}
