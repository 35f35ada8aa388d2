package import Primitives

/// Aggregates the leadership changes of queues into a few log lines. One fault can move thousands of leaders, and a
/// line for each would hide the lines that explain the cause.
package struct LeadershipSummary: Sendable {
    /// The cause by which leadership changes are grouped into log lines.
    package enum Reason: Hashable, Sendable {
        /// No leader was known before: the queue is new, or the node has just started.
        case elected
        /// This node took over from the given leader. If `isUp`, that leader is still reachable, so it stepped down.
        case succeeded(NodeID, isUp: Bool)
        case steppedDown
    }

    /// Changes that have the same reason and occurred close together in time.
    package struct Line: Sendable {
        package let reason: Reason
        /// The group of the first leadership change. A log line that covers only one queue names it.
        package let group: GroupID
        package let term: Term
        package let began: Instant
        fileprivate var last: Instant
        fileprivate var groups: Set<GroupID> = []
        /// For each queue, the time in which this node knew no leader. It excludes the detection of the failure.
        fileprivate var gaps: [Interval] = []

        package var queues: Int { groups.count }
        /// The longest time without a leader; nil unless the reason is `succeeded`.
        package var longestGap: Interval? { gaps.max() }
        package var medianGap: Interval? { gaps.isEmpty ? nil : gaps.sorted()[gaps.count / 2] }
    }

    /// A summary line is logged after this long without another leadership change.
    private static let quietPeriod = Interval.milliseconds(500)
    /// A summary line is logged at the latest this long after its first leadership change.
    private static let maximumDelay = Interval.seconds(5)

    /// The pending log lines, oldest first. Each sums up the leader changes with one `Reason`, so the list stays short.
    private var lines: [Line] = []

    package init() {}

    /// Adds the event if it is a queue's leadership change. Those of the metadata group are logged separately.
    package mutating func add(_ event: ShardEvent, at now: Instant) {
        switch event {
        case .becameLeader(let group, let term, let previousLeader) where group != .topology:
            let reason = previousLeader.map { Reason.succeeded($0.node, isUp: $0.isUp) } ?? .elected
            append(reason, group, term, gap: previousLeader?.gap, at: now)
        case .steppedDown(let group, let term) where group != .topology:
            append(.steppedDown, group, term, gap: nil, at: now)
        default: break
        }
    }

    private mutating func append(_ reason: Reason, _ group: GroupID, _ term: Term, gap: Interval?, at now: Instant) {
        let position = lines.firstIndex { $0.reason == reason } ?? lines.count
        if position == lines.count {
            lines.append(Line(reason: reason, group: group, term: term, began: now, last: now))
        }
        lines[position].last = now
        lines[position].groups.insert(group)
        if let gap { lines[position].gaps.append(gap) }
    }

    package mutating func takeDue(at now: Instant) -> [Line] {
        func isDue(_ line: Line) -> Bool {
            now - line.last >= LeadershipSummary.quietPeriod || now - line.began >= LeadershipSummary.maximumDelay
        }
        let due = lines.filter(isDue)
        lines.removeAll(where: isDue)
        return due
    }

    package mutating func takeAll() -> [Line] {
        defer { lines = [] }
        return lines
    }
}
