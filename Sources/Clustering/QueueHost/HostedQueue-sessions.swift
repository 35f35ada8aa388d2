import NodeTypes
import Primitives
import QueueClient
import QuorumQueue
import Replication
import Topology

// The leader suspends, resumes and closes the sessions of other nodes as those nodes fail and return.
//
// The machine lets a waiting or exclusive consumer replace suspended ones. A suspected node may only be paused while
// its clients are still working, so the leader prevents that until the node's takeover time.
extension HostedQueue {
    func peerChanged(_ peer: NodeID, _ change: PeerChange) {
        guard replica.isServing else {
            if change == .peerLinkLost { leadership?.port.peerLinkReset(peer) }
            return
        }
        switch change {
        case .returned: reconcileSessions(of: peer)
        case .suspected: suspendSessions(of: peer)
        case .peerLinkLost:
            // The sessions of a suspected node continue for as long as its peer link delivers commands.
            if !host.isUp(peer) && leadership?.port.isAttached(to: peer) ?? false {
                suspendSessions(of: peer)
            } else {
                leadership?.port.peerLinkReset(peer)
            }
        case .ended:
            if mayHaveSession(peer) { service.timers.sessions.insert((replica.group, peer), at: host.now) }
        }
    }

    /// Makes the machine agree with the state of a node: closes the sessions of a process that has ended, suspends
    /// those of a silent node, and resumes those of a node that is back.
    func reconcileSessions(of gateway: NodeID) {
        guard host.isUp(gateway) else { return suspendSessions(of: gateway) }
        leadership?.takeovers[gateway] = nil
        var calls: [(GatewayID, LeaderMessage)] = []
        leadership?.port.nodeUp(gateway, into: &calls)
        service.deliver(calls, group: replica.group)
        guard let current = host.incarnation(of: gateway) else { return }
        let known = machine.gatewayNodes.first { $0.node == gateway }?.incarnation
        let hasChanged = known.map { current > $0 || machine.suspendedNodes.contains(gateway) } ?? mayBeOpening(gateway)
        if hasChanged { propose { $0.gatewayUp(gateway, current) } }
    }

    /// Stops deliveries to a silent node, and sets the timers that replace its consumers and close its sessions.
    private func suspendSessions(of gateway: NodeID) {
        guard let leadership else { return }
        leadership.port.peerLinkReset(gateway)
        guard mayHaveSession(gateway) else { return }
        let consumers = machine.consumerStatus.filter { $0.id.session.gateway.node == gateway }
        // An earlier leader may have waited already.
        let isOverdue =
            !replica.hasUnapplied && machine.suspendedNodes.contains(gateway)
            && host.downSince(gateway).map { host.now - $0 >= Takeover.delay } ?? true
        // Gateways below level 12 would refuse a client that has reconnected, instead of waiting for the takeover.
        if leadership.takeovers[gateway] == nil, !consumers.isEmpty || mayBeOpening(gateway), !isOverdue,
            !host.hasEnded(gateway), host.topology.isEnabled(.fencedDeletions)
        {
            let time = host.now + Takeover.delay
            leadership.takeovers[gateway] = time
            service.timers.sessions.insert((replica.group, gateway), at: time)
        }
        // Consumers that share the queue are suspended at once, so that the others get the next messages.
        let servesOne =
            (leadership.proposedRules ?? machine.rules).singleActiveConsumer
            || consumers.contains { $0.options.exclusive }
        if !servesOne || leadership.takeovers[gateway] == nil { proposeSuspension(of: gateway) }
        service.timers.sessions.insert((replica.group, gateway), at: host.now + disconnectedTimeout(of: gateway))
    }

    private func proposeSuspension(of gateway: NodeID) {
        // An unapplied entry may hold this leader's own command that resumes the sessions.
        if replica.hasUnapplied || !machine.suspendedNodes.contains(gateway) { propose { $0.gatewayDown(gateway) } }
    }

    /// Suspends and closes the sessions of a node when that is due. If the node was back in the meantime, a later timer
    /// is set.
    func sessionTimerFired(of gateway: NodeID) {
        guard replica.isServing, let leadership else { return }
        // A node that this process has never heard from may have fallen silent just before this leader was elected.
        let since = host.downSince(gateway).map { $0 == .zero ? replica.leaderSince ?? $0 : $0 }
        let isExpired = since.map { host.now - $0 >= disconnectedTimeout(of: gateway) } ?? false
        if let time = leadership.takeovers[gateway], time <= host.now || isExpired {
            leadership.takeovers[gateway] = nil
            if !leadership.port.isAttached(to: gateway) {
                leadership.port.peerLinkReset(gateway)
                proposeSuspension(of: gateway)
            }
        }
        if isExpired { propose { $0.gatewayExpired(gateway) } }
    }

    /// Proposes a client's batch while some nodes have not reached their takeover time. If it has an exclusive
    /// consumer, their sessions are resumed first, so that the machine refuses it.
    func proposeWithoutTakeover(_ batch: CommandBatch, _ leadership: QueueLeadership) {
        if batch.attachesExclusiveConsumer {
            for (node, incarnation) in machine.gatewayNodes where leadership.takeovers[node] != nil {
                propose { $0.gatewayUp(node, incarnation) }
            }
        }
        replica.propose(Proposal(batch))
    }

    /// Whether unapplied commands of a node may open or resume sessions.
    private func mayBeOpening(_ gateway: NodeID) -> Bool {
        replica.hasUnapplied && leadership?.port.hasResumed(gateway) ?? false
    }

    private func mayHaveSession(_ gateway: NodeID) -> Bool {
        mayBeOpening(gateway) || machine.gatewayNodes.contains { $0.node == gateway }
    }

    /// How long the consumers of a silent node keep their messages.
    private func disconnectedTimeout(of gateway: NodeID) -> Interval {
        if host.hasEnded(gateway) { return .zero }
        guard let record,
            case .int(let own)? = host.topology.effectiveArguments(of: record)["consumer-disconnected-timeout"]
        else { return service.configuration.sessionExpiry }
        return .milliseconds(UInt64(clamping: min(own, 1 << 40)))
    }
}

extension CommandBatch {
    fileprivate var attachesExclusiveConsumer: Bool {
        headers.withUnsafeBytes { headers in
            var reader = CommandReader(headers)
            while let command = try? reader.next() {
                if case .attach(_, let options) = command, options.exclusive { return true }
            }
            return false
        }
    }
}
