import LogStore
import Logging
package import PeerLink
package import Primitives
import Topology

extension ReplicationNode: PeerLinksDelegate {
    /// Returns why a peer is refused; nil if it may connect. Replaced data directories and those of removed nodes are
    /// refused, as are releases below the cluster's feature level, which could not decode its messages. An unknown
    /// directory may replace a lost one, so it may connect, but counts towards no quorum until the metadata admits it.
    package func refusal(of peer: AuthenticatedPeer) -> PeerRefusal? {
        let node = peer.identity.node
        if let reason = retirement(of: peer.identity.store, node) { return PeerRefusal(.retired, reason) }
        guard FeatureLevel(bits: peer.features) >= shard.topology.featureLevel else {
            return PeerRefusal(
                .retired,
                "node \(node.rawValue) runs an older release than the rest of the cluster: start it with the "
                    + "newer release")
        }
        // A detected rollback may invalidate the peer's earlier acknowledgements, which the worker shards must learn.
        setNeedsFlush()
        syncPeerFrames(of: peer.identity)
        let level = FeatureLevel(bits: peer.features)
        if peer.found == nil && level >= ClusterFeature.returningStores.level {
            shard.rollbacks.accepted(peer.identity)
        }
        if peerLinks?.isRewound(peer.identity) ?? false { shard.rollbacks.rewound(peer.identity) }
        let older = "the data directory of node \(node.rawValue) was rolled back to an older copy"
        switch shard.rollbacks.verdict(on: peer.identity, found: peer.found, knowing: level) {
        case .welcome, .awaitsHistory: return nil
        case .isOutrun(let known): return .outrun(peer.identity, by: known)
        case .isReplaceable: return PeerRefusal(.wentBack, older)
        case .isOlder:
            return PeerRefusal(
                peer.found == nil ? .stale : .older,
                "\(older), and there is no majority without it: start all other nodes. Only if their data is "
                    + "lost or restored too, see 'warren recover --help'; recovery can lose confirmed messages")
        }
    }

    /// Gives the rollback detector the latest log positions that heartbeats have reported for a data directory.
    private func syncPeerFrames(of peer: PeerIdentity) {
        for heard in peerLinks?.frames(of: peer.store) ?? [] {
            var process = peer
            process.incarnation = heard.incarnation
            shard.rollbacks.heard(process, frame: heard.frame)
        }
    }

    func syncPeerFrames() {
        for peer in shard.peerNodes {
            if let identity = peerLinks?.linkedPeer(peer) { syncPeerFrames(of: identity) }
        }
    }

    /// Returns why a retired data directory is refused; nil if the directory may connect.
    private func retirement(of store: StoreID, _ node: NodeID) -> String? {
        guard shard.stores.isRetired(store, of: node) else { return nil }
        guard let current = shard.topology.store(of: node) else {
            // A removed node may connect as long as it is still a member of the metadata group.
            if shard.isMetadataMember(node) { return nil }
            return
                "node \(node.rawValue) was removed from the cluster. To add it again, delete its data "
                + "directory and start it"
        }
        guard !current.isAwaited, current != store else {
            return
                "this data directory was declared lost with 'warren recover' and can never rejoin. Delete it "
                + "and start the node, which then copies all data from the other nodes"
        }
        return
            "this data directory was replaced: node \(node.rawValue) now uses directory ID \(current), and "
            + "this directory has ID \(store). Start the node with that directory or with an empty one"
    }

    /// Decides whether an unknown node may connect. A cluster member may, because this node's member list can be
    /// incomplete. A node from outside the cluster must first be added to the metadata.
    package func admits(_ stranger: AuthenticatedPeer, at address: PeerAddress) -> Bool {
        let node = stranger.identity.node
        if let cluster = stranger.cluster, cluster == clusterID || formation != nil {
            shard.addPeer(node)
            return true
        }
        if stranger.cluster == nil && formation == nil { proposeJoin(for: stranger.identity, at: address) }
        return false
    }

    /// Proposes to add connected peers that the metadata does not list. Such a peer could connect because it is in the
    /// configuration file, or because it learned of the cluster from a node with stale metadata.
    func admitUnknownPeers() {
        guard formation == nil else { return }
        for peer in shard.peerNodes where shard.clusterStore(of: peer) == nil {
            if let identity = peerLinks?.linkedPeer(peer), let address = peerLinks?.endpoint(of: peer)?.address {
                proposeJoin(for: identity, at: address)
            }
        }
    }

    /// Proposes to add a node to the metadata, at most once per `joinRequestInterval`.
    private func proposeJoin(for peer: PeerIdentity, at address: PeerAddress) {
        let node = peer.node
        guard shard.topologyLeader != nil else { return }
        if let last = joinRequests[node], Instant.now - last < ReplicationNode.joinRequestInterval { return }
        joinRequests[node] = .now
        if let reason = shard.admissionObstacle {
            logger.notice(
                "a node asked to join the cluster, but cannot be admitted yet: \(reason)", metadata: ["node": "\(node)"]
            )
            return
        }
        logger.notice(
            "a node asked to join the cluster", metadata: ["node": "\(node)", "address": "\(address)"])
        _ = propose(
            .admitNode(
                NodeRecord(
                    id: node, name: "node-\(node.rawValue)@\(address.host)", store: peer.store,
                    peerAddress: "\(address)", clientAddress: "", managementAddress: "")))
    }

    /// Adjusts the peer links after a change of the cluster's members or of their addresses.
    func followPeers() {
        guard shard.peers.haveChanged else { return }
        shard.peers.haveChanged = false
        guard shard.topology.featureLevel <= .newest else {
            delegate?.failed(
                "the metadata in \(configuration.directory) was written by a newer release: start the node "
                    + "with that release")
            return
        }
        // Disconnect peers that restarted with an older release while the cluster raised its feature level.
        for peer in shard.peerNodes {
            guard let features = peerLinks?.features(of: peer) else { continue }
            if FeatureLevel(bits: features) < shard.topology.featureLevel { peerLinks?.reset(peer, .closed) }
        }
        for peer in peerLinks?.snapshot() ?? [] where !shard.peerNodes.contains(peer.endpoint.node) {
            peerLinks?.remove(peer.endpoint.node)
        }
        for endpoint in endpoints where peerLinks?.endpoint(of: endpoint.node) != endpoint { peerLinks?.add(endpoint) }
    }

    /// Dials a peer at this address from now on. An open data connection stays open.
    package func setAddress(_ address: PeerAddress, of node: NodeID) {
        let endpoint = PeerEndpoint(node: node, address: address)
        guard !configuration.peers.contains(endpoint) else { return }
        configuration.peers = configuration.peers.filter { $0.node != node } + [endpoint]
        shard.peers.haveChanged = true
        setNeedsFlush()
    }

    /// The peers whose addresses are known. A configured or discovered address takes precedence over the metadata.
    var endpoints: [PeerEndpoint] {
        shard.peerNodes.compactMap { node in
            configuration.peers.first { $0.node == node }
                ?? shard.topology.node(node).flatMap { PeerAddress($0.peerAddress) }
                .map { PeerEndpoint(node: node, address: $0) }
        }
    }

    package func name(of node: NodeID) -> String? { shard.topology.node(node)?.name }

    package func notAdmitted(_ refusal: PeerRefusal) {
        if refusal.code == .wentBack { return setAside(refusal.text) }
        if refusal.code == .older { return suspendVoting(refusal.text) }
        // When a peer refuses the connection, a cluster member only logs the error. The node exits if it has not joined
        // the cluster yet, or if the refusal is permanent, as for a replaced data directory.
        guard formation != nil || refusal.code == .retired else {
            logger.error("a peer refused this node: \(refusal.text)")
            return
        }
        delegate?.failed(refusal.text)
    }

    /// Stops this node from voting because its data directory lacks acknowledged writes. Otherwise it could form a
    /// majority with other rolled-back nodes.
    private func suspendVoting(_ reason: String) {
        guard !shard.rollbacks.isVotingSuspended else { return }
        logger.error("this node will not vote until this is resolved: \(reason)")
        shard.rollbacks.suspendVoting(now: .now)
        setNeedsFlush()
    }

    /// Restarts the node with an empty data directory, because the current one was rolled back or has diverged. The old
    /// contents are kept, since they may include data that no other node has.
    private func setAside(_ reason: String) {
        restart("\(reason): the directory's contents are set aside, and the node copies all data from the other nodes")
        {
            order, disk throws(DiskFailure) in
            _ = try order.scheduleSetAside(on: disk)
        }
    }

    /// Restarts the node with a higher start number (incarnation), because peers have seen a number above its current
    /// one. The numbers derive from the clock. Either the clock was behind when this data directory was created, or the
    /// node has run on another directory since it last used this directory.
    package func outrun(by known: Incarnation) {
        restart("the peers have seen a later start of this node, so its clock is or was behind") {
            order, disk throws(DiskFailure) in
            var randomness = SystemRandomNumberGenerator()
            order.leastIncarnation = known.overtaken(using: &randomness)
            try order.write(to: disk)
        }
    }

    func report(_ event: ShardEvent) {
        event.log(to: logger, of: shard)
        leaderships.add(event, at: .now)
        switch event {
        // Disconnect a peer on a replaced or rolled-back disk. The next handshake tells it to exit or to resync.
        case .foreignStore(let node, _), .wentBack(let node, _): peerLinks?.reset(node, .closed)
        case .historiesAgree(let node): peerLinks?.reset(node, .closed)
        case .outrun(let known): outrun(by: known)
        case .copyVerified: rollbackFiles.renewStamp()
        case .historyAbandoned:
            setAside("the cluster has continued without this data directory, which may hold confirmed messages")
        default: break
        }
    }

    /// Handles a new data connection to a peer. `bootstrap` is the peer's encoded `StoreReport`.
    package func peerLinkUp(_ peer: PeerIdentity, bootstrap: Bytes) {
        if formation != nil {
            do throws(DecodingFailure) {
                let report = try StoreReport(decoding: bootstrap)
                if let decision = formation?.reported(by: peer.node, store: peer.store, report: report) {
                    act(on: decision)
                }
            } catch {
                logger.error(
                    "cannot decode a peer's report about its data directory",
                    metadata: ["node": "\(peer.node)", "reason": "\(error)"])
            }
        }
        let level = FeatureLevel(bits: peerLinks?.features(of: peer.node) ?? 0)
        var route = peerLinks?.route(to: peer.node)
        route?.opensOnUse = level >= ClusterFeature.largeClusters.level
        shard.workers.peerLinkOpened(to: peer.node, route: route)
        shard.peerLinkUp(peer, knowing: level, now: .now)
        setNeedsFlush()
    }

    package func peerLinkDown(_ node: NodeID, reason: PeerLinkDownReason) {
        formation?.forget(node)
        if let process = shard.histories.process(on: node) { syncPeerFrames(of: process) }
        shard.peerLinkDown(node, now: .now)
        shard.workers.peerLinkClosed(to: node)
        delegate?.observe(.peerLinkReset(node))
        setNeedsFlush()
    }

    /// Passes a peer's payload to the shard, and resets the peer link if the shard rejects it.
    package func received(_ payload: Bytes, from node: NodeID) {
        if !shard.receive(payload, from: node, now: .now) { peerLinks?.reset(node) }
        setNeedsFlush()
    }

    package func peerLinkDrained(_ node: NodeID) {
        shard.setBackedUp(node, false, now: .now)
        delegate?.observe(.peerLinkDrained(node))
        setNeedsFlush()
    }

    /// Handles the failure detector's verdicts: a peer is up, a peer is suspected, or this node has stalled.
    package func livenessChanged(_ verdicts: [LivenessVerdict]) {
        for verdict in verdicts {
            switch verdict {
            case .up(let node, let incarnation):
                shard.journal.note(.nodeUp(node, incarnation), at: .now)
                shard.nodeUp(node, incarnation, now: .now)
                delegate?.observe(.nodeUp(node))
            case .suspected(let node, let reason):
                shard.journal.note(.nodeSuspected(node, reason), at: .now)
                let silence = peerLinks?.snapshot().first { $0.endpoint.node == node }?.silence ?? .zero
                shard.reports.elections.note(.suspected(node, reason, silence: silence), of: nil, at: .now)
                shard.nodeSuspected(node, hasEnded: reason.isEnd, now: .now)
                delegate?.observe(.nodeDown(node))
            case .stalled(let time):
                shard.journal.note(.stoodStill(time), at: .now)
                shard.nodeStalled(now: .now)
            }
        }
        setNeedsFlush()
    }

    func noteBackedUpPeers() {
        for peer in shard.peerNodes where peerLinks?.isBackedUp(peer) ?? false {
            shard.setBackedUp(peer, true, now: .now)
        }
    }

    /// Gives the heartbeat thread the hashes of the groups that this node leads, if they have changed.
    func publishDigests() {
        guard shard.leaders.takeDigestChange() else { return }
        var digests: [NodeID: UInt64] = [:]
        for peer in shard.peerNodes { digests[peer] = shard.leaders.digest(for: peer) }
        self.digests.publish(digests)
    }

    /// Processes each peer's last heartbeat: its log position, wall clock, hash of led groups and failure timeout.
    func receiveDigests() {
        for peer in shard.peerNodes {
            let linked = peerLinks?.linkedPeer(peer)
            if let linked, peerLinks?.isRewound(linked) ?? false { shard.rollbacks.rewound(linked) }
            guard case .up = peerLinks?.liveness(of: peer), let heartbeat = peerLinks?.lastHeartbeat(of: peer) else {
                continue
            }
            if let linked, linked.incarnation == heartbeat.incarnation, let frame = heartbeat.frame {
                shard.rollbacks.heard(linked, frame: frame)
            }
            shard.clock.receive(heartbeat.wall, sequence: heartbeat.sequence, from: peer, now: .now)
            shard.leaders.receive(digest: heartbeat.digest, from: peer, now: .now)
            if let timeout = heartbeat.failureTimeout { compare(failureTimeout: timeout, of: peer) }
        }
    }

    private func compare(failureTimeout timeout: Interval, of peer: NodeID) {
        let own = configuration.liveness.minimumSilence
        guard shard.peers[peer]?.failureTimeout != timeout else { return }
        shard.peers[peer]?.failureTimeout = timeout
        guard timeout != own else { return }
        logger.warning(
            "a peer has another cluster.failure_timeout; a failover can take as long as the highest value",
            metadata: [
                "node": "\(peer)", "own_ms": "\(own.nanoseconds / 1_000_000)",
                "peer_ms": "\(timeout.nanoseconds / 1_000_000)",
            ])
    }
}
