import PeerLink
import Primitives
import QueueHost
import Replication
import Topology

/// Why a process is not let in.
enum PeerLinkRefusal: Hashable {
    /// Another data directory has taken the place of its own, and nobody counts on that any more.
    case retired
    /// Its data directory is an older copy of itself, and the others can give it everything anew.
    case wentBack
    /// The same, and they may not be able to.
    case older
    /// A process of its node is up on another data directory.
    case twice
    /// A later process of its node is known.
    case outrun(by: Incarnation)
}

// Who is linked with whom, as `PeerLinks` and `ReplicationNode` have it.
extension SimulatedProcess {
    var identity: PeerIdentity { PeerIdentity(node: node, store: shard.store, incarnation: shard.incarnation) }

    // MARK: Admission

    /// Why another process is not let in; nil for one that is.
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

    /// By `ReplicationNode.refusal(of:)`.
    private func judgement(of far: SimulatedProcess) -> PeerLinkRefusal? {
        let store = far.shard.store
        let isReplaced = simulation.plant == .awayDiskRetired && shard.topology.isReplaced(store, of: far.node)
        if isReplaced || shard.stores.isRetired(store, of: far.node) { return .retired }
        // A store that has lost records has gone back, too.
        if simulation.plant == .olderCopyTrusted || simulation.plant == .lostRecordsVote { return nil }
        hearFrames(of: far.node, on: store)
        if heartbeats.witness.isRewound(far.identity) { shard.rollbacks.rewound(far.identity) }
        let verdict = shard.rollbacks.verdict(on: far.identity, found: far.found, knowing: simulation.plan.featureLevel)
        if case .isOutrun(let known) = verdict { return .outrun(by: known) }
        guard verdict != .welcome else { return nil }
        // What its node had acknowledged here counts no more.
        simulation.checker.restarted(far, at: self)
        setNeedsFlush()
        if verdict == .awaitsHistory { return nil }
        return verdict == .isReplaceable ? .wentBack : .older
    }

    /// What was heard of a node's disk up to this moment counts.
    func hearFrames(of peer: NodeID, on store: StoreID) {
        for heard in heartbeats.witness.frames(of: store) {
            shard.rollbacks.heard(
                PeerIdentity(node: peer, store: store, incarnation: heard.incarnation), frame: heard.frame)
        }
    }

    /// The other side does not let this process in.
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

    /// The others know a later process of this node.
    func outrun(by known: Incarnation) { end { $0.startAgain($1, after: known) } }

    /// Makes room for another process, once this turn of the loop is over.
    private func end(_ successor: @escaping (Simulation, SimulatedProcess) -> Void) {
        guard !isEnding else { return }
        isEnding = true
        loop(after: .microseconds(100)) { [unowned self] in successor(simulation, self) }
    }

    /// A process is linked: perhaps another one than the last on its node.
    private func meet(_ far: SimulatedProcess) {
        // One whose own disk was put back with the other's cannot tell.
        if !simulation.strays.outdated.contains(node) && !shard.histories.suspects(far.identity) {
            simulation.checker.linked(far)
            // If its disk is an older copy, it is too late to notice that.
            simulation.strays.outdated.remove(far.node)
        }
        guard met[far.node] != far.identity else { return }
        met[far.node] = far.identity
        simulation.checker.restarted(far, at: self)
    }

    /// A new handshake is to tell the peer what the last one could not.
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

    /// Pings a connection and resets the link when it is silent, as `PeerChannelHandler` does.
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
