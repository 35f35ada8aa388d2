import LogStore
import Logging
package import PeerLink
package import Primitives
import Topology

extension ReplicationNode: PeerLinksDelegate {
    /// A data directory that was replaced, or whose node was taken out of the cluster, does not come back. One that the
    /// cluster does not know may be that of a node that lost its own: it is let in, and counts for nothing before it is
    /// taken in. A release that the cluster has left behind would not understand what it is sent.
    package func refusal(of peer: AuthenticatedPeer) -> PeerRefusal? {
        let node = peer.identity.node
        if let reason = retirement(of: peer.identity.store, node) { return PeerRefusal(.retired, reason) }
        guard FeatureLevel(bits: peer.features) >= shard.topology.featureLevel else {
            return PeerRefusal(
                .retired,
                "node \(node.rawValue) runs an older release than the rest of the cluster: start it with the "
                    + "newer release")
        }
        // The workers have to hear of a peer that is overruled.
        setNeedsFlush()
        hearFrames(of: peer.identity)
        let level = FeatureLevel(bits: peer.features)
        if peer.found == nil && level >= ClusterFeature.returningStores.level {
            shard.rollbacks.accepted(peer.identity)
        }
        if links?.isRewound(peer.identity) ?? false { shard.rollbacks.rewound(peer.identity) }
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

    /// What heartbeats have said of a data directory counts up to this moment.
    private func hearFrames(of peer: PeerIdentity) {
        for heard in links?.frames(of: peer.store) ?? [] {
            var process = peer
            process.incarnation = heard.incarnation
            shard.rollbacks.heard(process, frame: heard.frame)
        }
    }

    /// The same of all that are linked.
    func hearFrames() {
        for peer in shard.peerNodes {
            if let identity = links?.linkedPeer(peer) { hearFrames(of: identity) }
        }
    }

    /// Why a data directory does not count any more; nil for one that may.
    private func retirement(of store: StoreID, _ node: NodeID) -> String? {
        guard shard.stores.isRetired(store, of: node) else { return nil }
        guard let current = shard.topology.store(of: node) else {
            // It hands over what it still has to do with the metadata.
            if shard.votesOnMetadata(node) { return nil }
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

    /// Who is in the cluster may talk to a node that does not know all of it yet. A node from outside is taken into the
    /// metadata first, and is a peer then.
    package func admits(_ stranger: AuthenticatedPeer, at address: PeerAddress) -> Bool {
        let node = stranger.identity.node
        if let cluster = stranger.cluster, cluster == clusterID || formation != nil {
            shard.addPeer(node)
            return true
        }
        if stranger.cluster == nil && formation == nil { apply(for: stranger.identity, at: address) }
        return false
    }

    /// A peer that talks and that the metadata do not know: it is in the configuration, or was told of the cluster by a
    /// node that was behind.
    func applyForUnknownPeers() {
        guard formation == nil else { return }
        for peer in shard.peerNodes where shard.clusterStore(of: peer) == nil {
            if let identity = links?.linkedPeer(peer), let address = links?.endpoint(of: peer)?.address {
                apply(for: identity, at: address)
            }
        }
    }

    /// Has the metadata take a node in.
    private func apply(for peer: PeerIdentity, at address: PeerAddress) {
        let node = peer.node
        guard shard.topologyLeader != nil else { return }
        if let last = applications[node], Instant.now - last < ReplicationNode.applicationInterval { return }
        applications[node] = .now
        if let reason = shard.obstacle(to: .membership) {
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

    /// Adjusts the links after a change of the cluster's members or of their addresses.
    func followPeers() {
        guard shard.peers.haveChanged else { return }
        shard.peers.haveChanged = false
        guard shard.topology.featureLevel <= .newest else {
            delegate?.failed(
                "the metadata in \(configuration.directory) was written by a newer release: start the node "
                    + "with that release")
            return
        }
        // One that came back with its older release while the others left that behind.
        for peer in shard.peerNodes {
            guard let features = links?.features(of: peer) else { continue }
            if FeatureLevel(bits: features) < shard.topology.featureLevel { links?.reset(peer, .closed) }
        }
        for peer in links?.snapshot() ?? [] where !shard.peerNodes.contains(peer.endpoint.node) {
            links?.remove(peer.endpoint.node)
        }
        for endpoint in endpoints where links?.endpoint(of: endpoint.node) != endpoint { links?.add(endpoint) }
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

    /// The node's name in the cluster's metadata.
    package func name(of node: NodeID) -> String? { shard.topology.node(node)?.name }

    /// A peer refuses this node.
    package func notAdmitted(_ refusal: PeerRefusal) {
        if refusal.code == .wentBack { return setAside(refusal.text) }
        if refusal.code == .older { return holdBack(refusal.text) }
        // A member that some stranger refuses goes on; a node that is no member yet has nothing to go on with, and one
        // on a directory that was replaced must not.
        guard formation != nil || refusal.code == .retired else {
            logger.error("a peer refused this node: \(refusal.text)")
            return
        }
        delegate?.failed(refusal.text)
    }

    /// What this data directory has acknowledged is not all in it, and others that are like it may be a majority with
    /// it: they must not go on by themselves.
    private func holdBack(_ reason: String) {
        guard !shard.rollbacks.isHeldBack else { return }
        logger.error("this node will not vote until this is resolved: \(reason)")
        shard.rollbacks.holdBack(now: .now)
        setNeedsFlush()
    }

    /// What this data directory has acknowledged is not all in it: it counts for nothing any more. It is kept, as it
    /// may hold what is nowhere else, and the node starts on an empty one.
    private func setAside(_ reason: String) {
        restart("\(reason): the directory's contents are set aside, and the node copies all data from the other nodes")
        {
            order, disk throws(DiskFailure) in
            _ = try order.orderSettingAside(on: disk)
        }
    }

    /// The others know a later start of this node than this one: its clock was behind when the directory was made, or
    /// another directory had the node's place while this one was away.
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
        leaderships.take(event, at: .now)
        switch event {
        // It is told at the next handshake: to end, or that it gets everything anew.
        case .foreignStore(let node, _), .wentBack(let node, _): links?.reset(node, .closed)
        case .outrun(let known): outrun(by: known)
        case .copyVerified: renewStamp()
        case .historyAbandoned:
            setAside("the cluster has continued without this data directory, which may hold confirmed messages")
        default: break
        }
    }

    /// The data connection to a peer stands; `bootstrap` says what its store knows.
    package func linkUp(_ peer: PeerIdentity, bootstrap: Bytes) {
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
        let level = FeatureLevel(bits: links?.features(of: peer.node) ?? 0)
        shard.workers.linkOpened(to: peer.node, route: links?.route(to: peer.node))
        shard.linkUp(peer, knowing: level, now: .now)
        setNeedsFlush()
    }

    /// The data connection to a peer is gone.
    package func linkDown(_ node: NodeID, reason: LinkDownReason) {
        formation?.forget(node)
        if let process = shard.histories.process(on: node) { hearFrames(of: process) }
        shard.linkDown(node, now: .now)
        shard.workers.linkClosed(to: node)
        delegate?.observe(.linkReset(node))
        setNeedsFlush()
    }

    /// A payload of a peer.
    package func received(_ payload: Bytes, from node: NodeID) {
        if !shard.receive(payload, from: node, now: .now) { links?.reset(node) }
        setNeedsFlush()
    }

    /// A link that had too much to send can take more.
    package func linkDrained(_ node: NodeID) {
        shard.setBackedUp(node, false, now: .now)
        delegate?.observe(.linkDrained(node))
        setNeedsFlush()
    }

    /// Nodes are heard, suspected, or this one stood still.
    package func livenessChanged(_ verdicts: [LivenessVerdict]) {
        for verdict in verdicts {
            switch verdict {
            case .up(let node, let incarnation):
                shard.journal.note(.nodeUp(node, incarnation), at: .now)
                shard.nodeUp(node, incarnation, now: .now)
                delegate?.observe(.nodeUp(node))
            case .suspected(let node, let reason):
                shard.journal.note(.nodeSuspected(node, reason), at: .now)
                shard.nodeSuspected(node, hasEnded: reason.isEnd, now: .now)
                delegate?.observe(.nodeDown(node))
            case .stalled(let time):
                shard.journal.note(.stoodStill(time), at: .now)
                shard.nodeStalled(now: .now)
            }
        }
        setNeedsFlush()
    }

    func noteBackedUpLinks() {
        for peer in shard.peerNodes where links?.isBackedUp(peer) ?? false {
            shard.setBackedUp(peer, true, now: .now)
        }
    }

    /// Lets the heartbeat thread have the digests of this moment.
    func publishDigests() {
        guard shard.leaders.takeDigestChange() else { return }
        var digests: [NodeID: UInt64] = [:]
        for peer in shard.peerNodes { digests[peer] = shard.leaders.digest(for: peer) }
        self.digests.publish(digests)
    }

    /// Compares what the peers' heartbeats say they lead with what is believed here.
    func receiveDigests() {
        for peer in shard.peerNodes {
            let linked = links?.linkedPeer(peer)
            if let linked, links?.isRewound(linked) ?? false { shard.rollbacks.rewound(linked) }
            guard case .up = links?.liveness(of: peer), let heartbeat = links?.lastHeartbeat(of: peer) else { continue }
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
