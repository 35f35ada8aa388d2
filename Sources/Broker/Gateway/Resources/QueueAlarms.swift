package import Primitives
import Topology

/// Finds the alarms that apply to a queue, and decides whether they block a message.
package struct QueueAlarms {
    enum Verdict {
        case unaffected
        /// The message goes to an alarmed node, because it cannot wait.
        case tolerated
        case mustWait
    }

    /// The bytes that one event loop accepts during an alarm from the publishers that cannot wait.
    private static let toleratedByteLimit = 16 << 20

    let gateway: GatewayLoop

    /// The reason of the alarm that blocks publishing to a queue; nil if there is none.
    package func reason(for group: GroupID) -> String? { gateway.alarms.reason ?? perNodeAlarms(of: group).reason }

    /// The alarms that block the publishers to a queue because of the nodes that store it.
    ///
    /// - Parameter source: a queue out of which the messages are moved. Its own nodes do not count, because the move
    ///   adds nothing to them.
    package func perNodeAlarms(of group: GroupID, from source: GroupID? = nil) -> ResourceAlarms {
        guard !gateway.alarms.active.perNodeAlarms.isEmpty, let queue = gateway.node.topology.queue(group: group) else {
            return []
        }
        let sourceNodes = source.flatMap { gateway.node.topology.queue(group: $0)?.members } ?? []
        return gateway.alarms.active.combinedAlarms(of: queue.members.filter { !sourceNodes.contains($0) })
    }

    /// Decides on a routed message, and blocks its connection if one of its queues has a replica on an alarmed node.
    /// Routes to such queues are not cached, so the messages to all other queues need no check.
    ///
    /// - Parameter canWait: false if waiting would delay the acknowledgements of a client with credit, or of a commit.
    func check(
        _ queues: [GroupID], reachesBridge: Bool, size: Int, from connection: GatewayConnection, canWait: Bool
    ) throws(Refusal) -> Verdict {
        guard !gateway.alarms.active.perNodeAlarms.isEmpty else { return .unaffected }
        let mqttStore = reachesBridge ? gateway.node.topology.mqttStore(vhost: connection.vhost)?.group : nil
        guard connection.hitsAlarm(at: queues + [mqttStore].compactMap(\.self)), let reason = connection.alarmReason
        else { return .unaffected }
        let refusal = Refusal.unavailable("publishers are blocked: a node with a replica of the queue is \(reason)")
        guard connection.socketAdapter != nil else { throw refusal }
        if canWait { return .mustWait }
        guard gateway.alarms.toleratedBytes < Self.toleratedByteLimit else { throw refusal }
        gateway.alarms.toleratedBytes += size
        return .tolerated
    }

    /// Releases the connections whose queue has been deleted, or moved off its alarmed node.
    func releaseConnections() {
        guard !gateway.alarms.active.perNodeAlarms.isEmpty else { return }
        let unblockedConnections = gateway.connections.values.filter { $0.alarmedQueue != nil && $0.alarmReason == nil }
        for connection in unblockedConnections.sorted(by: { $0.id < $1.id }) { connection.updateAlarmState() }
    }
}
