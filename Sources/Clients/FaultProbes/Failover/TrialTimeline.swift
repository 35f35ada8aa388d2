import Bench
package import ManagementFormat
import Primitives

/// What each node did during a trial's failover, with times counted from the fault.
///
/// Text and charts omit the stages that the nodes report, and show those of the clients' outage: ``OutageStages``.
package struct TrialTimeline: Sendable {
    private let timeline: FailoverTimeline
    /// The time of the fault in microseconds since 1970.
    private let fault: Double
    /// The timeline as the node sent it.
    package let json: JSON

    /// The maximum number of events shown for a node. The last ones are kept, because they decided the election.
    private static let eventLimit = 16

    /// Picks the first failover that replaced `leader` and ended after the fault. Only the JSON has full names.
    package init?(among failovers: [(timeline: FailoverTimeline, json: JSON)], leader: String, fault: UInt64) {
        let found = failovers.first { timeline, json in
            json["old_leader"]?.string == leader
                && Double(timeline.began_microseconds) + Double(timeline.total_microseconds) >= Double(fault)
        }
        guard let found else { return nil }
        (timeline, json) = found
        self.fault = Double(fault)
    }

    /// The time from the fault until the end of one of the nodes' stages. One that did not take place has no length.
    func end(of stage: String) -> Interval {
        let order = ["detection", "pre_vote", "vote", "commit"]
        let names = order.prefix(through: order.firstIndex(of: stage) ?? 0)
        let length = timeline.stages.filter { names.contains($0.name) }.reduce(0) { $0 + Double($1.microseconds) }
        return Interval(inSeconds: (Double(timeline.began_microseconds) + length - fault) / 1e6)
    }

    private func time(of event: RaftEvent) -> Double { (Double(event.microseconds) - fault) / 1_000 }

    var uncertainty: String {
        "clock uncertainty \((Double(timeline.clock_uncertainty_microseconds) / 1_000).fixed(2)) ms"
    }

    var lanes: [Chart.Lane] {
        timeline.lanes.map { lane in
            var name = lane.node
            if lane.node == timeline.old_leader { name += ", old leader" }
            if lane.node == timeline.new_leader { name += ", new leader" }
            if !lane.recorded { name += ", as others saw it" }
            if lane.events.count > Self.eventLimit { name += ", last \(Self.eventLimit) events" }
            return Chart.Lane(name, lane.events.suffix(Self.eventLimit).map { (time(of: $0), $0.text) })
        }
    }

    /// One line for each node, wrapped if it is too long.
    var text: String {
        let width = min(40, timeline.lanes.map(\.node.count).max() ?? 0)
        var lines: [String] = []
        for lane in timeline.lanes {
            var steps = lane.events.suffix(Self.eventLimit).compactMap { event in
                event.kind.map { "\(time(of: event).fixed(1)) \(Self.label($0))" }
            }
            if lane.events.count > Self.eventLimit { steps.insert("…", at: 0) }
            var line = TextTable.row([lane.node], widths: [width], labels: 1)
            line += String(repeating: " ", count: max(0, width + 4 - line.count)) + (steps.first ?? "no events")
            for step in steps.dropFirst() {
                if line.count + step.count + 3 > TerminalText.columns {
                    lines.append(line)
                    line = String(repeating: " ", count: width + 3)
                }
                line += " → " + step
            }
            lines.append(line)
        }
        return lines.joined(separator: "\n")
    }

    private static func label(_ kind: RaftEvent.Kind) -> String {
        switch kind {
        case .lastHeartbeat: "last heartbeat"
        case .suspected: "suspects"
        case .preVoteRequested: "asks for pre-votes"
        case .preVoteGranted: "grants a pre-vote"
        case .preVoteRefused: "refuses a pre-vote"
        case .voteRequested: "asks for votes"
        case .voteGranted: "votes"
        case .voteRefused: "refuses a vote"
        case .elected: "is elected"
        case .firstCommit: "commits"
        case .firstConfirm: "confirms"
        case .steppedDown: "steps down"
        case .truncated: "truncates its log"
        }
    }
}
