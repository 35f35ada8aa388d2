import Bench
import ManagementFormat
package import Primitives

/// The stages of a failover, each as the time since the fault; nil if no surviving node reported it.
package struct FailoverStages: Hashable, Sendable {
    /// A survivor suspected the leader, or received a leadership transfer.
    package var noticed: Interval?
    /// A survivor became the leader of the trial's queue.
    package var elected: Interval?
    /// The new leader committed its first entry.
    package var committed: Interval?
    /// On every survivor, all queues that had lost their leader had a new one.
    package var allLed: Interval?
    /// The highest number of queues that lost their leader on any one survivor.
    package var queues = 0
    /// Whether a journal discarded events before they were read.
    package var isIncomplete = false

    package init() {}

    /// Combines the events of the surviving nodes.
    ///
    /// - Parameters:
    ///   - fault: microseconds since 1970.
    ///   - leader: the name of the node that got the fault.
    package init(survivors: [NodeEvents], leader: String, queue: String, fault: UInt64) {
        isIncomplete = survivors.contains { !$0.isComplete }
        func since(_ event: BrokerEvent) -> Interval { .microseconds(event.microseconds - fault) }
        /// Returns the node's first event at or after `start` that satisfies `isWanted`.
        func first(
            _ node: NodeEvents, from start: UInt64, _ isWanted: (BrokerEvent.Kind) -> Bool
        ) -> BrokerEvent? { node.events.first { $0.microseconds >= start && isWanted($0.kind) } }

        // Use the first leader that committed an entry.
        let newLeader = survivors.compactMap { node in
            first(node, from: fault) { $0 == .committed(queue: queue) }.map { (node: node, event: $0) }
        }.min { $0.event.microseconds < $1.event.microseconds }
        if let (node, commit) = newLeader {
            committed = since(commit)
            let election = node.events.last {
                $0.microseconds >= fault && $0.microseconds <= commit.microseconds && $0.kind == .elected(queue: queue)
            }
            elected = election.map(since)
        }
        let detections = survivors.compactMap { node in
            first(node, from: fault) { kind in
                if case .suspected(leader, _) = kind { return true }
                return kind == .campaigned(queue: queue)
            }
        }
        noticed = detections.min { $0.microseconds < $1.microseconds }.map(since)
        for node in survivors where node.leaderless == 0 {
            for event in node.events where event.microseconds >= fault {
                guard case .allLed(let count) = event.kind else { continue }
                allLed = max(allLed ?? .zero, since(event))
                queues = max(queues, count)
            }
        }
        if survivors.contains(where: { $0.leaderless > 0 }) { allLed = nil }
    }

    package var detection: Interval? { noticed }
    package var election: Interval? { FailoverStages.between(noticed, elected) }
    package var resumption: Interval? { FailoverStages.between(elected, committed) }

    private static func between(_ start: Interval?, _ end: Interval?) -> Interval? {
        guard let start, let end else { return nil }
        return (Instant.zero + end) - (Instant.zero + start)
    }

    var json: JSON {
        func optional(_ interval: Interval?) -> JSON { interval?.json ?? .null }
        return [
            "noticed_ms": optional(noticed), "elected_ms": optional(elected),
            "first_commit_ms": optional(committed), "all_led_ms": optional(allLed),
            "queues": .count(queues), "complete": .bool(!isIncomplete),
        ]
    }
}
