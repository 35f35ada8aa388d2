package import Primitives
package import QuorumQueue
import Replication

/// A sample of a queue replica's counters, for recording them over time.
package struct QueueActivity: Sendable {
    package enum Role: Sendable {
        case follower, leader
    }

    package var group: GroupID
    package var role: Role
    /// Counted since this node started, including the entries replayed at startup.
    package var traffic: QueueTraffic
    /// `traffic` before the queue last became busy, or five to ten seconds ago; nil if it has been idle since startup.
    package var earlierTraffic: QueueTraffic?
    package var ready: Int
    package var unacknowledged: Int
    package var consumers: Int
}

extension HostedQueue {
    @inline(never)
    func noteChange() {
        isChanged = true
        service.changed.insert(replica.group)
    }
}

extension QueueMonitor {
    /// Returns the groups that are streams, or queues with messages, clients or recent traffic. All others have lengths
    /// and rates of 0.
    package func occupied(among groups: ArraySlice<GroupID>) -> [GroupID] {
        let now = host.now
        return groups.filter { group in
            guard let queue = queues[group] else { return false }
            return !queue.samples.isIdle(at: now) || queue.stream != nil || !queue.hasNoLiveEntries || queue.hasClients
        }
    }

    /// Returns the queues that were used or gained leadership here since the last call. The caller must pass each to
    /// `takeActivity`, or later changes of that queue are not reported.
    package func takeChangedQueues() -> Set<GroupID> {
        defer { service.changed = [] }
        return service.changed
    }

    /// Returns the activity of a queue that has changed, or that this node leads.
    ///
    /// - Parameter roundStart: When this sampling round began. A queue elected later is sampled in the next one too.
    package func takeActivity(of group: GroupID, asOf roundStart: Instant) -> QueueActivity? {
        guard let queue = queues[group] else { return nil }
        let electedAt = queue.replica.isServing ? queue.replica.leaderSince : nil
        guard queue.isChanged || electedAt != nil else { return nil }
        queue.isChanged = false
        if queue.replica.isReplaying || electedAt.map({ $0 >= roundStart }) ?? false { queue.noteChange() }
        guard !queue.replica.isReplaying else { return nil }
        let earlier = queue.samples.lastActivity == .zero ? nil : queue.samples.earlier.traffic
        return queue.readMachine { machine in
            QueueActivity(
                group: group, role: electedAt == nil ? .follower : .leader, traffic: machine.traffic,
                earlierTraffic: earlier, ready: machine.reportedReadyCount,
                unacknowledged: machine.messagesUnacknowledged - machine.deadLettersInFlight,
                consumers: machine.consumerCount)
        }
    }
}
