import Gateway
import PeerLink
import Primitives
import QueueHost
import Replication
import Topology

enum PeerLinkRefusal: Hashable {
    /// The process's data directory was replaced, and no group needs it any more.
    case retired
    /// The data directory was rolled back, and the other nodes can replace all of its data.
    case wentBack
    /// The data directory was rolled back, and the other nodes may be unable to replace its data.
    case older
    /// Another process of the same node is running on another data directory.
    case twice
    /// A process of the same node with a higher start number is known.
    case outrun(by: Incarnation)
}

// Admits peers and tracks peer links, as `PeerLinks` and `ReplicationNode` do.
extension SimulatedProcess {
    var identity: PeerIdentity { PeerIdentity(node: node, store: shard.store, incarnation: shard.incarnation) }

    // MARK: Admission

    /// Returns the reason to refuse a peer, or nil to admit it.
    func refusal(of far: SimulatedProcess) -> PeerLinkRefusal? {
        let judgement = judgement(of: far)
        refused[far.shard.store] = judgement == nil ? nil : far.shard.incarnation
        if let judgement { return judgement }
        if let link = peerLinks[far.node], link.other(than: self).shard.store != far.shard.store,
            case .up = liveness.status(of: far.node)
        {
            return .twice
        }
        if let known = liveness.incarnation(of: far.node), known > far.shard.incarnation { return .outrun(by: known) }
        return nil
    }

    /// Mirrors `ReplicationNode.refusal(of:)`.
    private func judgement(of far: SimulatedProcess) -> PeerLinkRefusal? {
        let store = far.shard.store
        let isReplaced = simulation.plant == .awayDiskRetired && shard.topology.isReplaced(store, of: far.node)
        if isReplaced || shard.stores.isRetired(store, of: far.node) { return .retired }
        // A data directory that has lost records also looks rolled back.
        if simulation.plant == .olderCopyTrusted || simulation.plant == .lostRecordsVote { return nil }
        hearFrames(of: far.node, on: store)
        if heartbeats.witness.isRewound(far.identity) { shard.rollbacks.rewound(far.identity) }
        let verdict = shard.rollbacks.verdict(on: far.identity, found: far.found, knowing: simulation.plan.featureLevel)
        if case .isOutrun(let known) = verdict { return .outrun(by: known) }
        guard verdict != .welcome else { return nil }
        // The refused node's earlier acknowledgements no longer count.
        simulation.checker.restarted(far, at: self)
        setNeedsFlush()
        if verdict == .awaitsHistory { return nil }
        return verdict == .isReplaceable ? .wentBack : .older
    }

    /// Passes the log positions from a peer's heartbeats to the shard's rollback detection.
    func hearFrames(of peer: NodeID, on store: StoreID) {
        for heard in heartbeats.witness.frames(of: store) {
            shard.rollbacks.heard(
                PeerIdentity(node: peer, store: store, incarnation: heard.incarnation), frame: heard.frame)
        }
    }

    /// Handles a peer's refusal of this process.
    func refused(_ refusal: PeerLinkRefusal, by peer: NodeID) {
        guard !isEnding else { return }
        simulation.trace.log("\(node) is refused by \(peer): \(refusal)")
        switch refusal {
        case .retired: end { $0.giveUp($1, refusedBy: peer) }
        case .wentBack: end { $0.setAside($1) }
        case .outrun(let known): outrun(by: known)
        case .older:
            shard.rollbacks.suspendVoting(now: now)
            setNeedsFlush()
        case .twice: break
        }
    }

    func outrun(by known: Incarnation) { end { $0.startAgain($1, after: known) } }

    /// Lets `successor` replace this process after the current pass of the loop.
    private func end(_ successor: @escaping (Simulation, SimulatedProcess) -> Void) {
        guard !isEnding else { return }
        isEnding = true
        loop(after: .microseconds(100)) { [unowned self] in successor(simulation, self) }
    }

    private func meet(_ far: SimulatedProcess) {
        // A node whose own disk was also rolled back cannot detect the peer's rollback.
        if !simulation.strays.outdated.contains(node) && !shard.rollbacks.suspects(far.identity) {
            simulation.checker.linked(far)
            // Once a peer is admitted, it is too late to detect its rollback.
            simulation.strays.outdated.remove(far.node)
        }
        guard met[far.node] != far.identity else { return }
        met[far.node] = far.identity
        simulation.checker.restarted(far, at: self)
    }

    /// Ends the process if an event requires it, or closes a peer link so that the next handshake can refuse the peer.
    func heed(_ event: ShardEvent) {
        switch event {
        case .foreignStore(let peer, let store), .wentBack(let peer, let store):
            guard let link = peerLinks[peer], link.other(than: self).shard.store == store else { return }
            loop(after: .zero) { [unowned self] in simulation.network.close(link, by: link.end(of: self)) }
        case .outrun(let known): outrun(by: known)
        case .historyAbandoned: end { $0.setAside($1) }
        default: break
        }
    }

    // MARK: Links

    func peerLinkUp(_ link: VirtualPeerLink, _ report: Bytes) {
        let end = link.end(of: self)
        let far = link.ends[1 - end]
        guard !link.isBroken, !link.isClosed[end] else {
            link.isClosed[end] = true
            return
        }
        if let old = peerLinks[far.node] { peerLinkDown(old) }
        link.isUp[end] = true
        peerLinks[far.node] = link
        simulation.trace.note(node, "link up", UInt64(far.node.rawValue), 0)
        for connection in link.connections { schedule(ConnectionWatchdog(), for: connection, of: link) }
        meet(far)
        watch { $0.connected(far.node, far.shard.incarnation, now: now, into: &$1) }
        if formation != nil {
            guard let report = try? StoreReport(decoding: report) else {
                return simulation.fail("formation", "\(node) cannot read the store report of \(far.node)")
            }
            if let decision = formation?.reported(by: far.node, store: far.shard.store, report: report) {
                act(on: decision)
            }
        }
        shard.workers.peerLinkOpened(to: far.node, route: link.route(of: self))
        shard.peerLinkUp(far.identity, knowing: simulation.plan.featureLevel, now: now)
        setNeedsFlush()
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

    func act(on decision: Formation.Decision) {
        switch decision {
        case .wait: break
        case .found(let members), .join(let members):
            let waiting = formation?.waiting ?? []
            formation = nil
            shard.found(members: members, now: now)
            bootstrap = StoreReport(members: members).encoded()
            loop(after: .zero) { [unowned self] in
                for link in waiting.compactMap({ peerLinks[$0] }) {
                    simulation.network.close(link, by: link.end(of: self))
                }
            }
        }
    }

    func peerLinkDown(_ link: VirtualPeerLink) {
        let end = link.end(of: self)
        guard !link.isClosed[end] else { return }
        link.isClosed[end] = true
        guard link.isUp[end] else { return }
        let far = link.ends[1 - end].node
        if peerLinks[far] === link { peerLinks[far] = nil }
        simulation.trace.note(node, "link down", UInt64(far.rawValue), 0)
        formation?.forget(far)
        hearFrames(of: far, on: link.ends[1 - end].shard.store)
        shard.peerLinkDown(far, now: now)
        shard.workers.peerLinkClosed(to: far)
        broker.handle(.peerLinkReset(far))
        setNeedsFlush()
    }
}
