import LogStore
import Logging
package import PeerLink
package import Primitives
import Topology

extension ReplicationNode: PeerLinksDelegate {
    package func refusal(of peer: AuthenticatedPeer) -> PeerRefusal? {
        // A detected rollback may invalidate the peer's earlier acknowledgements, which the worker shards must learn.
        setNeedsFlush()
        return admission.refusal(
            of: peer.identity, found: peer.found, level: FeatureLevel(bits: peer.features),
            heard: peerLinks?.frames(of: peer.identity.store) ?? [],
            isRewound: peerLinks?.isRewound(peer.identity) ?? false)
    }

    /// Gives the rollback detector the latest log positions that heartbeats have reported for a data directory.
    private func syncPeerFrames(of peer: PeerIdentity) {
        shard.rollbacks.heard(peerLinks?.frames(of: peer.store) ?? [], of: peer)
    }

    func syncPeerFrames() {
        for peer in shard.peerNodes {
            if let identity = peerLinks?.linkedPeer(peer) { syncPeerFrames(of: identity) }
        }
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

    func admitUnknownPeers() {
        guard formation == nil else { return }
        for peer in admission.unlistedPeers {
            if let identity = peerLinks?.linkedPeer(peer), let address = peerLinks?.endpoint(of: peer)?.address {
                proposeJoin(for: identity, at: address)
            }
        }
    }

    private func proposeJoin(for peer: PeerIdentity, at address: PeerAddress) {
        switch admission.join(peer, host: address.host, address: "\(address)", now: .now) {
        case .proposed?:
            logger.notice(
                "a node asked to join the cluster", metadata: ["node": "\(peer.node)", "address": "\(address)"])
            setNeedsFlush()
        case .postponed(let reason)?:
            logger.notice(
                "a node asked to join the cluster, but cannot be admitted yet: \(reason)",
                metadata: ["node": "\(peer.node)"])
        case nil: break
        }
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
        let kept = admission.takeKeptPeers()
        for peer in peerLinks?.snapshot() ?? [] where !kept.contains(peer.endpoint.node) {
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
        if let action = admission.refused(refusal, isMember: formation == nil, now: .now) { perform(action) }
        setNeedsFlush()
    }

    private func perform(_ action: PeerAdmission.Action) {
        switch action {
        case .setAside(let reason): setAside(reason)
        case .restart(let known): outrun(by: known)
        case .exit(let reason): delegate?.failed(reason)
        case .resetLink(let node, _): peerLinks?.reset(node, .closed)
        case .logError(let text): logger.error("\(text)")
        }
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
        if event == .segmentWanted { io.writer.lendSegment() }
        if event == .copyVerified { rollbackFiles.renewStamp() }
        if let action = PeerAdmission.action(for: event) { perform(action) }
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
                shard.nodeStalled(for: time, now: .now)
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
