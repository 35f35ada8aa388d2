package import PeerLink
package import Primitives
package import Topology

/// Decides which processes may connect to this node, and what this node does when it is refused itself.
package final class PeerAdmission {
    /// An action that the node's process must perform.
    package enum Action: Hashable, Sendable {
        /// Move the data directory's contents to a subdirectory, and restart empty.
        case setAside(reason: String)
        /// Restart with a start number above the one that the peers have seen.
        case restart(above: Incarnation)
        case exit(reason: String)
        /// Close the peer link, so that the peer is checked again when it reconnects.
        case resetLink(NodeID, DirectoryID)
        case logError(String)
    }

    /// The result of a node's request to join the cluster.
    package enum Join: Hashable, Sendable {
        case proposed
        case postponed(reason: String)
    }

    private static let joinInterval = Interval.seconds(2)

    private unowned let shard: Shard
    private var nextJoinTimes: [NodeID: Instant] = [:]
    private var wasRefusedAsOlderCopy = false

    package init(_ shard: Shard) { self.shard = shard }

    // MARK: Other nodes

    /// Returns why a peer is refused; nil if it may connect. Replaced data directories and those of removed nodes are
    /// refused, as are releases below the cluster's feature level, which could not decode its messages. An unknown
    /// directory may replace a lost one, so it may connect, but counts towards no quorum until the metadata admits it.
    ///
    /// - Parameters:
    ///   - positionAtStartup: where the peer's log ended; nil during a forced recovery.
    ///   - heard: the log positions that heartbeats have reported for the peer's data directory.
    ///   - isRolledBack: whether the heartbeats of this process have reported a decreasing position.
    package func refusal(
        of peer: PeerIdentity, positionAtStartup: StartupLogPosition?, level: FeatureLevel, heard: [ProcessLogPosition],
        isRolledBack: Bool
    ) -> PeerRefusal? {
        let node = peer.node.rawValue
        if let reason = retirementReason(of: peer.directoryID, peer.node) { return PeerRefusal(.retired, reason) }
        guard level >= shard.topology.featureLevel else {
            return PeerRefusal(
                .retired,
                "node \(node) runs an older release than the rest of the cluster: start it with the newer release")
        }
        guard !shard.trustsRollbacks else { return nil }
        shard.startHistories.recordPosition(heard, of: peer)
        if positionAtStartup == nil { shard.rollbacks.accepted(peer) }
        if isRolledBack { shard.rollbacks.noteRollback(peer) }
        let older = "the data directory of node \(node) was rolled back to an older copy"
        switch shard.rollbacks.verdict(on: peer, positionAtStartup: positionAtStartup) {
        case .welcome, .awaitsStartHistories: return nil
        case .staleIncarnation(let known): return .staleIncarnation(peer, by: known)
        case .isReplaceable: return PeerRefusal(.wentBack, older)
        case .isRolledBackButNeeded:
            return PeerRefusal(
                positionAtStartup == nil ? .stale : .older,
                "\(older), and there is no majority without it: start all other nodes. Only if their data is "
                    + "lost or restored too, see 'warren recover --help'; recovery can lose confirmed messages")
        }
    }

    /// Returns why a retired data directory is refused; nil if the directory may connect.
    private func retirementReason(of directoryID: DirectoryID, _ node: NodeID) -> String? {
        let isRetiredEarly = shard.planted(.awayDiskRetired) && shard.topology.isReplaced(directoryID, of: node)
        guard isRetiredEarly || shard.directories.isRetired(directoryID, of: node) else { return nil }
        guard let current = shard.topology.directoryID(of: node) else {
            // A removed node may connect as long as it is still a member of the metadata group.
            if shard.isMetadataMember(node) { return nil }
            return
                "node \(node.rawValue) was removed from the cluster. To add it again, delete its data "
                + "directory and start it"
        }
        guard !current.isAwaited, current != directoryID else {
            return
                "this data directory was declared lost with 'warren recover' and can never rejoin. Delete it "
                + "and start the node, which then copies all data from the other nodes"
        }
        return
            "this data directory was replaced: node \(node.rawValue) now uses directory ID \(current), and "
            + "this directory has ID \(directoryID). Start the node with that directory or with an empty one"
    }

    /// The connected peers that the metadata does not list. Such a peer could connect because it is in the
    /// configuration file, or because it learned of the cluster from a node with stale metadata.
    package var unlistedPeers: [NodeID] {
        shard.peerNodes.filter { shard.isLinked($0) && shard.registeredDirectory(of: $0) == nil }
    }

    /// Proposes to add a node to the metadata. Returns nil without a metadata leader, or if the node has just asked.
    package func join(_ peer: PeerIdentity, host: String, address: String, now: Instant) -> Join? {
        guard shard.topologyLeader != nil, nextJoinTimes[peer.node] ?? .zero <= now else { return nil }
        nextJoinTimes[peer.node] = now + Self.joinInterval
        if let reason = shard.admissionBlockingReason { return .postponed(reason: reason) }
        let record = NodeRecord(
            id: peer.node, name: "node-\(peer.node.rawValue)@\(host)", directoryID: peer.directoryID,
            peerAddress: address,
            clientAddress: "", managementAddress: "")
        _ = shard.propose(.admitNode(record), now: now)
        return .proposed
    }

    // MARK: This node

    /// Handles a peer's refusal of this node. The shard has to be flushed afterwards.
    ///
    /// - Parameter isMember: whether this data directory belongs to a cluster already.
    package func refused(_ refusal: PeerRefusal, isMember: Bool, now: Instant) -> Action? {
        if let known = refusal.known { return .restart(above: known) }
        switch refusal.code {
        case .wentBack: return .setAside(reason: refusal.text)
        case .retired: return .exit(reason: refusal.text)
        case .notAdmitted:
            return isMember ? .logError("a peer refused this node: \(refusal.text)") : .exit(reason: refusal.text)
        case .older where !wasRefusedAsOlderCopy:
            wasRefusedAsOlderCopy = true
            shard.at(now).trustEnforcer.report(.refusedByPeer)
            return .logError("this node will not vote until this is resolved: \(refusal.text)")
        default: return nil
        }
    }

    /// Returns the action that an event of any shard requires; nil if it requires none.
    package static func action(for event: ShardEvent) -> Action? {
        switch event {
        case .foreignDirectory(let node, let directoryID), .wentBack(let node, let directoryID),
            .leftOutOfEpoch(let node, let directoryID):
            .resetLink(node, directoryID)
        case .staleIncarnation(let known): .restart(above: known)
        case .historyAbandoned:
            .setAside(
                reason: "the cluster has continued without this data directory, which may hold confirmed messages")
        default: nil
        }
    }
}
