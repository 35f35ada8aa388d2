package import Primitives
import Raft
import Topology

protocol CopyVerifierHost: ShardContext {
    var lossRecovery: LossRecovery { get }

    func linkedPeer(_ peer: NodeID, knows feature: ClusterFeature) -> Bool
    func clusterStore(of node: NodeID) -> StoreID?
}

/// Keeps a node whose data directory may be an old backup out of replication, until all peers have confirmed that the
/// data is current. Any peer may be the only witness of later writes, because a copy lacks the groups joined since.
///
/// A restored volume snapshot leaves no trace. Unless every start is verified, the node only gives voters some seconds
/// that accept connections without answering, and only while no peer is at work.
package final class CopyVerifier {
    /// Members dial at least every half second.
    private static let listeningTime = Interval.milliseconds(700)
    private static let silentVoterDelay = Interval.seconds(5)

    private unowned let shard: any CopyVerifierHost
    private var isCopy = false
    /// The end of the wait for silent voters.
    private var silenceLimit = Instant.zero
    private var confirmed: Set<NodeID> = []
    /// The members according to the latest metadata log that a peer has reported, if that is ahead of the copy's.
    private var roster: StartHistoryMessage.Roster?
    /// The nodes that run on a copy or on a new directory, and so may have forgotten an admission.
    private var forgetful: Set<NodeID> = []
    /// Where the peers' logs ended at this start. A peer may have confirmed entries with this node's forgotten writes
    /// before it had recorded them, so the start histories alone prove nothing.
    private var reports: [NodeID: (store: StoreID?, epoch: EpochRange, ends: [GroupID: LogEnd])] = [:]
    /// The confirmed peers that have yet to report.
    private var owingReports: Set<NodeID> = []
    /// The second review ends the time in which members that no configuration names can connect.
    private var reviews = 0
    private(set) var nextDeadline = Instant.distantFuture

    init(_ shard: any CopyVerifierHost) { self.shard = shard }

    private var isPending: Bool { shard.trust.awaitsVerification }

    /// Decides whom this start waits for.
    ///
    /// - Parameters:
    ///   - isCopy: whether the files were copied; see `DirectoryStamp`.
    ///   - isTrusted: whether an operator has just run `warren recover` on them.
    package func start(isCopy: Bool, isTrusted: Bool) {
        self.isCopy = isCopy
        guard !isCopy else { return begin() }
        guard !isTrusted, let metadata = shard.replicas[.topology], metadata.raft.lastIndex > .zero else { return }
        guard !shard.configuration.verifiesEveryStart else { return begin() }
        silenceLimit = shard.now + Self.silentVoterDelay
        if !metadata.peers.isEmpty { shard.trustKeeper.report(.restarted) }
    }

    /// Ends the wait for silent voters, unless one that has not confirmed yet accepts connections.
    package func review(isListening: (NodeID) -> Bool, now: Instant) {
        guard shard.trust.state == .listening, let metadata = shard.replicas[.topology] else { return }
        shard.now = now
        let voters = metadata.raft.configuration.voters
        let isAwaited = voters.contains { $0 != shard.node && !confirmed.contains($0) && isListening($0) }
        if !isAwaited || now >= silenceLimit { shard.trustKeeper.report(.votersHeard) }
    }

    /// Isolates the node. It rejoins, and emits `ShardEvent.copyVerified`, once no peer is `missing`.
    package func begin() {
        shard.trustKeeper.report(.mayBeCopy)
        (confirmed, forgetful) = ([], [shard.node])
        nextDeadline = shard.now
        confirm(by: shard.node)
    }

    /// The peers that have yet to confirm that the data directory is current.
    package var missing: [NodeID] {
        guard isPending, let metadata = shard.replicas[.topology] else { return [] }
        // A configured or connected node that the copy has never heard of may have been admitted since.
        let unknown = shard.peerNodes.filter { shard.clusterStore(of: $0) == nil && !shard.topology.isForgotten($0) }
        let lost = metadata.descriptor.members.filter { shard.lossRecovery.isLost($0.store) }.map(\.node)
        let needed = (roster?.nodes ?? metadata.peers) + (hasWitnesses ? [] : unknown)
        return Set(needed).subtracting(confirmed.subtracting(owingReports)).subtracting(lost).sorted()
    }

    /// Whether every majority of the voters has a node that would remember an admission.
    private var hasWitnesses: Bool {
        let voters = shard.replicas[.topology]?.descriptor.members.filter { $0.role == .voter } ?? []
        return voters.count(where: { forgetful.contains($0.node) }) <= voters.count / 2
    }

    /// - Parameter isAtWork: whether entries were appended with the peer since its start.
    func confirm(
        by peer: NodeID, naming named: StartHistoryMessage.Roster? = nil, isForgetful: Bool = false,
        isAtWork: Bool = true
    ) {
        confirmed.insert(peer)
        review(isListening: { _ in !isAtWork }, now: shard.now)
        guard isPending else { return }
        if isForgetful { forgetful.insert(peer) }
        let canReport = shard.peers.hasAdmitted(peer) && shard.linkedPeer(peer, knows: .returningStores)
        if shard.configuration.verifiesEveryStart, canReport, reports[peer] == nil {
            owingReports.insert(peer)
            shard.lossRecovery.askForLogEnds()
        } else {
            owingReports.remove(peer)
        }
        if let named, let own = shard.replicas[.topology], roster?.end ?? LogEnd(of: own) < named.end { roster = named }
        finish()
    }

    /// Counts a peer that was rolled back itself, and can be replaced only with this node's vote. Two copies of files
    /// are left to an operator.
    func confirm(byRolledBack peer: NodeID) {
        if !isCopy { confirm(by: peer, isForgetful: true, isAtWork: false) }
    }

    package func note(_ ends: [GroupID: LogEnd], from peer: NodeID) {
        guard shard.configuration.verifiesEveryStart, reports[peer] == nil else { return }
        reports[peer] = (shard.peers[peer]?.store, shard.epoch.range, ends.filter(\.value.mayLead))
        if owingReports.remove(peer) != nil { finish() }
    }

    /// Whether no reported log is ahead of this one. A report no longer counts after a forced recovery, or once its
    /// directory has been replaced, because no candidate could match it then.
    package func allowsLeader(of group: GroupID, endingAt end: LogEnd) -> Bool {
        reports.allSatisfy { peer, report in
            guard let reported = report.ends[group], reported > end, report.epoch == shard.epoch.range,
                let store = report.store
            else { return true }
            // The metadata cannot record the replacement without a leader.
            return group == .topology ? store != shard.peers[peer]?.store : shard.topology.isReplaced(store, of: peer)
        }
    }

    func runTimers() {
        guard nextDeadline <= shard.now else { return }
        reviews += 1
        nextDeadline = isPending ? shard.now + Self.listeningTime : .distantFuture
        if isPending && !owingReports.isEmpty { shard.lossRecovery.askForLogEnds() }
        finish()
    }

    private func finish() {
        if missing.isEmpty, hasWitnesses || reviews > 1 { shard.trustKeeper.report(.copyVerified) }
    }
}
