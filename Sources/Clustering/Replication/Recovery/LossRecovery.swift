import Primitives
import Raft
import Topology

/// Makes the most up-to-date log lead each group after a forced recovery; see `GroupLosses` and `EpochStarter`.
///
/// A recovered replica may have an outdated member list, or may have forgotten what it acknowledged. It could then help
/// to elect a leader that truncates another survivor's entries, so it first asks all survivors where their logs end.
package final class LossRecovery {
    /// How often peers are asked again for their log ends while an election waits, as they may have removed a replica.
    private static let reportInterval = Interval.seconds(2)

    private unowned let shard: Shard
    /// The permanently lost data directories and their nodes, according to the local replicas' stored metadata.
    private var lostDirectories: [DirectoryID: NodeID] = [:]
    /// The last index and term of each peer's logs.
    private var logEnds: [NodeID: [GroupID: LogEnd]] = [:]
    private var askedAt: [NodeID: Instant] = [:]
    /// The nodes named in the last "waiting for surviving nodes" log message, kept to avoid repeating the message.
    private var awaited: [NodeID] = []
    private var epoch: ClusterEpoch { shard.epoch }
    /// The epoch for which this directory was last recovered. The node must not take part in terms of earlier epochs.
    private var recoveredEpoch = EpochRange(number: 0)
    var termFloor: Term { recoveredEpoch.termFloor }
    /// Where the local metadata log ended when this process started.
    private var initialMetadataEnd: LogEnd?

    init(_ shard: Shard) { self.shard = shard }

    // MARK: Lost directories

    /// Records the lost data directories that the replica's stored metadata lists.
    func replicaAdded(_ replica: Replica) {
        if replica.group == .topology { initialMetadataEnd = LogEnd(of: replica) }
        let areLossesResolved = !replica.hasLostMembers
        for member in replica.losses where !areLossesResolved || member.directoryID != .anyDirectory(of: member.node) {
            lostDirectories[member.directoryID] = member.node
        }
    }

    /// Adds the permanently lost data directories that another shard (a thread hosting replicas) found at startup.
    func addLosses(of other: LossRecovery) { lostDirectories.merge(other.lostDirectories) { node, _ in node } }

    func isLost(_ directoryID: DirectoryID) -> Bool { lostDirectories[directoryID] != nil }

    func isLost(_ directoryID: DirectoryID, of node: NodeID) -> Bool { lostDirectories[directoryID] == node }

    /// Whether a peer's data is permanently lost. A peer that has rejoined on a new disk may hold newer entries.
    func isLost(_ peer: NodeID, for replica: Replica) -> Bool {
        // To learn which disk a peer uses, a queue consults the cluster metadata. The Raft group that stores that
        // metadata consults its own member list instead.
        guard replica.group == .topology else {
            if lostDirectories[.anyDirectory(of: peer)] == peer { return true }
            guard let directoryID = shard.registeredDirectory(of: peer), !directoryID.isAwaited else {
                return lostDirectories.values.contains(peer)
            }
            return lostDirectories[directoryID] == peer
        }
        let losses = replica.losses.filter { $0.node == peer }.map(\.directoryID)
        guard !losses.isEmpty, !losses.contains(.anyDirectory(of: peer)) else { return !losses.isEmpty }
        return replica.descriptor.member(peer).map { losses.contains($0.directoryID) } ?? true
    }

    /// The nodes whose disks were declared lost but are still listed in this node's cluster metadata, ascending.
    var unreportedLosses: [NodeID] {
        Set(lostDirectories.filter { shard.registeredDirectory(of: $0.value) == $0.key }.map(\.value)).sorted()
    }

    /// Proposes to record permanently lost data directories in the cluster metadata, whose leader may not know of them.
    /// Does nothing until this node's copy of the metadata is up to date.
    func reportLosses() {
        guard shard.isMain, !lostDirectories.isEmpty, shard.isMetadataCurrent else { return }
        for node in unreportedLosses {
            guard let directoryID = shard.registeredDirectory(of: node) else { continue }
            shard.metadataProposer.propose(.replaceDirectory(node, directoryID, by: directoryID.awaited))
        }
    }

    /// Reports and removes the replicas of queues that the recovered metadata lacks.
    func removeOrphans() {
        guard !epoch.isFirst else { return }
        for replica in shard.allReplicas where shard.topology.isDeleted(replica.group) {
            shard.output.events.append(.orphanRemoved(replica.group, replica.raft.lastIndex))
        }
        shard.lifecycle.removeDeleted(at: shard.topology.lastApplied)
    }

    // MARK: Elections

    func enter(_ epoch: ClusterEpoch) {
        (logEnds, askedAt) = ([:], [:])
        recoveredEpoch = epoch.initialMember(on: shard.directoryID)?.recovery?.range ?? EpochRange(number: 0)
    }

    /// Whether the replica was recovered, and no leader of the new epoch has brought its log up to date yet.
    func predatesEpoch(_ replica: Replica) -> Bool {
        replica.raft.lastTerm < termFloor && replica.group.rawValue < recoveredEpoch.idFloor && !replica.isVolatile
    }

    /// Moves a recovered replica past all terms in which it may have voted. Call it before Raft sees a message.
    func skipForgottenTerms(_ replica: Replica) {
        guard replica.raft.term < termFloor, predatesEpoch(replica), !shard.planted(.queueIdsReused) else { return }
        shard.step(replica) { [termFloor] in $0.skip(to: termFloor, into: &$1) }
    }

    /// Whether the replica may ask for votes. Until a group has committed in the epoch, that includes its learners,
    /// because one of them may have the longest log.
    func isCandidate(_ replica: Replica, in epoch: ClusterEpoch? = nil) -> Bool {
        let epoch = epoch ?? self.epoch
        guard !epoch.isFirst, !shard.planted(.learnerLogIgnored) else { return replica.raft.canCampaign }
        let voters = replica.descriptor.members.count {
            $0.role == .voter && epoch.initialMember(on: $0.directoryID) != nil
        }
        replica.permitLeadingAsLearner(
            replica.group.rawValue < epoch.range.idFloor && replica.raft.lastIndex > .zero && voters >= replica.quorum
                && replica.term(at: replica.raft.commit) ?? .zero < epoch.range.termFloor)
        return replica.raft.canCampaign
    }

    /// Whether a replica may campaign now. A queue also waits until the cluster metadata is up to date and shows the
    /// lost nodes, because this node may no longer be a member of the queue.
    func allowsCampaign(_ replica: Replica) -> Bool {
        guard !replica.losses.isEmpty || predatesEpoch(replica) else { return true }
        guard !replica.hasLostMembers && !predatesEpoch(replica) || isMostUpToDate(LogEnd(of: replica), for: replica)
        else {
            return false
        }
        guard replica.group != .topology else { return true }
        return shard.isMetadataCurrent
            && replica.losses.allSatisfy { shard.registeredDirectory(of: $0.node) != $0.directoryID }
    }

    /// Whether a replica may answer a candidate whose log ends as given.
    func allowsVote(_ replica: Replica, for candidate: LogEnd) -> Bool {
        !predatesEpoch(replica) || candidate.term >= termFloor || isMostUpToDate(candidate, for: replica)
    }

    /// Whether all survivors have reported where their logs end, and no possible leader is ahead of `end`.
    private func isMostUpToDate(_ end: LogEnd, for replica: Replica) -> Bool {
        askForLogEnds()
        let unreportedNodes = unheardSurvivors(of: replica)
        guard unreportedNodes.isEmpty else {
            if !unreportedNodes.contains(where: shard.isLinked) { report(awaited: unreportedNodes) }
            return false
        }
        guard replica.isSoleVoter, replica.descriptor.hasPermanentLearners(in: replica.group) else {
            return isBestLog(end, of: replica.group)
        }
        return hasBestMetadataLog && !canFormerVotersElect(replica)
    }

    func report(awaited nodes: [NodeID]) {
        if awaited != nodes { shard.output.events.append(.awaitsSurvivors(nodes)) }
        awaited = nodes
    }

    /// Whether no peer that could lead the group has reported a more up-to-date log.
    private func isBestLog(_ end: LogEnd, of group: GroupID) -> Bool {
        logEnds.values.allSatisfy { ends in ends[group].map { !$0.mayLead || $0 <= end } ?? true }
    }

    /// Whether a quorum of the previous configuration has survived and has not received the newest one. Those nodes
    /// need no recovery, and would elect a second leader.
    private func canFormerVotersElect(_ replica: Replica) -> Bool {
        guard let previous = replica.configurations.dropLast().last else { return false }
        let voters = replica.descriptor(at: previous.index).members.filter { $0.role == .voter }
        let ends = voters.compactMap { logEnds[$0.node]?[.topology] }
        return ends.count { $0.mayLead && $0.index < replica.raft.configurationIndex } >= majority(of: voters.count)
    }

    /// Whether this node is the one survivor that may elect itself. No votes are cast, so the lowest ID breaks a tie.
    /// The log's end at startup is compared, because later entries may have come from the winner.
    private var hasBestMetadataLog: Bool {
        guard let ownEnd = initialMetadataEnd else { return false }
        return logEnds.allSatisfy { peer, ends in
            guard let end = ends[.topology], end.mayLead else { return true }
            return shard.node < peer ? end <= ownEnd : end < ownEnd
        }
    }

    /// Returns the nodes that may have a log of the replica's group. A large cluster does not wait for an absent node
    /// if the current metadata and the replica agree on the members, and that node is not among them.
    private func possibleHolders(of replica: Replica) -> Set<NodeID> {
        guard replica.hasLostMembers else { return Set(epoch.initialMembers.map(\.node)).intersection(shard.peerNodes) }
        let members = Set(replica.descriptor.members.map(\.node))
        guard shard.peers.isLargeCluster, shard.isMetadataCurrent,
            let queue = shard.topology.queue(group: replica.group), members == Set(queue.replicas.map(\.node))
        else { return members.union(shard.peerNodes + shard.clusterMembers) }
        return members.union(shard.peerNodes.filter { shard.isUp($0) })
    }

    /// Returns the surviving nodes that have not yet sent the last index and term of their Raft logs.
    private func unheardSurvivors(of replica: Replica) -> [NodeID] {
        possibleHolders(of: replica).filter { peer in
            guard peer != shard.node, !(replica.hasLostMembers && isLost(peer, for: replica)) else { return false }
            return logEnds[peer] == nil
        }.sorted()
    }

    // MARK: Messages

    /// Asks the connected peers where their logs end, unless that has just been done.
    func askForLogEnds() {
        for peer in shard.peerNodes where shard.isLinked(peer) {
            guard askedAt[peer].map({ shard.now - $0 >= Self.reportInterval }) ?? true else { continue }
            askedAt[peer] = shard.now
            if shard.isMain {
                shard.peers.send(.logEndsRequest, group: .topology, to: peer) { _ in }
            } else {
                shard.requests.append(.logEnds)
            }
        }
    }

    func peerLinkDown(_ peer: NodeID) { (logEnds[peer], askedAt[peer]) = (nil, nil) }

    /// Sends for each group: u64 group, u64 term, u64 index, and a u8 that is 1 if this node could lead.
    func sendLogEnds(to peer: NodeID) {
        // The workers may not have heard of the epoch yet.
        let allLogEnds = shard.workers.fromAll { $0.lossRecovery.ownLogEnds(in: epoch) }.flatMap(\.self)
        shard.peers.send(.logEnds, group: .topology, to: peer, sizeHint: 25 * allLogEnds.count) {
            writer in
            for (group, end) in allLogEnds {
                writer.write(group.rawValue)
                writer.write(end.term.rawValue)
                writer.write(end.index.rawValue)
                writer.write(UInt8(end.mayLead ? 1 : 0))
            }
        }
    }

    private func ownLogEnds(in epoch: ClusterEpoch) -> [(GroupID, LogEnd)] {
        shard.allReplicas.filter { !$0.isVolatile }.map {
            ($0.group, LogEnd(of: $0, mayLead: isCandidate($0, in: epoch)))
        }
    }

    func recordLogEnds(_ ends: [GroupID: LogEnd], from peer: NodeID) { logEnds[peer] = ends }

    #if TEST_HOOKS
        func assumeEmptyLogs() {
            for peer in shard.peerNodes { logEnds[peer] = [:] }
        }
    #endif
}
