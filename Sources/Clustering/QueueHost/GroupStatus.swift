package import Primitives
import QueueClient
package import QuorumQueue
import Replication

package struct GroupStatus: Hashable, Sendable {
    package var group: GroupID
    package var leader: NodeID?
    package var members: [NodeID]
    package var term: Term
    package var lastIndex: LogIndex
    package var commit: LogIndex
    package var applied: LogIndex
    /// The message counts are as of this replica's applied index.
    package var messagesReady: Int
    package var messagesUnacknowledged: Int
    /// Messages whose delivery time has not come yet.
    package var messagesDelayed: Int
    /// Dead letters that are waiting to be forwarded, or are parked after exceeding the delivery limit.
    package var messagesDead: Int
    package var consumers: Int
    /// The limit on a message's failed deliveries; nil for no limit.
    package var deliveryLimit: Int?
    /// The message counters of the entries that this replica has applied since the node started.
    package var traffic: QueueTraffic
    /// The recent rates of `traffic`, per second.
    package var rates: QueueRates
    /// The last index that is on this node's disk.
    package var durable: LogIndex
    /// The last index that the newest snapshot covers.
    package var snapshot: LogIndex
    /// The commit latency of the last sampled entry; zero on followers.
    package var commitTime: Interval
    /// Whether the replica has yet to apply the entries that it found on disk, so that its counts mean nothing.
    package var isReplaying: Bool
}

extension QueueMonitor {
    #if TEST_HOOKS
        package func checkInvariants(of group: GroupID) -> String? {
            queues[group].flatMap { $0.leadership?.port.checkInvariants(term: $0.replica.term) }
        }
    #endif

    /// Returns how many messages this process has confirmed as a queue's leader; nil if it has no replica.
    package func confirmed(in group: GroupID) -> UInt64? { queues[group]?.confirmed }

    /// Returns the state of a group's replica on this node; nil if there is none.
    package func status(of group: GroupID) -> GroupStatus? {
        guard let log = host.progress(of: group) else { return nil }
        let queue = queues[group]
        let deadLettered = queue?.machine.deadLettersInFlight ?? 0
        let sample = queue?.sample ?? QueueSample()
        return GroupStatus(
            group: group, leader: log.leader, members: log.members, term: log.term, lastIndex: log.lastIndex,
            commit: log.commit, applied: log.applied, messagesReady: queue?.machine.reportedReadyCount ?? 0,
            messagesUnacknowledged: (queue?.machine.messagesUnacknowledged ?? 0) - deadLettered,
            messagesDelayed: queue?.machine.messagesDelayed ?? 0,
            messagesDead: (queue?.machine.messagesDead ?? 0) + deadLettered,
            consumers: queue?.machine.consumerCount ?? 0,
            deliveryLimit: queue?.machine.rules.deliveryLimit.map { Int($0) }, traffic: sample.traffic,
            rates: queue?.samples.rates(at: host.now, sample) ?? QueueRates(), durable: log.durable,
            snapshot: log.snapshot, commitTime: log.commitTime, isReplaying: queue?.replica.isReplaying ?? false)
    }
}
