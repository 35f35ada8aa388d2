import LogStore
package import Primitives
import Raft
import Topology

/// Collects the evidence that a restarted node needs before it replicates, and reports it to ``DirectoryTrust``; see
/// <doc:Witnesses>.
///
/// A node without a witness needs all peers: an old copy lacks the groups that the node joined later, so any peer may
/// be the only one that saw later writes. Every node also waits a few seconds for *silent* voters, which accept
/// connections but do not answer.
package final class DirectoryVerifier {
    /// Long enough for every member to connect, because members redial at least every half second.
    private static let connectWait = Interval.milliseconds(700)
    private static let silentVoterDelay = Interval.seconds(5)

    private unowned let shard: Shard
    /// Whether the start found the files to be a copy.
    private var isCopy = false
    /// Whether the directory was ever `outdated` in this process.
    private var wasOutdated = false
    private var startedAt = Instant.zero
    /// The voters that accept connections; nil until that is known.
    private var listeningVoters: [NodeID]?
    /// Whether entries were appended with some peer since its start.
    private var hasReplicatingPeer = false
    private var confirmingNodes: Set<NodeID> = []
    /// The members according to the latest metadata log that a peer has reported, if that is ahead of the copy's.
    private var memberList: StartHistoryMessage.MemberList?
    /// The nodes that run on a copied or new data directory, and so may not know that a later node was admitted.
    private var copiedOrNewNodes: Set<NodeID> = []
    private var logEnds = ReportedLogEnds()
    /// The peers that have confirmed the directory but have not reported the ends of their logs yet.
    private var awaitedReporters: Set<NodeID> = []
    /// The number of timer runs. Members that no configuration lists have until the second run to connect.
    private var timerRuns = 0
    private(set) var nextDeadline = Instant.distantFuture

    init(_ shard: Shard) { self.shard = shard }

    private var isPending: Bool { shard.trust.awaitsVerification }

    /// Decides which peers this node must hear from before it replicates.
    func start(_ directory: DirectoryInfo) {
        let isUnchecked = shard.planted(.staleMemoryTrusted) && directory.memory == .rolledBack
        let memory = isUnchecked || shard.trustsRollbacks ? .current : directory.memory
        let isOutdated = memory == .rolledBack || directory.origin == .rolledBack
        (isCopy, startedAt) = (isOutdated || directory.origin == .copy, shard.now)
        guard !isCopy else { return begin(isOutdated ? .foundOutdated : .mayBeCopy) }
        guard !directory.isTrusted, let metadata = shard.replicas[.topology], metadata.raft.lastIndex > .zero else {
            return
        }
        guard !shard.configuration.verifiesEveryStart else { return begin() }
        // A directory has no counts until its cluster has the feature level for them.
        let isCounting = directory.counts != nil || shard.startHistories.hasStaleCount
        // The configured peers matter too, because a snapshot may be from before they joined.
        if memory != .current && isCounting && !(metadata.peers.isEmpty && shard.peerNodes.isEmpty) {
            begin(.rebooted)
        } else if !metadata.peers.isEmpty {
            shard.trustEnforcer.report(.restarted)
        }
    }

    /// Isolates the node, until it has a witness or no peer is `missing`.
    package func begin(_ evidence: DirectoryTrust.Evidence = .mayBeCopy) {
        shard.trustEnforcer.report(evidence)
        (confirmingNodes, copiedOrNewNodes) = ([], [shard.node])
        nextDeadline = shard.now
        confirm(by: shard.node, isReplicating: false)
    }

    // MARK: Evidence

    /// Records that a peer has found no sign of a rollback in this node's data directory.
    /// - Parameter isReplicating: whether entries were appended with the peer since its start.
    func confirm(
        by peer: NodeID, naming reportedRoster: StartHistoryMessage.MemberList? = nil, mayLackWrites: Bool = false,
        isReplicating: Bool = true
    ) {
        confirmingNodes.insert(peer)
        hasReplicatingPeer = hasReplicatingPeer || isReplicating
        defer { review() }
        guard isPending else { return }
        if mayLackWrites { copiedOrNewNodes.insert(peer) }
        if shard.peers.hasAdmitted(peer), !logEnds.contains(peer), !shard.trustsRollbacks {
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
    }

    /// Accepts the confirmation of a peer that is itself rolled back, because replacing that peer needs this node's
    /// vote. If this directory is a copy too, an operator must decide instead.
    func confirm(byRolledBack peer: NodeID) {
        if !isCopy { confirm(by: peer, mayLackWrites: true, isReplicating: false) }
    }

    package func note(_ ends: [GroupID: LogEnd], from peer: NodeID) {
        guard shard.trust.comparesLogs else { return }
        logEnds.add(ends, from: peer, in: shard)
        if awaitedReporters.remove(peer) != nil { review() }
    }

    /// Records that a peer cannot read an entry that this node does not have.
    func noteRepairRequest(for index: LogIndex, of group: GroupID, from peer: NodeID) {
        logEnds.noteRepairRequest(for: index, of: group, from: peer, now: shard.now)
    }

    var awaitsVoters: Bool { shard.trust.state == .listening || shard.trust.state == .unwitnessed }

    func noteVoters(isListening: (NodeID) -> Bool) {
        listeningVoters = voters.filter(isListening)
        review()
    }

    func runTimers() {
        guard nextDeadline <= shard.now else { return }
        timerRuns += 1
        nextDeadline = isPending ? shard.now + Self.connectWait : .distantFuture
        if isPending && !awaitedReporters.isEmpty { shard.lossRecovery.askForLogEnds() }
        review()
    }

    // MARK: Verdicts

    /// Reports what the evidence so far shows.
    func review() {
        if shard.trust.state == .listening && !awaitsSilentVoter { shard.trustEnforcer.report(.voterWaitEnded) }
        guard isPending else { return }
        if shard.counts.isBehindPeer { shard.trustEnforcer.report(.foundOutdated) }
        if shard.trust.state == .outdated { wasOutdated = true }
        if missing.isEmpty && (hasIntactVoters || timerRuns > 1) || isSpared {
            shard.trustEnforcer.report(.verified)
        } else if hasWitness && !awaitedReporters.contains(where: shard.isLinked) && !awaitsSilentVoter {
            shard.trustEnforcer.report(.witnessed)
        }
    }

    private var voters: [NodeID] { shard.replicas[.topology]?.raft.configuration.voters ?? [] }

    private func hasHeard(_ peer: NodeID) -> Bool { confirmingNodes.contains(peer) && !awaitedReporters.contains(peer) }

    /// Whether a voter that may know of a rollback accepts connections, but has not answered yet.
    private var awaitsSilentVoter: Bool {
        // Once a peer replicates, the cluster has probably continued without the silent voter.
        let limit = !hasReplicatingPeer ? Self.silentVoterDelay : isPending ? Self.connectWait : .zero
        return shard.now < startedAt + limit
            && (listeningVoters ?? voters).contains { $0 != shard.node && !confirmingNodes.contains($0) }
    }

    /// Whether this node and its witnesses are a majority. A minority may have been restored together.
    private var hasWitness: Bool {
        let witnesses = shard.counts.witnesses.filter(hasHeard)
        let agreeing = voters.count { $0 == shard.node || witnesses.contains($0) }
        return !witnesses.isEmpty && (agreeing >= majority(of: voters.count) || shard.planted(.minorityWitnesses))
    }

    /// Whether this node has heard a set of peers in which each of its groups has a working majority without it. They
    /// have every committed entry, so a dead member need not be awaited.
    private var isSpared: Bool {
        !isCopy && !shard.configuration.verifiesEveryStart
            && shard.counts.majoritiesWithoutThisNode.contains { $0.allSatisfy(hasHeard) }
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
        return Set(requiredNodes).subtracting(lost).filter { !hasHeard($0) }.sorted()
    }

    /// Whether every majority of the voters includes a node with its original data, which knows all admitted nodes.
    private var hasIntactVoters: Bool {
        let voters = shard.replicas[.topology]?.descriptor.members.filter { $0.role == .voter } ?? []
        return voters.count(where: { copiedOrNewNodes.contains($0.node) }) < majority(of: voters.count)
    }

    /// Whether no peer has reported a log that is ahead of `end`.
    package func allowsLeader(of group: GroupID, endingAt end: LogEnd) -> Bool {
        !shard.trust.comparesLogs || !logEnds.peers.contains { logEnds.isAhead($0, of: end, group, in: shard) }
    }

    // MARK: The operator

    /// What keeps this node from voting, if it is a wait for other nodes.
    package var wait: DirectoryWait? {
        switch shard.trust.state {
        case .unwitnessed: return DirectoryWait(.noWitness, for: hasWitness ? [] : missing)
        case .outdated: return DirectoryWait(.outdated, for: missing)
        case .unverified, .recoveringCopy:
            return DirectoryWait(shard.configuration.verifiesEveryStart && !isCopy ? .everyStart : .copy, for: missing)
        // Asking the workers pauses them. A damaged peer leads for a second at a time.
        case .trusted where shard.trust.comparesLogs && shard.campaigns.lackedLeader(within: .seconds(2)):
            let hasLeaders = shard.campaigns.leaderlessGroups == 0
            let absent = hasLeaders ? [] : logEnds.peers.filter { !shard.reaches($0) && isAhead($0) }
            guard absent.isEmpty else { return DirectoryWait(.longerLog, for: absent.sorted()) }
            let damaged = Set(shard.workers.fromAll(\.verifier.damagedPeersAhead).joined())
            return damaged.isEmpty ? nil : DirectoryWait(.damagedLog, for: damaged.sorted())
        case .trusted, .listening, .recovering, .refused, .rolledBack: return nil
        }
    }

    /// Whether a group without a leader still depends on a peer's report, which a restart would forget.
    var reliesOnReports: Bool { shard.trust.comparesLogs && logEnds.peers.contains(where: isAhead) }

    private func isAhead(_ peer: NodeID) -> Bool { shard.workers.fromAll { $0.verifier.lags(peer) }.contains(true) }

    /// Whether a replica without a leader is behind the log that a peer has reported.
    private func lags(_ peer: NodeID) -> Bool {
        shard.allReplicas.contains {
            $0.knownLeader == nil && logEnds.isAhead(peer, of: LogEnd(of: $0), $0.group, in: shard)
        }
    }

    /// The peers with a longer log that no replica can catch up with.
    private var damagedPeersAhead: [NodeID] {
        logEnds.peers.filter { peer in
            logEnds.damagedGroups(of: peer, now: shard.now).contains { group in
                guard let replica = shard.replicas[group], replica.knownLeader ?? peer == peer else { return false }
                return logEnds.isAhead(peer, of: LogEnd(of: replica), group, in: shard)
            }
        }
    }

    /// Ends the wait on an operator's word that the disk was not restored. The shard has to be flushed afterwards.
    package func vouch() -> VouchRequest.Answer {
        guard !shard.trust.isRollbackProved, !wasOutdated || wait == nil else { return .rollbackProved }
        guard !shard.trust.awaitsEpoch else { return .recovering }
        guard wait != nil else { return .notWaiting }
        shard.trustEnforcer.report(.vouched)
        return .accepted
    }
}
