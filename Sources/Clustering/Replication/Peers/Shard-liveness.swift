package import NodeTypes
package import PeerLink
package import Primitives
import Raft
package import Topology

// How the shard reacts when peer links and nodes come and go.
extension Shard {
    /// The data connection to a peer is open. Its handshake has given its identity and feature level.
    package func peerLinkUp(_ identity: PeerIdentity, knowing level: FeatureLevel = .newest, now: Instant) {
        advance(to: now)
        let node = identity.node
        guard peers[node] != nil else { return }
        workers.enqueue(.peerLinkUp(identity, level))
        let isSameDirectory = peers[node]?.directoryID == identity.directoryID
        let isNewProcess = peers[node]?.process != identity.incarnation || !isSameDirectory
        peers.apply(.linkOpened(identity, level), to: node, now: now)
        if isMain { peers.record(.connected, about: node) }
        directories.checkRetired(node)
        guard !(peers[node]?.standing.isRetiredDirectory ?? true) else { return }
        if isMain { startHistories.peerLinkUp(node) }
        balancer.updateConnectivity(newLink: node)
        // A transfer to the preferred leader may have been lost with the previous link.
        if !isNewProcess { balancer.scheduleLeadershipReturn(of: node) }
        directories.peerLinkUp(node, on: identity.directoryID)
        // A new connection starts without backpressure.
        setBackedUp(node, false, now: now)
        idle.broadcast(.linkUp(node, isNewProcess: isNewProcess, isSameDirectory: isSameDirectory))
        directories.checkDirectory(of: node)
        metadataProposer.raiseFeatureLevelIfPossible()
        leaders.announceAll(to: node)
        metadataProposer.peerLinkUp(node)
    }

    /// The data connection to a peer is closed, and messages in flight may be lost.
    package func peerLinkDown(_ node: NodeID, now: Instant) {
        advance(to: now)
        guard peers[node] != nil else { return }
        workers.enqueue(.peerLinkDown(node))
        peers.apply(.linkClosed, to: node, now: now)
        lossRecovery.peerLinkDown(node)
        catchUps.peerLinkDown(node)
        if isMain { startHistories.peerLinkDown(node) }
        balancer.peerLinkDown(node)
        leaders.peerLinkDown(node)
        idle.broadcast(.linkDown(node))
    }

    /// Acts on a verdict of the failure detector. The main shard passes it on to its workers.
    func livenessChanged(_ verdict: LivenessVerdict, now: Instant) {
        switch verdict {
        case .up(let node, let incarnation): nodeUp(node, incarnation, now: now)
        case .suspected(let node, let reason): nodeSuspected(node, reason, now: now)
        case .stalled(let time): nodeStalled(for: time, now: now)
        case .late: break
        }
    }

    /// A node's heartbeats have started or resumed, or now come from a new process.
    package func nodeUp(_ node: NodeID, _ incarnation: Incarnation, now: Instant) {
        advance(to: now)
        guard peers[node] != nil else { return }
        workers.enqueue(.liveness(.up(node, incarnation)))
        let isNewProcess = peers[node]?.heardProcess.map { $0 < incarnation } ?? false
        let isSameProcess = peers[node]?.heardProcess == incarnation
        peers.apply(.heard(incarnation), to: node, now: now)
        leaders.nodeUp(node)
        balancer.nodeUp(node, isSameProcess: isSameProcess)
        balancer.updateConnectivity()
        idle.broadcast(.nodeUp(node, isNewProcess: isNewProcess))
        directories.checkDirectory(of: node)
    }

    /// Handles a node whose heartbeats have stopped. Its non-idle groups elect at once, most recently active first.
    package func nodeSuspected(_ node: NodeID, _ reason: SuspicionReason = .silence(.zero), now: Instant) {
        advance(to: now)
        guard peers[node] != nil else { return }
        workers.enqueue(.liveness(.suspected(node, reason)))
        peers.apply(.silent(hasEnded: reason.indicatesExit), to: node, now: now)
        clock.forget(node)
        balancer.updateConnectivity()
        if isMain { absences.watch(node) }
        metadataQueries.retryNow()
        idle.record(.suspected(node))
        let affected = idle.inUse.filter { $0.isLeader || $0.knownLeader == node }.sorted {
            ($1.election.lastActivity, $0.group) < ($0.election.lastActivity, $1.group)
        }
        for replica in affected { deliver(.suspected(node), to: replica) }
    }

    /// The process of a node has certainly ended; see `AbsenceDetector`.
    func nodeEnded(_ node: NodeID) {
        workers.enqueue(.nodeEnded(node))
        peers.apply(.endConfirmed, to: node, now: now)
        idle.broadcast(.ended(node))
    }

    /// A peer's data directory was rolled back. Its earlier acknowledgements no longer count, including those that are
    /// still in flight.
    func distrust(_ node: NodeID) {
        workers.enqueue(.peerDistrusted(node))
        if isMain { peers.record(.rolledBack, about: node) }
        for replica in allReplicas where replica.isLeader { replica.peerRestarted(node) }
    }

    /// Sets whether a peer link is applying backpressure. Appends and deliveries wait while it is.
    package func setBackedUp(_ peer: NodeID, _ isBackedUp: Bool, now: Instant) {
        advance(to: now)
        guard peers[peer]?.isBackedUp ?? isBackedUp != isBackedUp else { return }
        peers.setBackedUp(peer, isBackedUp)
        workers.mainConnectionBackedUp(peer, isBackedUp)
        for replica in idle.inUse where replica.isLeader {
            if replica.peers.contains(peer) { step(replica) { $0.setPaused(peer, isBackedUp, into: &$1) } }
            if !isBackedUp { enqueue(replica) }
            // Let the sweep check whether the replica can become idle now that the backpressure has ended.
            if !isBackedUp && idle.isEnabled { scheduleSweep(replica) }
        }
    }

    /// Steps down in all groups with other voters if this node was paused long enough to have been replaced.
    ///
    /// After a shorter pause, as under a CPU quota, the peers have often not suspected this node. If they have elected
    /// other leaders, their higher terms make this node step down.
    package func nodeStalled(for time: Interval, now: Instant) {
        advance(to: now)
        guard time >= configuration.failureTimeout * 2 else { return }
        workers.enqueue(.liveness(.stalled(time)))
        idle.broadcast(.stalled)
    }

    /// Records the clock reading in a peer's heartbeat.
    package func receive(clock wall: WallTime, sequence: UInt64, from node: NodeID, now: Instant) {
        advance(to: now)
        guard peers[node] != nil else { return }
        workers.enqueue(.clock(node, wall, sequence: sequence))
        if clock.receive(wall, sequence: sequence, from: node) { proposeWaitingForTime() }
    }

    // MARK: Late leaders

    func setLate(_ peer: NodeID, _ isLate: Bool, silence: Interval, now: Instant) {
        for group in at(now).lateLeaders.set(peer, isLate: isLate, silence: silence) { giveUp(peer, in: group) }
    }

    package func clientWaits(for group: GroupID, now: Instant) {
        guard lateLeaders.isAnyLate, let leader = leader(of: group).node,
            let members = lateLeaders.members(replacing: leader, in: group)
        else { return }
        if at(now).lateLeaders.ask(members, toReplace: leader, in: group) { giveUp(leader, in: group) }
    }

    func giveUp(_ leader: NodeID, in group: GroupID) {
        workers.run(for: group) { shard in
            guard let replica = shard.replicas[group], replica.knownLeader == leader else { return }
            shard.leaderSuspected(replica)
            shard.campaigns.expedite(group)
        }
    }
}
