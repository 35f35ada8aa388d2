import Gateway
import PeerLink
import Primitives
import QueueHost
import Replication
import Topology

// Opens and closes the peer links of a process, in place of `PeerLinks`.
extension SimulatedProcess {
    var identity: PeerIdentity { PeerIdentity(node: node, store: shard.store, incarnation: shard.incarnation) }

    // MARK: Admission

    /// Returns the reason to refuse a peer, or nil to admit it.
    func refusal(of far: SimulatedProcess) -> PeerRefusal? {
        let refusal = admission.refusal(
            of: far.identity, found: far.shard.histories.found, level: simulation.plan.featureLevel,
            heard: heartbeats.witness.frames(of: far.shard.store), isRewound: heartbeats.witness.isRewound(far.identity)
        )
        refused[far.shard.store] = refusal == nil ? nil : far.shard.incarnation
        if refusal.map({ $0.code != .retired && $0.known == nil }) ?? shard.rollbacks.suspects(far.identity) {
            // The node's earlier acknowledgements no longer count.
            simulation.checker.restarted(far, at: self)
            setNeedsFlush()
        }
        if let refusal { return refusal }
        if !shard.peerNodes.contains(far.node) {
            setNeedsFlush()
            if far.formation == nil {
                shard.addPeer(far.node)
            } else if formation == nil {
                _ = admission.join(far.identity, host: "", address: "", now: now)
            }
            return PeerRefusal(.unknownNode, "")
        }
        if let link = peerLinks[far.node], link.other(than: self).shard.store != far.shard.store,
            case .up = liveness.status(of: far.node)
        {
            return .twice(far.node)
        }
        guard let known = liveness.incarnation(of: far.node), known > far.shard.incarnation else { return nil }
        return .outrun(far.identity, by: known)
    }

    /// Passes the log positions from a peer's heartbeats to the shard's rollback detection.
    func hearFrames(of peer: PeerIdentity) {
        shard.rollbacks.heard(heartbeats.witness.frames(of: peer.store), of: peer)
    }

    /// Handles a peer's refusal of this process.
    func refused(_ refusal: PeerRefusal, by peer: NodeID) {
        guard !isEnding else { return }
        simulation.trace.log("\(node) is refused by \(peer): \(refusal)")
        if let action = admission.refused(refusal, isMember: formation == nil, now: now) { perform(action) }
        if refusal.code == .older { setNeedsFlush() }
    }

    func perform(_ action: PeerAdmission.Action) {
        switch action {
        case .exit: end { $0.giveUp($1) }
        case .setAside: end { $0.setAside($1) }
        case .restart(let known): end { $0.startAgain($1, after: known) }
        case .resetLink(let peer, let store):
            guard let link = peerLinks[peer], link.other(than: self).shard.store == store else { return }
            loop(after: .zero) { [unowned self] in simulation.network.close(link, by: link.end(of: self)) }
        case .logError(let text): simulation.trace.log("\(node): \(text)")
        }
    }

    func admitUnknownPeers() {
        guard simulation.plan.layout.isChosen, formation == nil else { return }
        for peer in admission.unlistedPeers {
            guard let far = peerLinks[peer]?.other(than: self) else { continue }
            if admission.join(far.identity, host: "", address: "", now: now) == .proposed { setNeedsFlush() }
        }
    }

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
        hearFrames(of: link.ends[1 - end].identity)
        shard.peerLinkDown(far, now: now)
        shard.workers.peerLinkClosed(to: far)
        broker.handle(.peerLinkReset(far))
        setNeedsFlush()
    }
}
