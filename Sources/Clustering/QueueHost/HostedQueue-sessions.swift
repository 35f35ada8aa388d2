import NodeTypes
import Primitives
import QueueClient
import QuorumQueue
import Replication
import Topology

// The leader suspends, resumes and closes the sessions of other nodes as those nodes fail and return.
//
// The state machine lets a standby or exclusive consumer replace suspended ones. A suspected node may only be paused
// while its clients still work, so the leader prevents such a takeover until `Takeover.delay` has passed. From then on,
// other consumers may also take the messages that the node's consumers hold.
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

    /// Brings the state machine in line with a node's liveness: closes the sessions of a process that has ended,
    /// suspends those of an unreachable node, and resumes those of a node that is back.
    func reconcileSessions(of gateway: NodeID) {
        guard host.isUp(gateway) else { return suspendSessions(of: gateway) }
        leadership?.takeovers[gateway] = nil
        var requests: [(GatewayID, LeaderMessage)] = []
        leadership?.port.nodeUp(gateway, into: &requests)
        service.deliver(requests, group: replica.group)
        guard let current = host.incarnation(of: gateway) else { return }
        let knownIncarnation = machine.gatewayNodes.first { $0.node == gateway }?.incarnation
        let hasChanged =
            knownIncarnation.map { current > $0 || machine.suspendedNodes.contains(gateway) }
            ?? mayBeOpeningSession(gateway)
        if hasChanged { propose { $0.gatewayUp(gateway, current) } }
    }

    /// Stops deliveries to an unreachable node, and sets the timers that replace its consumers and close its sessions.
    private func suspendSessions(of gateway: NodeID) {
        guard let leadership else { return }
        leadership.port.peerLinkReset(gateway)
        guard mayHaveSession(gateway) else { return }
        let consumers = machine.consumerStatus.filter { $0.id.session.gateway.node == gateway }
        // Do not restart the takeover delay if it has already passed under an earlier leader.
        let isOverdue =
            !replica.hasUnapplied && machine.suspendedNodes.contains(gateway)
            && host.downSince(gateway).map { host.now - $0 >= Takeover.delay } ?? true
        let mayHoldMessages = !consumers.isEmpty || replica.hasUnapplied || machine.hasReclaimableMessages(on: gateway)
        if leadership.takeovers[gateway] == nil, mayHoldMessages, !isOverdue, !host.hasEnded(gateway) {
            let time = host.now + Takeover.delay
            leadership.takeovers[gateway] = time
            service.timers.sessions.insert((replica.group, gateway), at: time)
        }
        // Suspend competing consumers at once, so that the others get the next messages. A single active or exclusive
        // consumer is suspended only after the takeover delay.
        let hasSoleConsumer =
            (leadership.proposedRules ?? machine.rules).singleActiveConsumer
            || consumers.contains { $0.options.exclusive }
        if !hasSoleConsumer || leadership.takeovers[gateway] == nil { proposeSuspension(of: gateway) }
        if isOverdue, let since = silentSince(gateway) {
            service.timers.sessions.insert((replica.group, gateway), at: since + Takeover.delay)
        }
        service.timers.sessions.insert((replica.group, gateway), at: host.now + disconnectedTimeout(of: gateway))
    }

    private func proposeSuspension(of gateway: NodeID) {
        // Propose it even if the sessions look suspended, because an unapplied `gatewayUp` may resume them.
        if replica.hasUnapplied || !machine.suspendedNodes.contains(gateway) { propose { $0.gatewayDown(gateway) } }
    }

    /// If this process has never heard from the node, it counts from the election: it may have failed only just before.
    private func silentSince(_ gateway: NodeID) -> Instant? {
        host.downSince(gateway).map { $0 == .zero ? replica.leaderSince ?? $0 : $0 }
    }

    private func proposeReclaim(from gateway: NodeID) {
        guard service.configuration.reclaimsMessages, configuredTimeout == nil,
            QueueBehaviour(max(machine.version, leadership?.proposedVersion ?? 0)).recordsReclaims,
            replica.hasUnappliedEntries || machine.hasReclaimableMessages(on: gateway)
        else { return }
        propose { $0.gatewayOverdue(gateway) }
    }

    /// Suspends or closes a node's sessions if that is due. If the node has returned and failed again since this timer
    /// was set, a later timer handles that failure.
    func sessionTimerFired(of gateway: NodeID) {
        guard replica.isServing, let leadership else { return }
        let since = silentSince(gateway)
        let isExpired = since.map { host.now - $0 >= disconnectedTimeout(of: gateway) } ?? false
        if let time = leadership.takeovers[gateway], time <= host.now || isExpired {
            leadership.takeovers[gateway] = nil
            if !leadership.port.isAttached(to: gateway) {
                leadership.port.peerLinkReset(gateway)
                proposeSuspension(of: gateway)
            }
        }
        if leadership.takeovers[gateway] == nil, !isExpired, !leadership.port.isAttached(to: gateway),
            since.map({ host.now - $0 >= Takeover.delay }) ?? false
        {
            proposeReclaim(from: gateway)
        }
        if isExpired { propose { $0.gatewayExpired(gateway) } }
    }

    /// Proposes a client's batch during another node's takeover delay. If the batch attaches an exclusive consumer,
    /// that node's sessions are resumed first, so that the state machine refuses the new consumer.
    func proposeWithoutTakeover(_ batch: CommandBatch, _ leadership: QueueLeadership) {
        if batch.attachesExclusiveConsumer {
            for (node, incarnation) in machine.gatewayNodes where leadership.takeovers[node] != nil {
                propose { $0.gatewayUp(node, incarnation) }
            }
        }
        replica.propose(Proposal(batch))
    }

    /// Whether unapplied commands of a node may open or resume sessions.
    private func mayBeOpeningSession(_ gateway: NodeID) -> Bool {
        replica.hasUnapplied && leadership?.port.hasResumed(gateway) ?? false
    }

    private func mayHaveSession(_ gateway: NodeID) -> Bool {
        mayBeOpeningSession(gateway) || machine.gatewayNodes.contains { $0.node == gateway }
    }

    /// How long the sessions of an unreachable node stay open.
    private func disconnectedTimeout(of gateway: NodeID) -> Interval {
        host.hasEnded(gateway) ? .zero : configuredTimeout ?? service.configuration.sessionExpiry
    }

    private var configuredTimeout: Interval? {
        guard let record,
            case .int(let milliseconds)? = host.topology.effectiveArguments(of: record)["consumer-disconnected-timeout"]
        else { return nil }
        return .milliseconds(UInt64(clamping: min(milliseconds, 1 << 40)))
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
