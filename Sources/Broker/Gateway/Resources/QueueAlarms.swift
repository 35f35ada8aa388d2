package import Primitives
import Topology

/// Finds the alarms that concern a queue.
package struct QueueAlarms {
    let gateway: GatewayLoop

    /// Why the publishers to a queue have to wait; nil if no alarm concerns it.
    package func reason(for group: GroupID) -> String? { gateway.alarms.reason ?? scoped(of: group).reason }

    /// The alarms that block the publishers to a queue because of the nodes that store it.
    ///
    /// - Parameter source: a queue out of which the messages are moved. Its own nodes do not count, because the move
    ///   adds nothing to them.
    func scoped(of group: GroupID, from source: GroupID? = nil) -> ResourceAlarms {
        guard !gateway.alarms.active.scoped.isEmpty, let queue = gateway.node.topology.queue(group: group) else {
            return []
        }
        let exempt = source.flatMap { gateway.node.topology.queue(group: $0)?.members } ?? []
        return gateway.alarms.active.scopedAlarms(of: queue.members.filter { !exempt.contains($0) })
    }

    /// Releases the connections whose queue has been deleted, or moved off its alarmed node.
    func releaseConnections() {
        guard !gateway.alarms.active.scoped.isEmpty else { return }
        let released = gateway.connections.values.filter { $0.alarmedQueue != nil && $0.alarmReason == nil }
        for connection in released.sorted(by: { $0.id < $1.id }) { connection.reviewAlarm() }
    }
}
