import Primitives
import Topology

// An alarm that concerns only some queues can stop a message only once it is routed. Routes to such queues are not
// cached, so the messages to all other queues need no check.
extension Publisher {
    enum AlarmVerdict {
        case unaffected
        /// The message goes to an alarmed node, because it cannot wait.
        case tolerated
        case mustWait
    }

    /// The bytes that one event loop accepts during an alarm from the publishers that cannot wait.
    private static let alarmAllowance = 16 << 20

    /// Decides on a routed message, and blocks its connection if one of its queues has a replica on an alarmed node.
    func checkAlarms(of queues: [GroupID], reachesBridge: Bool, size: Int) throws(Refusal) -> AlarmVerdict {
        guard !gateway.alarms.active.scoped.isEmpty else { return .unaffected }
        let store = reachesBridge ? gateway.node.topology.mqttStore(vhost: connection.vhost)?.group : nil
        guard connection.meetsAlarm(at: queues + [store].compactMap(\.self)), let reason = connection.alarmReason else {
            return .unaffected
        }
        let refusal = Refusal.unavailable("publishers are blocked: a node with a replica of the queue is \(reason)")
        guard connection.socketAdapter != nil else { throw refusal }
        // Waiting would hold up the acknowledgements of a client with credit, or those in a commit.
        guard connection.limitsPublishersByCredit || publish.isComplete else { return .mustWait }
        guard gateway.alarms.toleratedBytes < Self.alarmAllowance else { throw refusal }
        gateway.alarms.toleratedBytes += size
        return .tolerated
    }

    /// Calls `retry` after the alarm that has stopped the present message. Returns false if there is none.
    func awaitsAlarm(holding body: Bytes, _ retry: @escaping () -> Void) -> Bool {
        guard publish.awaitsAlarm else { return false }
        publish.awaitsAlarm = false
        whenResumed(holding: body.count, retry)
        return true
    }
}
