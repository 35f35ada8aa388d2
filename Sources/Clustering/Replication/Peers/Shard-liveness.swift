package import PeerLink
package import Primitives
import Raft
package import Topology

// How the shard reacts when peer links and nodes come and go.
extension Shard {
    package func isLinked(_ other: NodeID) -> Bool { peers[other]?.isLinked ?? false }

    /// Whether a node's heartbeats arrive and its data connection is open. Always true for this node.
    package func reaches(_ other: NodeID) -> Bool { other == node || peers[other]?.isReached ?? false }

    package var states: NodeStates { NodeStates(shard: self) }

    package var failureTimeout: Interval { configuration.failureTimeout }

    /// The data connection to a peer is open. Its handshake has given its identity and feature level.
    package func peerLinkUp(_ identity: PeerIdentity, knowing level: FeatureLevel = .newest, now: Instant) {
        self.now = now
        let node = identity.node
        guard peers[node] != nil else { return }
        workers.enqueue(.peerLinkUp(identity, level))
        let isSameDirectory = peers[node]?.directoryID == identity.directoryID
        let isNewProcess = peers[node]?.process != identity.incarnation || !isSameDirectory
        peers[node]?.apply(.linkOpened(identity, level), now: now)
        if isMain { peers[node]?.standing.apply(.connected) }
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
        self.now = now
        guard peers[node] != nil else { return }
        workers.enqueue(.peerLinkDown(node))
        peers[node]?.apply(.linkClosed, now: now)
        lossRecovery.peerLinkDown(node)
        catchUps.peerLinkDown(node)
        if isMain { startHistories.peerLinkDown(node) }
        balancer.peerLinkDown(node)
        leaders.peerLinkDown(node)
        idle.broadcast(.linkDown(node))
    }

    /// A node's heartbeats have started or resumed, or now come from a new process.
    package func nodeUp(_ node: NodeID, _ incarnation: Incarnation, now: Instant) {
        self.now = now
        guard peers[node] != nil else { return }
        workers.enqueue(.nodeUp(node, incarnation))
        let isNewProcess = peers[node]?.heardProcess.map { $0 < incarnation } ?? false
        let isSameProcess = peers[node]?.heardProcess == incarnation
        peers[node]?.apply(.heard(incarnation), now: now)
        balancer.nodeUp(node, isSameProcess: isSameProcess)
        balancer.updateConnectivity()
        idle.broadcast(.nodeUp(node, isNewProcess: isNewProcess))
        directories.checkDirectory(of: node)
    }

    /// Handles a node whose heartbeats have stopped. Its non-idle groups elect at once, most recently active first.
    ///
    /// - Parameter hasEnded: the node has closed its connections or announced its shutdown.
    package func nodeSuspected(_ node: NodeID, hasEnded: Bool = false, now: Instant) {
        self.now = now
        guard peers[node] != nil else { return }
        workers.enqueue(.nodeSuspected(node, hasEnded: hasEnded))
        peers[node]?.apply(.silent(hasEnded: hasEnded), now: now)
        clock.forget(node)
        balancer.updateConnectivity()
        if isMain { absences.watch(node) }
        metadataQueries.retryNow()
        idle.record(.suspected(node))
        let affected = idle.inUse.filter { $0.isLeader || $0.knownLeader == node }.sorted {
            ($1.election.lastActivity, $0.group) < ($0.election.lastActivity, $1.group)
        }
        for replica in affected { ReplicaEvent.suspected(node).deliver(to: replica, in: self) }
    }

    /// The process of a node has certainly ended; see `AbsenceDetector`.
    func nodeEnded(_ node: NodeID) {
        workers.enqueue(.nodeEnded(node))
        peers[node]?.apply(.endConfirmed, now: now)
        idle.broadcast(.ended(node))
    }

    /// A peer's data directory was rolled back. Its earlier acknowledgements no longer count, including those that are
    /// still in flight.
    func distrust(_ node: NodeID) {
        workers.enqueue(.peerDistrusted(node))
        if isMain { peers[node]?.standing.apply(.rolledBack) }
        for replica in allReplicas where replica.isLeader { replica.raft.peerRestarted(node) }
    }

    /// Sets whether a peer link is applying backpressure. Appends and deliveries wait while it is.
    package func setBackedUp(_ peer: NodeID, _ isBackedUp: Bool, now: Instant) {
        self.now = now
        guard peers[peer]?.isBackedUp ?? isBackedUp != isBackedUp else { return }
        peers[peer]?.isBackedUp = isBackedUp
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
        self.now = now
        guard time >= configuration.failureTimeout * 2 else { return }
        workers.enqueue(.nodeStalled(time))
        idle.broadcast(.stalled)
    }

    func leaderSuspected(_ replica: Replica) {
        step(replica) { $0.leaderSuspected(into: &$1) }
    }
}
