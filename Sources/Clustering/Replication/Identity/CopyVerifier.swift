package import Primitives
import Raft
import Topology

protocol CopyVerifierHost: ShardContext {
    var histories: StartHistoryExchange { get }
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
    package private(set) var isPending = false
    private var isCopy = false
    /// The end of the wait for silent voters; nil if the node does not wait for any.
    private var silenceLimit: Instant?
    private var confirmed: Set<NodeID> = []
    /// The members according to the latest metadata log that a peer has reported, if that is ahead of the copy's.
    private var roster: StartHistoryMessage.Roster?
    /// The nodes that run on a copy or on a new directory, and so may have forgotten an admission.
    private var forgetful: Set<NodeID> = []
    /// The peers that have reported where their logs end, and the confirmed ones that have yet to.
    private var reporters: Set<NodeID> = []
    private var owingReports: Set<NodeID> = []
    /// The best log of each group at this start. A peer may have confirmed entries with this node's forgotten writes
    /// before it had recorded them, so the start histories alone prove nothing.
    private var bestLogs: [GroupID: LogEnd] = [:]
    /// The second review ends the time in which members that no configuration names can connect.
    private var reviews = 0
    private(set) var nextDeadline = Instant.distantFuture

    init(_ shard: any CopyVerifierHost) { self.shard = shard }

    package var isIsolating: Bool { isPending || silenceLimit != nil }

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
        if !metadata.peers.isEmpty {
            silenceLimit = shard.now + Self.silentVoterDelay
            shard.report(.restarted)
        }
    }

    /// Ends the wait for silent voters, unless one that has not confirmed yet accepts connections.
    package func review(isListening: (NodeID) -> Bool, now: Instant) {
        guard let limit = silenceLimit, let voters = shard.replicas[.topology]?.raft.configuration.voters else {
            return
        }
        shard.now = now
        let isAwaited = voters.contains { $0 != shard.node && !confirmed.contains($0) && isListening($0) }
        if !isAwaited || now >= limit { endSilence() }
    }

    private func endSilence() {
        silenceLimit = nil
        shard.report(.votersHeard)
        shard.histories.rejoin()
    }

    /// Isolates the node. It rejoins, and emits `ShardEvent.copyVerified`, once no peer is `missing`.
    package func begin() {
        isPending = true
        shard.report(.mayBeCopy)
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
        if silenceLimit != nil { return review(isListening: { _ in !isAtWork }, now: shard.now) }
        guard isPending else { return }
        if isForgetful { forgetful.insert(peer) }
        let canReport = shard.histories.hasAdmitted(peer) && shard.linkedPeer(peer, knows: .returningStores)
        if shard.configuration.verifiesEveryStart, canReport, !reporters.contains(peer) {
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

    func note(_ ends: [GroupID: LogEnd], from peer: NodeID) {
        guard shard.configuration.verifiesEveryStart, reporters.insert(peer).inserted else { return }
        bestLogs.merge(ends.filter(\.value.mayLead), uniquingKeysWith: max)
        if owingReports.remove(peer) != nil && isPending { finish() }
    }

    /// Whether this node may help a log that ends like this to lead its group.
    func allowsLeader(of group: GroupID, endingAt end: LogEnd) -> Bool { bestLogs[group].map { $0 <= end } ?? true }

    /// A forced recovery may have discarded the best logs.
    func forgetLogs() { bestLogs = [:] }

    func runTimers() {
        guard nextDeadline <= shard.now else { return }
        reviews += 1
        nextDeadline = shard.now + Self.listeningTime
        if !owingReports.isEmpty { shard.lossRecovery.askForLogEnds() }
        finish()
    }

    private func finish() {
        guard missing.isEmpty, !shard.histories.isContradicted, hasWitnesses || reviews > 1 else { return }
        isPending = false
        shard.report(.copyVerified)
        nextDeadline = .distantFuture
        shard.output.events.append(.copyVerified)
        shard.histories.rejoin()
    }
}
