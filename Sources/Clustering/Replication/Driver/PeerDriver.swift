package import NodeTypes
package import PeerLink
package import Primitives
import Topology

/// The peer-facing part of a ``NodeDriver``. It bootstraps or joins the cluster, admits peers, and passes peer link
/// events and heartbeats to the main shard.
package final class PeerDriver: PeerLinksDelegate {
    private unowned let node: NodeDriver
    private let shard: Shard
    private unowned let shell: any NodeShell
    /// Nil until the node starts. The shell owns the links.
    private unowned var links: (any PeerTransport)?
    private let admission: PeerAdmission
    /// Nil once the data directory belongs to a cluster.
    package private(set) var formation: Formation?
    private let mayHaveUnlistedPeers: Bool
    private let startedAt: Instant

    init(_ node: NodeDriver, mayHaveUnlistedPeers: Bool) {
        self.node = node
        self.mayHaveUnlistedPeers = mayHaveUnlistedPeers
        shard = node.shard
        shell = node.shell
        startedAt = node.shell.now
        admission = PeerAdmission(node.shard)
        guard shard.initialMembers.isEmpty else { return }
        formation = Formation(
            node: shard.node, directoryID: shard.directoryID, configured: shard.peerNodes + [shard.node])
    }

    func start(_ links: any PeerTransport) {
        self.links = links
        if let decision = formation?.decision { act(on: decision) }
    }

    func ticked() {
        if let decision = formation?.decision { act(on: decision) }
        receiveHeartbeats()
        admitUnlistedPeers()
        if shard.verifier.awaitsVoters { shard.at(shell.now).verifier.noteVoters { links?.isListening($0) ?? false } }
    }

    // MARK: Formation

    /// Every node derives the cluster ID from the initial members, so it needs no separate consensus.
    package var clusterID: ClusterID? {
        let members = shard.initialMembers
        guard !members.isEmpty else { return nil }
        var high = SeededRandom(seed: 0)
        var low = SeededRandom(seed: 1)
        for member in members {
            high = SeededRandom(seed: high.next() ^ member.directoryID.high ^ UInt64(member.node.rawValue))
            low = SeededRandom(seed: low.next() ^ member.directoryID.low ^ UInt64(member.node.rawValue))
        }
        return ClusterID(high: high.next(), low: low.next())
    }

    private func act(on decision: Formation.Decision) {
        let delay = mayHaveUnlistedPeers ? Formation.existingMembersTimeout : formation?.bootstrapDelay ?? .zero
        switch decision {
        case .wait: break
        case .bootstrap where shell.now - startedAt < delay: break
        case .bootstrap(let members):
            shell.note(.founding(members))
            join(members)
        case .join(let initialMembers):
            shell.note(.joining(initialMembers))
            join(initialMembers)
        }
    }

    private func join(_ initialMembers: [GroupDescriptor.Member]) {
        let waiting = formation?.waiting ?? []
        formation = nil
        shard.createMetadataGroup(members: initialMembers, now: shell.now)
        shell.announce(DirectoryReport(members: initialMembers), cluster: clusterID)
        // Reconnect to the peers that are still waiting for a cluster: the handshake tells them its initial members.
        shell.execute { [self] in for peer in waiting { reset(peer, .closed) } }
        node.setNeedsFlush()
    }

    // MARK: Admission

    package func refusal(of peer: AuthenticatedPeer) -> PeerRefusal? {
        // A detected rollback may invalidate the peer's earlier acknowledgements, which the worker shards must learn.
        node.setNeedsFlush()
        return admission.refusal(
            of: peer.identity, positionAtStartup: peer.positionAtStartup, level: FeatureLevel(bits: peer.features),
            heard: links?.frames(of: peer.identity.directoryID) ?? [],
            isRolledBack: links?.isRolledBack(peer.identity) ?? false)
    }

    /// Decides whether an unknown node may connect. A cluster member may, because this node's member list can be
    /// incomplete. A node from outside the cluster must first be added to the metadata.
    package func admits(_ unknownPeer: AuthenticatedPeer, at address: PeerAddress) -> Bool {
        if let cluster = unknownPeer.cluster, cluster == clusterID || formation != nil {
            shard.addPeer(unknownPeer.identity.node)
            return true
        }
        if unknownPeer.cluster == nil && formation == nil { proposeJoin(for: unknownPeer.identity, at: address) }
        return false
    }

    private func admitUnlistedPeers() {
        guard formation == nil else { return }
        for peer in admission.unlistedPeers {
            if let identity = links?.linkedPeer(peer), let address = links?.address(of: peer) {
                proposeJoin(for: identity, at: address)
            }
        }
    }

    private func proposeJoin(for peer: PeerIdentity, at address: PeerAddress) {
        guard let result = admission.join(peer, host: address.host, address: "\(address)", now: shell.now) else {
            return
        }
        shell.note(.joinRequest(peer.node, address, result))
        node.setNeedsFlush()
    }

    package func notAdmitted(_ refusal: PeerRefusal) {
        if let action = admission.refused(refusal, isMember: formation == nil, now: shell.now) { perform(action) }
        node.setNeedsFlush()
    }

    package func staleIncarnation(by known: Incarnation) { perform(.restart(above: known)) }

    func perform(_ action: PeerAdmission.Action) {
        switch action {
        case .setAside(let reason): shell.end(.setAside(reason: reason))
        case .restart(let known): shell.end(.staleIncarnation(by: known))
        case .exit(let reason): shell.end(.refused(reason: reason))
        case .resetLink(let peer, _): reset(peer, .closed)
        case .logError(let text): shell.note(.error(text))
        }
    }

    /// Adjusts the peer links after a change of the cluster's members or of their addresses.
    private func updatePeerLinks(keeping kept: [NodeID]) {
        let level = shard.topology.featureLevel
        guard level <= shard.configuration.featureLevel else { return shell.end(.newerMetadata) }
        // Disconnect peers that restarted with an older release while the cluster raised its feature level.
        for peer in shard.peerNodes {
            if let features = links?.features(of: peer), FeatureLevel(bits: features) < level { reset(peer, .closed) }
        }
        shell.updatePeers(keeping: kept)
    }

    // MARK: Sending

    func send(_ output: ShardOutput) { for (peer, payload) in output.payloads { links?.send(payload, to: peer) } }

    func flush() {
        if let kept = shard.takeKeptPeers() { updatePeerLinks(keeping: kept) }
        links?.flush()
    }

    func reset(_ peer: NodeID, _ reason: PeerLinkDownReason) { links?.reset(peer, reason) }

    func noteBackedUpLinks() {
        for peer in shard.peerNodes where links?.isBackedUp(peer) ?? false {
            shard.setBackedUp(peer, true, now: shell.now)
        }
    }

    func publishDigests() {
        guard shard.leaders.takeDigestChange() else { return }
        var digests: [NodeID: UInt64] = [:]
        for peer in shard.peerNodes { digests[peer] = shard.leaders.digest(for: peer) }
        shell.publish(digests: digests)
    }

    // MARK: Peer links

    package func name(of node: NodeID) -> String? { shard.topology.node(node)?.name }

    /// Handles a new data connection to a peer. `bootstrap` is the peer's encoded `DirectoryReport`.
    package func peerLinkUp(_ peer: PeerIdentity, bootstrap: Bytes) {
        if formation != nil {
            do throws(DecodingFailure) {
                let report = try DirectoryReport(decoding: bootstrap)
                if let decision = formation?.reported(by: peer.node, directoryID: peer.directoryID, report: report) {
                    act(on: decision)
                }
            } catch {
                shell.note(.unreadableReport(peer.node, error))
            }
        }
        // The metadata may have removed the peer since its admission. Reset, so that a new handshake readmits it.
        guard shard.peers[peer.node] != nil else { return shell.execute { [self] in reset(peer.node, .closed) } }
        let level = FeatureLevel(bits: links?.features(of: peer.node) ?? 0)
        shard.workers.peerLinkOpened(to: peer.node, route: links?.route(to: peer.node))
        shard.peerLinkUp(peer, knowing: level, now: shell.now)
        node.setNeedsFlush()
    }

    package func peerLinkDown(_ peer: NodeID, reason: PeerLinkDownReason) {
        formation?.forget(peer)
        if let process = shard.peers.process(on: peer) { noteFrames(of: process) }
        shard.peerLinkDown(peer, now: shell.now)
        shard.workers.peerLinkClosed(to: peer)
        node.delegate?.observe(.peerLinkReset(peer))
        node.setNeedsFlush()
    }

    /// Passes a peer's payload to the shard, and resets the peer link if the shard rejects it.
    package func received(_ payload: Bytes, from peer: NodeID) {
        if !shard.receive(payload, from: peer, now: shell.now) { reset(peer, .notUnderstood) }
        node.setNeedsFlush()
    }

    package func peerLinkDrained(_ peer: NodeID) {
        shard.setBackedUp(peer, false, now: shell.now)
        node.delegate?.observe(.peerLinkDrained(peer))
        node.setNeedsFlush()
    }

    // MARK: Heartbeats

    /// Handles the failure detector's verdicts: a peer is up, a peer is suspected, or this node has stalled.
    package func livenessChanged(_ verdicts: [LivenessVerdict]) {
        for verdict in verdicts {
            let now = shell.now
            switch verdict {
            case .up(let peer, let incarnation): shard.reports.journal.note(.nodeUp(peer, incarnation), at: now)
            case .suspected(let peer, let reason):
                shard.reports.journal.note(.nodeSuspected(peer, reason), at: now)
                let silence = links?.silence(of: peer) ?? .zero
                shard.reports.elections.note(.suspected(peer, reason, silence: silence), of: nil, at: now)
            case .late(let peer, let isLate):
                shard.setLate(peer, isLate, silence: links?.silence(of: peer) ?? .zero, now: now)
            case .stalled(let time): shard.reports.journal.note(.stoodStill(time), at: now)
            }
            shard.livenessChanged(verdict, now: now)
            if case .stalled = verdict { continue }
            node.delegate?.observe(.liveness(verdict))
        }
        node.setNeedsFlush()
    }

    /// Processes each peer's last heartbeat: its log position, wall clock, hash of led groups and failure timeout.
    private func receiveHeartbeats() {
        guard let links else { return }
        for peer in shard.peerNodes {
            let linkedIdentity = links.linkedPeer(peer)
            if let linkedIdentity, links.isRolledBack(linkedIdentity) { shard.rollbacks.noteRollback(linkedIdentity) }
            guard case .up = links.liveness(of: peer), let heartbeat = links.lastHeartbeat(of: peer) else { continue }
            if let linkedIdentity, linkedIdentity.incarnation == heartbeat.incarnation {
                shard.startHistories.recordPosition(linkedIdentity, frame: heartbeat.frame)
            }
            shard.receive(clock: heartbeat.wall, sequence: heartbeat.sequence, from: peer, now: shell.now)
            shard.at(shell.now).leaders.receive(digest: heartbeat.digest, from: peer)
            let timeout = heartbeat.failureTimeout
            guard shard.peers[peer]?.failureTimeout != timeout else { continue }
            shard.peers.setFailureTimeout(timeout, of: peer)
            shell.note(.failureTimeout(peer, timeout))
        }
    }

    /// Gives the rollback detector the latest log positions that heartbeats have reported for a data directory.
    package func noteFrames(of peer: PeerIdentity) {
        shard.startHistories.recordPosition(links?.frames(of: peer.directoryID) ?? [], of: peer)
    }

    func noteFrames() {
        for peer in shard.peerNodes { if let identity = links?.linkedPeer(peer) { noteFrames(of: identity) } }
    }
}
