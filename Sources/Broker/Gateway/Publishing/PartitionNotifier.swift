import Logging
import NodeTypes
import Primitives
import QueueClient
import Topology

/// Sends `connection.blocked` to a publisher whose messages wait for a leader that this node cannot reach in a partial
/// partition. Some clients then stop publishing, so a connection that still gets confirms is not notified.
struct PartitionNotifier {
    private static let reason = "this node cannot reach the leader of a queue"
    /// If only one peer link is cut, leadership moves to a better-connected node within this time.
    private static let delay = Interval.milliseconds(3_500)

    /// Nodes do not forward messages for each other, so with several cut links a wait can last until a link returns.
    private struct Wait {
        let since: Instant
        /// The connection's confirm count at `since`.
        let confirms: UInt64
        var isAnnounced = false
    }

    /// By the connection's ID.
    private var waits: [UInt64: Wait] = [:]

    mutating func updateBlockedConnections(on gateway: GatewayLoop) {
        let isPartitioned =
            gateway.lease.status.nodeStates.values.contains(.cutOff) && !gateway.planted(.partitionHidden)
        let unreachableQueues =
            isPartitioned ? Set(gateway.queues.byGroup.values.filter(\.hasUnreachableLeader).map(\.group)) : []
        guard !unreachableQueues.isEmpty || !waits.isEmpty else { return }
        let previousWaits = waits
        waits = [:]
        // An alarm or a lost majority already sends its own `connection.blocked`.
        let connections = gateway.connections.values.filter {
            $0.clientProtocol == .amqp091 && $0.isOpen && !$0.isAlarmed && !$0.isInMinority
        }
        for connection in connections.sorted(by: { $0.id < $1.id }) {
            let channels = connection.channels.values
            let confirms = channels.reduce(0) { $0 &+ $1.publisher.confirms.ledger.confirmedCount }
            let isWaiting = channels.contains { $0.publisher.waits(forAnyOf: unreachableQueues) }
            guard isWaiting, var wait = previousWaits[connection.id], wait.confirms == confirms else {
                if previousWaits[connection.id]?.isAnnounced == true { connection.adapter?.alarmChanged(to: nil) }
                if isWaiting { waits[connection.id] = Wait(since: gateway.now, confirms: confirms) }
                continue
            }
            if !wait.isAnnounced && gateway.now - wait.since >= Self.delay {
                wait.isAnnounced = true
                connection.log("connection blocked: \(Self.reason)", level: .warning)
                connection.adapter?.alarmChanged(to: Self.reason)
            }
            waits[connection.id] = wait
        }
    }
}

extension QueueHandle {
    /// Whether commands are waiting for a leader that may be on a node that only this node cannot reach.
    fileprivate var hasUnreachableLeader: Bool {
        guard client.needsTick else { return false }
        if client.isAttached, let leader = client.leader, gateway.leaseStatus.state(of: leader) == .serving {
            return false
        }
        return gateway.node.topology.queue(group: group)?.members.contains {
            gateway.leaseStatus.state(of: $0) == .cutOff
        }
            ?? false
    }
}

extension Publisher {
    /// A publisher without confirms counts as waiting only once the queue applies back-pressure to it.
    fileprivate func waits(forAnyOf queues: Set<GroupID>) -> Bool {
        channel.sessions.contains { group, session in
            queues.contains(group) && session.handle.client.unanswered(session.id) > 0
                && (confirms.unconfirmed > 0 || congestion.isBlocked(on: session.handle))
        }
    }
}
