import Primitives
import QueueClient
import QuorumQueue
import Replication
import Topology

// The leader suspends, resumes and closes the sessions of other nodes as those nodes fail and return.
extension HostedQueue {
    func peerChanged(_ peer: NodeID, _ change: PeerChange) {
        guard replica.isServing else {
            if change == .linkLost { leadership?.port.linkReset(peer) }
            return
        }
        switch change {
        case .returned: reconcileSessions(of: peer)
        case .suspected: suspendSessions(of: peer)
        case .linkLost:
            // The sessions of a suspected node continue for as long as its link delivers commands.
            if !host.isUp(peer) && leadership?.port.listens(to: peer) ?? false {
                suspendSessions(of: peer)
            } else {
                leadership?.port.linkReset(peer)
            }
        case .ended:
            if mayHaveSession(peer) { service.timers.sessions.insert((replica.group, peer), at: host.now) }
        }
    }

    /// Makes the machine agree with the state of a node: closes the sessions of a process that has ended, suspends
    /// those of a node that is not heard, and resumes those of a node that is back.
    func reconcileSessions(of gateway: NodeID) {
        guard host.isUp(gateway) else { return suspendSessions(of: gateway) }
        var calls: [(GatewayID, LeaderMessage)] = []
        leadership?.port.nodeUp(gateway, into: &calls)
        service.deliver(calls, group: replica.group)
        guard let current = host.incarnation(of: gateway) else { return }
        let known = machine.gatewayNodes.first { $0.node == gateway }?.incarnation
        let isNews = known.map { current > $0 || machine.suspendedNodes.contains(gateway) } ?? mayBeOpening(gateway)
        if isNews { propose { $0.gatewayUp(gateway, current) } }
    }

    /// Stops deliveries to a node that is not heard, and sets the timer that closes its sessions.
    private func suspendSessions(of gateway: NodeID) {
        leadership?.port.linkReset(gateway)
        guard mayHaveSession(gateway) else { return }
        // An unapplied entry may hold this leader's own command that resumes the sessions.
        if replica.hasUnapplied || !machine.suspendedNodes.contains(gateway) { propose { $0.gatewayDown(gateway) } }
        service.timers.sessions.insert((replica.group, gateway), at: host.now + disconnectedTimeout(of: gateway))
    }

    /// Closes the sessions of a node, unless it was back in the meantime; a later timer is set in that case.
    func expireSessions(of gateway: NodeID) {
        guard replica.isServing, let since = host.downSince(gateway),
            host.now - since >= disconnectedTimeout(of: gateway)
        else { return }
        propose { $0.gatewayExpired(gateway) }
    }

    /// Whether unapplied commands of a node may open or resume sessions.
    private func mayBeOpening(_ gateway: NodeID) -> Bool {
        replica.hasUnapplied && leadership?.port.hasHeard(gateway) ?? false
    }

    private func mayHaveSession(_ gateway: NodeID) -> Bool {
        mayBeOpening(gateway) || machine.gatewayNodes.contains { $0.node == gateway }
    }

    /// How long the consumers of a node that is not heard keep their messages.
    private func disconnectedTimeout(of gateway: NodeID) -> Interval {
        if host.hasEnded(gateway) { return .zero }
        guard let record,
            case .int(let own)? = host.topology.effectiveArguments(of: record)["consumer-disconnected-timeout"]
        else { return service.configuration.sessionExpiry }
        return .milliseconds(UInt64(clamping: min(own, 1 << 40)))
    }
}
