package import Primitives
import Raft
import Topology

protocol CopyVerifierHost: ShardContext {
    var lossRecovery: LossRecovery { get }

    func registeredDirectory(of node: NodeID) -> StoreID?
}

/// Keeps a node whose data directory may be an old backup out of replication, until all peers have confirmed that the
/// data is current. All peers are needed: the copy lacks the groups that the node joined later, so any peer may be the
/// only one that saw later writes.
///
/// A restored volume snapshot cannot be recognized as a copy. After an ordinary restart, the node therefore waits a few
/// seconds for *silent* voters, which accept connections but do not answer. It stops waiting once any peer is already
/// replicating. With `cluster.verify_every_start`, every start is treated as a copy.
package final class CopyVerifier {
    /// Long enough for every member to connect, because members redial at least every half second.
    private static let connectWait = Interval.milliseconds(700)
    private static let silentVoterDelay = Interval.seconds(5)

    private unowned let shard: any CopyVerifierHost
    private var isCopy = false
    private var silentVoterDeadline = Instant.zero
    private var confirmingNodes: Set<NodeID> = []
    /// The members according to the latest metadata log that a peer has reported, if that is ahead of the copy's.
    private var memberList: StartHistoryMessage.MemberList?
    /// The nodes that run on a copied or new data directory, and so may not know that a later node was admitted.
    private var copiedOrNewNodes: Set<NodeID> = []
    /// The end of each peer's logs, as first reported to this process. The start histories alone are not enough: a peer
    /// may have committed entries with this node's lost writes before it recorded this node's log position.
    private var reports: [NodeID: (directoryID: StoreID?, epoch: EpochRange, ends: [GroupID: LogEnd])] = [:]
    /// The peers that have confirmed the directory but have not reported the ends of their logs yet.
    private var awaitedReporters: Set<NodeID> = []
    /// The number of timer runs. Members that no configuration lists have until the second run to connect.
    private var timerRuns = 0
    private(set) var nextDeadline = Instant.distantFuture

    init(_ shard: any CopyVerifierHost) { self.shard = shard }

    private var isPending: Bool { shard.trust.awaitsVerification }

    /// Decides which peers this node must hear from before it replicates.
    ///
    /// - Parameters:
    ///   - isCopy: whether the files were copied; see `CopyDetectionStamp`.
    ///   - isTrusted: whether an operator has just run `warren recover` on them.
    package func start(isCopy: Bool, isTrusted: Bool) {
        self.isCopy = isCopy
        guard !isCopy else { return begin() }
        guard !isTrusted, let metadata = shard.replicas[.topology], metadata.raft.lastIndex > .zero else { return }
        guard !shard.configuration.verifiesEveryStart else { return begin() }
        silentVoterDeadline = shard.now + Self.silentVoterDelay
        if !metadata.peers.isEmpty { shard.trustEnforcer.report(.restarted) }
    }

    /// Ends the wait for silent voters, unless an unconfirmed voter accepts connections and the wait has not expired.
    package func endVoterWaitIfDue(isListening: (NodeID) -> Bool, now: Instant) {
        guard shard.trust.state == .listening, let metadata = shard.replicas[.topology] else { return }
        shard.now = now
        let voters = metadata.raft.configuration.voters
        let isAwaited = voters.contains { $0 != shard.node && !confirmingNodes.contains($0) && isListening($0) }
        if !isAwaited || now >= silentVoterDeadline { shard.trustEnforcer.report(.voterWaitEnded) }
    }

    /// Isolates the node. It rejoins, and emits `ShardEvent.copyVerified`, once no peer is `missing`.
    package func begin() {
        shard.trustEnforcer.report(.mayBeCopy)
        (confirmingNodes, copiedOrNewNodes) = ([], [shard.node])
        nextDeadline = shard.now
        confirm(by: shard.node)
    }

    /// The peers that have yet to confirm that the data directory is current.
    package var missing: [NodeID] {
        guard isPending, let metadata = shard.replicas[.topology] else { return [] }
        // A configured or connected node that the copy has never heard of may have been admitted since.
        let unknownNodes = shard.peerNodes.filter {
            shard.registeredDirectory(of: $0) == nil && !shard.topology.isForgotten($0)
        }
        let lost = metadata.descriptor.members.filter { shard.lossRecovery.isLost($0.directoryID) }.map(\.node)
        let requiredNodes = (memberList?.nodes ?? metadata.peers) + (hasIntactVoters ? [] : unknownNodes)
        return Set(requiredNodes).subtracting(confirmingNodes.subtracting(awaitedReporters)).subtracting(lost).sorted()
    }

    /// Whether every majority of the voters includes a node with its original data, which knows all admitted nodes.
    private var hasIntactVoters: Bool {
        let voters = shard.replicas[.topology]?.descriptor.members.filter { $0.role == .voter } ?? []
        return voters.count(where: { copiedOrNewNodes.contains($0.node) }) <= voters.count / 2
    }

    /// Records that a peer has found no sign of a rollback in this node's data directory.
    /// - Parameter isReplicating: whether entries were appended with the peer since its start.
    func confirm(
        by peer: NodeID, naming reportedRoster: StartHistoryMessage.MemberList? = nil, mayLackWrites: Bool = false,
        isReplicating: Bool = true
    ) {
        confirmingNodes.insert(peer)
        endVoterWaitIfDue(isListening: { _ in !isReplicating }, now: shard.now)
        guard isPending else { return }
        if mayLackWrites { copiedOrNewNodes.insert(peer) }
        let canReport = shard.peers.hasAdmitted(peer) && shard.isLinked(peer)
        if shard.configuration.verifiesEveryStart, canReport, reports[peer] == nil {
            awaitedReporters.insert(peer)
            shard.lossRecovery.askForLogEnds()
        } else {
            awaitedReporters.remove(peer)
        }
        if let reportedRoster, let metadataReplica = shard.replicas[.topology],
            memberList?.end ?? LogEnd(of: metadataReplica) < reportedRoster.end
        {
            memberList = reportedRoster
        }
        finishIfVerified()
    }

    /// Accepts the confirmation of a peer that is itself rolled back, because replacing that peer needs this node's
    /// vote. If this directory is a file-level copy, an operator must decide instead.
    func confirm(byRolledBack peer: NodeID) {
        if !isCopy { confirm(by: peer, mayLackWrites: true, isReplicating: false) }
    }

    package func note(_ ends: [GroupID: LogEnd], from peer: NodeID) {
        guard shard.configuration.verifiesEveryStart, reports[peer] == nil else { return }
        reports[peer] = (shard.peers[peer]?.directoryID, shard.epoch.range, ends.filter(\.value.mayLead))
        if awaitedReporters.remove(peer) != nil { finishIfVerified() }
    }

    /// Whether no peer has reported a log that is ahead of `end`. A report no longer counts after a forced recovery, or
    /// once its directory has been replaced, because no candidate could catch up with it then.
    package func allowsLeader(of group: GroupID, endingAt end: LogEnd) -> Bool {
        reports.allSatisfy { peer, report in
            guard let reported = report.ends[group], reported > end, report.epoch == shard.epoch.range,
                let directoryID = report.directoryID
            else { return true }
            // The metadata group needs a leader to record a replacement, so use the peer's connection instead.
            return group == .topology
                ? directoryID != shard.peers[peer]?.directoryID : shard.topology.isReplaced(directoryID, of: peer)
        }
    }

    func runTimers() {
        guard nextDeadline <= shard.now else { return }
        timerRuns += 1
        nextDeadline = isPending ? shard.now + Self.connectWait : .distantFuture
        if isPending && !awaitedReporters.isEmpty { shard.lossRecovery.askForLogEnds() }
        finishIfVerified()
    }

    private func finishIfVerified() {
        if missing.isEmpty, hasIntactVoters || timerRuns > 1 { shard.trustEnforcer.report(.copyVerified) }
    }
}
