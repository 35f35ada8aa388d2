import Bench
import ManagementFormat
package import Primitives

/// The stages of a failover, each as the time since the fault; nil if no surviving node reported it.
package struct FailoverStages: Hashable, Sendable {
    /// The next leader gave up the old one, or received a leadership transfer.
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

    package mutating func add(_ timeline: TrialTimeline) {
        (noticed, elected, committed) = (
            timeline.end(of: "detection"), timeline.end(of: "vote"), timeline.end(of: "commit")
        )
    }

    package var detection: Interval? { noticed }
    package var election: Interval? { FailoverStages.between(noticed, elected) }
    package var resumption: Interval? { FailoverStages.between(elected, committed) }

    private static func between(_ start: Interval?, _ end: Interval?) -> Interval? {
        guard let start, let end else { return nil }
        return (Instant.zero + end) - (Instant.zero + start)
    }

    var json: JSON {
        [
            "noticed_ms": .milliseconds(noticed), "elected_ms": .milliseconds(elected),
            "first_commit_ms": .milliseconds(committed), "all_led_ms": .milliseconds(allLed),
            "queues": .count(queues), "complete": .bool(!isIncomplete),
        ]
    }
}
