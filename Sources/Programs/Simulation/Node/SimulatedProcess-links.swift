import Gateway
import PeerLink
import Primitives
import QueueHost
import Replication
import Topology

// Opens and closes the peer links of a process, in place of `PeerLinks`.
extension SimulatedProcess {
    var identity: PeerIdentity {
        PeerIdentity(node: node, directoryID: shard.directoryID, incarnation: shard.incarnation)
    }

    // MARK: Admission

    func refusal(of remote: SimulatedProcess) -> PeerRefusal? {
        let peer = AuthenticatedPeer(
            simulated: remote.identity, cluster: remote.driver.peers.clusterID,
            features: level.bits & remote.level.bits,
            positionAtStartup: remote.shard.startHistories.positionAtStartup)
        let refusal = driver.peers.refusal(of: peer)
        refused[remote.shard.directoryID] = refusal == nil ? nil : remote.shard.incarnation
        if refusal.map({ $0.code != .retired && $0.known == nil }) ?? shard.rollbacks.suspects(remote.identity) {
            // The node's earlier acknowledgements no longer count.
            simulation.raftChecker.acknowledgements.restarted(remote, at: self)
        }
        if let refusal { return refusal }
        if !peers.contains(remote.node) {
            guard driver.peers.admits(peer, at: Self.address(of: remote.node)) else {
                return PeerRefusal(.unknownNode, "")
            }
            addPeer(remote.node)
        }
        if let link = peerLinks[remote.node], link.other(than: self).shard.directoryID != remote.shard.directoryID,
            case .up = liveness.status(of: remote.node)
        {
            return .duplicateNode(remote.node)
        }
        guard let known = liveness.incarnation(of: remote.node), known > remote.shard.incarnation else { return nil }
        return .staleIncarnation(remote.identity, by: known)
    }

    func refused(_ refusal: PeerRefusal, by peer: NodeID) {
        guard !isEnding else { return }
        simulation.trace.log("\(node) is refused by \(peer): \(refusal)")
        driver.peers.notAdmitted(refusal)
    }

    func addPeer(_ peer: NodeID) {
        if !peers.contains(peer) { peers.append(peer) }
        liveness.add(peer, now: now)
        shard.addPeer(peer)
        simulation.queueChecker.takeovers.watchAllPeers(of: node)
        setNeedsFlush()
    }

    func updatePeers(keeping keptPeers: [NodeID]) {
        for peer in peers where !keptPeers.contains(peer) {
            reset(peer, .closed)
            liveness.remove(peer)
        }
        for peer in shard.peerNodes { liveness.add(peer, now: now) }
        peers = shard.peerNodes
        simulation.queueChecker.takeovers.watchAllPeers(of: node)
    }

    private static func address(of node: NodeID) -> PeerAddress { PeerAddress(host: "\(node)", port: 1) }

    private func recordPeerProcess(_ remote: SimulatedProcess) {
        // A node whose own disk was also rolled back cannot detect the peer's rollback.
        if !simulation.directories.undetectedRollbacks.contains(node) && !shard.rollbacks.suspects(remote.identity) {
            simulation.raftChecker.recovery.linked(remote)
            // Once a peer is admitted, it is too late to detect its rollback.
            simulation.directories.undetectedRollbacks.remove(remote.node)
        }
        guard lastLinkedProcess[remote.node] != remote.identity else { return }
        lastLinkedProcess[remote.node] = remote.identity
        simulation.raftChecker.acknowledgements.restarted(remote, at: self)
    }

    // MARK: Links

    func peerLinkUp(_ link: VirtualPeerLink, _ report: Bytes) {
        let end = link.end(of: self)
        let remote = link.ends[1 - end]
        guard !link.isBroken, !link.isClosed[end] else {
            link.isClosed[end] = true
            return
        }
        if let old = peerLinks[remote.node] { peerLinkDown(old) }
        link.isUp[end] = true
        peerLinks[remote.node] = link
        simulation.trace.note(node, "link up", UInt64(remote.node.rawValue), 0)
        for connection in link.connections { schedule(ConnectionWatchdog(), for: connection, of: link) }
        recordPeerProcess(remote)
        updateLiveness { $0.connected(remote.node, remote.shard.incarnation, now: now, into: &$1) }
        driver.peers.peerLinkUp(remote.identity, bootstrap: report)
    }

    /// Pings a connection and resets the peer link when it is silent, as `PeerChannelHandler` does.
    private func schedule(_ watchdog: ConnectionWatchdog, for connection: Int, of link: VirtualPeerLink) {
        loop(after: ConnectionWatchdog.interval) { [unowned self] in
            let end = link.end(of: self)
            guard !link.isClosed[end] else { return }
            var watchdog = watchdog
            let isResponsive = liveness.isResponsive(link.other(than: self).node, now: now)
            let isSilent = watchdog.tick(received: link.arrivals[end][connection] ?? 0, isPeerResponsive: isResponsive)
            if isSilent && simulation.plant != .silentConnectionKept {
                simulation.coverage.add(.silentConnection)
                return simulation.network.close(link, by: end)
            }
            simulation.network.ping(connection, from: self, over: link)
            schedule(watchdog, for: connection, of: link)
        }
    }

    func peerLinkDown(_ link: VirtualPeerLink) {
        let end = link.end(of: self)
        guard !link.isClosed[end] else { return }
        link.isClosed[end] = true
        guard link.isUp[end] else { return }
        let remote = link.ends[1 - end].node
        if peerLinks[remote] === link { peerLinks[remote] = nil }
        simulation.trace.note(node, "link down", UInt64(remote.rawValue), 0)
        driver.peers.peerLinkDown(remote, reason: .closed)
    }

    func received(_ payload: Bytes, from peer: NodeID) {
        simulation.trace.note(node, "receive", UInt64(peer.rawValue), UInt64(CRC32C.checksum(payload)))
        driver.peers.received(payload, from: peer)
    }

    func send(_ payload: Bytes, to peer: NodeID, fromShard number: Int) {
        simulation.trace.note(node, "send", UInt64(peer.rawValue), UInt64(CRC32C.checksum(payload)))
        guard let link = peerLinks[peer] else { return }
        simulation.cluster.releases.check(payload, from: self, to: link.other(than: self))
        simulation.network.send(payload, from: self, shard: number, over: link)
    }

    func peerLinkDrained(_ peer: NodeID, _ link: VirtualPeerLink) {
        loop(after: .zero) { [unowned self] in
            guard peerLinks[peer] === link else { return }
            if let route = link.route(of: self) { for worker in workers { worker.drained(route) } }
            driver.peers.peerLinkDrained(peer)
        }
    }
}

extension SimulatedProcess: PeerTransport {
    func send(_ payload: Bytes, to peer: NodeID) { send(payload, to: peer, fromShard: 0) }
    func flush() {}
    func isBackedUp(_ peer: NodeID) -> Bool { peerLinks[peer].map { $0.isBackedUp[1 - $0.end(of: self)] } ?? false }

    func reset(_ peer: NodeID, _ reason: PeerLinkDownReason) {
        if reason != .closed { simulation.fail("peer protocol", "\(node) resets \(peer): \(reason)") }
        if let link = peerLinks[peer] { simulation.network.close(link, by: link.end(of: self)) }
    }

    func linkedPeer(_ peer: NodeID) -> PeerIdentity? { peerLinks[peer]?.other(than: self).identity }
    func features(of peer: NodeID) -> UInt64? { peerLinks[peer].map { level.bits & $0.other(than: self).level.bits } }
    func route(to peer: NodeID) -> PeerRoute? { peerLinks[peer]?.route(of: self) }
    func address(of peer: NodeID) -> PeerAddress? { Self.address(of: peer) }
    func liveness(of peer: NodeID) -> LivenessStatus { liveness.status(of: peer) }
    func silence(of peer: NodeID) -> Interval { liveness.silence(of: peer, now: now) }
    func frames(of directoryID: DirectoryID) -> [ProcessLogPosition] { heartbeats.witness.frames(of: directoryID) }
    func isRolledBack(_ process: PeerIdentity) -> Bool { heartbeats.witness.isRolledBack(process) }

    func lastHeartbeat(of peer: NodeID) -> Heartbeat? {
        var heartbeat = liveness.report(of: peer)
        if simulation.plant == .ownClockCounts { heartbeat?.wall = wall }
        return heartbeat
    }

    func isListening(_ peer: NodeID) -> Bool {
        simulation.process(peer) != nil && !simulation.network.isCut(node, peer)
            && !simulation.network.isCut(peer, node)
    }
}
