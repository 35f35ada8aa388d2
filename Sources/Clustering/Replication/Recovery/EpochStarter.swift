import NodeTypes
import PeerLink
import Primitives
import Raft
import Topology

/// Starts the next epoch after `warren recover`; see the page "Lost disks". It runs on the main shard.
///
/// A recovered node replicates nothing until it is in a new epoch. The recovered node with the lowest ID starts the
/// epoch, once all nodes that are not lost have sent their start histories.
package final class EpochStarter {
    private static let reviewInterval = Interval.milliseconds(20)
    /// How long to wait for absent nodes before a majority that includes an intact voter continues without them.
    private static let absenceDelay = Interval.seconds(3)

    private unowned let shard: Shard
    private var reports: [NodeID: StartHistoryMessage] = [:]
    /// The nodes that were seen running during this wait. They are awaited even if down, as they may be restarting.
    private var seenNodes: Set<NodeID> = []
    private var lastReportAt = Instant.zero
    private(set) var nextDeadline = Instant.distantFuture

    init(_ shard: Shard) { self.shard = shard }

    func enter(_ epoch: ClusterEpoch, awaitingNext: Bool = false) {
        shard.enterEpoch(epoch)
        (reports, seenNodes) = ([:], [])
        shard.trustEnforcer.report(awaitingNext ? .recoveryOrdered : .epochEntered)
        nextDeadline = awaitingNext ? shard.now : .distantFuture
        shard.lossRecovery.enter(epoch)
    }

    func recordReport(_ report: StartHistoryMessage, from peer: NodeID) {
        guard shard.trust.awaitsEpoch, shard.isLinked(peer) else { return }
        seenNodes.insert(peer)
        if reports.updateValue(report, forKey: peer) == nil { lastReportAt = shard.now }
    }

    func peerLinkDown(_ peer: NodeID) { reports[peer] = nil }

    func startEpochIfDue(with ownHistories: StartHistories) -> ClusterEpoch? {
        guard nextDeadline <= shard.now, let metadata = shard.replicas[.topology] else { return nil }
        nextDeadline = shard.now + Self.reviewInterval
        // The stored epoch can be lost to damage, but the log's terms show it too.
        let last = max(shard.epoch.range.number, EpochRange(containing: metadata.raft.term).number)
        let range = EpochRange(number: last + 1)
        let (initialMembers, missing) = (
            initialMembers(of: metadata, for: range, ownHistories), missingNodes(of: metadata)
        )
        let voters = initialMembers.filter { metadata.raft.configuration.voters.contains($0.node) }
        seenNodes.formUnion(missing.filter { shard.states[$0] != .down || shard.isLinked($0) })
        let mayProceed = voters.contains(where: isIntact) && seenNodes.isDisjoint(with: missing)
        guard missing.isEmpty || mayProceed && shard.now - lastReportAt >= Self.absenceDelay else {
            shard.lossRecovery.report(awaited: missing)
            return nil
        }
        let recovered = initialMembers.filter { $0.recovery?.range == range }
        let hasAllMembers = members(of: metadata).allSatisfy { node in initialMembers.contains { $0.node == node } }
        guard voters.count >= metadata.quorum || hasAllMembers, recovered.map(\.node).min() == shard.node else {
            return nil
        }
        var past = missing.isEmpty || last > 0 ? nil : StartHistories()
        for initialMember in recovered {
            past?.overwrite(
                with: (reports[initialMember.node]?.startHistories ?? ownHistories).selecting { directoryID, _ in
                    directoryID == initialMember.directoryID
                })
        }
        return ClusterEpoch(range: range, id: shard.random.next(), initialMembers: initialMembers, past: past)
    }

    /// The locally known members. Includes the metadata's nodes, which briefly leave the group when a disk is replaced.
    func ownMembers(of metadata: Replica) -> [NodeID] {
        Set(metadata.descriptor.members.map(\.node) + shard.clusterMembers).sorted()
    }

    /// The members according to the node with the latest log.
    private func members(of metadata: Replica) -> [NodeID] {
        let ownEnd = LogEnd(of: metadata)
        return reports.values.compactMap(\.memberList).filter { ownEnd < $0.end }.max { $0.end < $1.end }?.nodes
            ?? ownMembers(of: metadata)
    }

    /// Whether a peer shows no sign of having lost writes.
    private func isIntact(_ initialMember: ClusterEpoch.InitialMember) -> Bool {
        guard let report = reports[initialMember.node], let process = shard.peers.process(on: initialMember.node) else {
            return false
        }
        return initialMember.recovery == nil && !report.isEmpty && !report.isUnverified
            && !shard.rollbacks.suspects(process)
    }

    /// Returns this node and the peers whose start histories all agree. Comparing each peer with this node is not
    /// enough: two peers can both agree with an old copy although they have since diverged from each other.
    private func initialMembers(of metadata: Replica, for range: EpochRange, _ ownHistories: StartHistories)
        -> [ClusterEpoch
        .InitialMember]
    {
        var mergedHistories = ownHistories.startsWithEntries
        var initialMembers = [initialMember(shard.identity, in: ownHistories, recoveredFor: range)]
        for (peer, report) in reports.sorted(by: { $0.key < $1.key }) {
            guard let process = shard.peers.process(on: peer), !isLost(peer, metadata),
                let merged = mergedHistories.merged(with: report.startHistories.startsWithEntries)
            else { continue }
            mergedHistories = merged
            initialMembers.append(
                initialMember(process, in: report.startHistories, recoveredFor: report.awaitsEpoch ? range : nil))
        }
        return initialMembers.compactMap(\.self)
    }

    private func initialMember(_ process: PeerIdentity, in list: StartHistories, recoveredFor range: EpochRange?)
        -> ClusterEpoch.InitialMember?
    {
        guard let start = list[process.directoryID].last else { return nil }
        let recovery = range.map { ClusterEpoch.Recovery(range: $0, start: start.incarnation) }
        return ClusterEpoch.InitialMember(
            node: process.node, directoryID: process.directoryID, incarnation: start.incarnation, nonce: start.nonce,
            recovery: recovery ?? shard.epoch.initialMember(on: process.directoryID)?.recovery)
    }

    /// Returns the nodes that may have data and have not reported. The metadata is not replayed yet, and may lack
    /// configured nodes that have joined.
    private func missingNodes(of metadata: Replica) -> [NodeID] {
        let knownMembers = ownMembers(of: metadata)
        let others = shard.peerNodes.filter { !knownMembers.contains($0) || shard.isUp($0) }
        return Set(members(of: metadata) + others).filter { peer in
            peer != shard.node && reports[peer] == nil && shard.peers[peer]?.startHistoryCheck != .diverged
                && !isLost(peer, metadata)
        }.sorted()
    }

    private func isLost(_ peer: NodeID, _ metadata: Replica) -> Bool {
        metadata.hasLostMembers && shard.lossRecovery.isLost(peer, for: metadata)
    }
}
