package import Primitives
package import QuorumQueue
import Replication

/// A copy of a queue at one moment, for whoever keeps its history.
package struct QueueActivity: Sendable {
    package enum Role: Sendable {
        case follower, leader
    }

    package var group: GroupID
    package var role: Role
    /// Counted since this node started, with what the start has replayed.
    package var traffic: QueueTraffic
    /// The same before the queue last became busy, or five to ten seconds ago; nil if it has rested since the start.
    package var earlierTraffic: QueueTraffic?
    package var ready: Int
    package var unacknowledged: Int
    package var consumers: Int
}

extension QueueService {
    /// Returns the activity of a queue that has been used since `moment`, or whose leader this node has become since.
    ///
    /// - Parameter isWantedAtRest: also return that of an idle queue that this node leads.
    package func activity(of group: GroupID, since moment: Instant, isWantedAtRest: Bool) -> QueueActivity? {
        guard let queue = queues[group], !queue.replica.isReplaying else { return nil }
        let elected = queue.replica.isServing ? queue.replica.leaderSince : nil
        let isWanted = elected.map { $0 >= moment || isWantedAtRest } ?? false
        guard isWanted || queue.samples.lastActivity >= moment else { return nil }
        let earlier = queue.samples.lastActivity == .zero ? nil : queue.samples.earlier.traffic
        return inPlace(&queue.machine) { machine in
            QueueActivity(
                group: group, role: elected == nil ? .follower : .leader, traffic: machine.traffic,
                earlierTraffic: earlier, ready: machine.messagesReady,
                unacknowledged: machine.messagesUnacknowledged - machine.deadLettersInFlight,
                consumers: machine.consumerCount)
        }
    }
}
