package import Primitives

/// Sums up what becomes of the leaderships of queues. One fault moves thousands of them, and a line of the log for
/// each would bury the few lines that say why.
package struct LeadershipSummary: Sendable {
    /// What the changes of one line have in common.
    package enum Reason: Hashable, Sendable {
        /// No leader was known before: the queue is new, or the node has just started.
        case elected
        /// - Parameter isUp: whether the node that led before is heard; then it stepped down.
        case succeeded(NodeID, isUp: Bool)
        case steppedDown
    }

    /// The changes for one reason that came close together.
    package struct Line: Sendable {
        package let reason: Reason
        /// The first of them, which a line of one queue names.
        package let group: GroupID
        package let term: Term
        package let began: Instant
        fileprivate var last: Instant
        fileprivate var groups: Set<GroupID> = []
        fileprivate var gaps: [Interval] = []

        package var queues: Int { groups.count }
        /// Of the times without a leader; nil where none was known before.
        package var longestGap: Interval? { gaps.max() }
        package var medianGap: Interval? { gaps.isEmpty ? nil : gaps.sorted()[gaps.count / 2] }
    }

    /// A line is due when nothing came for its reason for so long.
    private static let quiet = Interval.milliseconds(500)
    /// And at the latest so long after its first change.
    private static let patience = Interval.seconds(5)

    /// In the order in which they began: at most two for each node, and two more.
    private var lines: [Line] = []

    /// With nothing to tell.
    package init() {}

    /// Notes an event, if it is about the leadership of a queue. The cluster's metadata have lines of their own.
    package mutating func take(_ event: ShardEvent, at now: Instant) {
        switch event {
        case .becameLeader(let group, let term, let before) where group != .topology:
            let reason = before.map { Reason.succeeded($0.node, isUp: $0.isUp) } ?? .elected
            note(reason, group, term, gap: before?.gap, at: now)
        case .steppedDown(let group, let term) where group != .topology:
            note(.steppedDown, group, term, gap: nil, at: now)
        default: break
        }
    }

    private mutating func note(_ reason: Reason, _ group: GroupID, _ term: Term, gap: Interval?, at now: Instant) {
        let place = lines.firstIndex { $0.reason == reason } ?? lines.count
        if place == lines.count { lines.append(Line(reason: reason, group: group, term: term, began: now, last: now)) }
        lines[place].last = now
        lines[place].groups.insert(group)
        if let gap { lines[place].gaps.append(gap) }
    }

    /// The lines to which nothing more is added.
    package mutating func takeDue(at now: Instant) -> [Line] {
        func isDue(_ line: Line) -> Bool {
            now - line.last >= LeadershipSummary.quiet || now - line.began >= LeadershipSummary.patience
        }
        let due = lines.filter(isDue)
        lines.removeAll(where: isDue)
        return due
    }

    /// All lines, for a node that stops.
    package mutating func takeAll() -> [Line] {
        defer { lines = [] }
        return lines
    }
}
