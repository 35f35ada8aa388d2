import Foundation
package import ManagementFormat
import Primitives

/// What `warren queue failovers` shows: the recent changes of a queue's leader, oldest first.
package struct QueueFailovers: Sendable {
    /// Each timeline with short node names, and its original JSON.
    package let all: [(timeline: FailoverTimeline, json: JSON)]

    private static let columns = 100
    private static let timeWidth = 9

    package init(_ answer: JSON) throws(ManagementFailure) {
        let timelines: [FailoverTimeline] = try answer.decoded()
        all = zip(timelines, answer.array ?? []).map { (Self.withShortNames($0), $1) }
    }

    /// - Throws: 404 only if there is no such queue.
    package init(_ client: ManagementClient, vhost: String, queue: String) async throws(ManagementFailure) {
        guard let answer = try await client.getIfPresent(["warren", "raft", vhost, queue, "failovers"]) else {
            // A queue that is not replicated also gives 404, so check whether the queue exists.
            _ = try await client.get(["queues", vhost, queue])
            throw .refused(
                status: 501,
                reason: "failovers are not recorded: the queue is not replicated")
        }
        try self.init(answer)
    }

    package var json: JSON { .array(all.map(\.json)) }

    package func text(clock: LocalClock = LocalClock()) -> String {
        guard !all.isEmpty else { return "The running nodes have recorded no failover of this queue." }
        let timelines = all.map { Self.summary($0.timeline, clock) + "\n\n" + Self.lanes($0.timeline) }
        let remark = all[0].timeline.build.flatMap(BuildKind.init)?.remark()
        return (timelines + [remark].compactMap(\.self)).joined(separator: "\n\n")
    }

    private static func withShortNames(_ timeline: FailoverTimeline) -> FailoverTimeline {
        let nodes = timeline.lanes.map(\.node).sorted { $0.count > $1.count }
        let names = NodeNames(nodes.map { NodeStatus(json: ["name": .string($0)]) })
        var shortened = timeline
        shortened.old_leader = names[timeline.old_leader]
        shortened.new_leader = names[timeline.new_leader]
        for (number, lane) in timeline.lanes.enumerated() {
            shortened.lanes[number].node = names[lane.node]
            for (index, event) in lane.events.enumerated() {
                shortened.lanes[number].events[index].text = nodes.reduce(event.text) {
                    $0.replacing($1, with: names[$1])
                }
            }
        }
        return shortened
    }

    private static func milliseconds(_ microseconds: Int, since start: Int = 0) -> String {
        String(format: "%.2f", (Double(microseconds) - Double(start)) / 1_000)
    }

    private static func summary(_ timeline: FailoverTimeline, _ clock: LocalClock) -> String {
        let stages = timeline.mainStages.map { "\($0.name) \(milliseconds($0.microseconds))" }
        let heading = """
            \(clock.text(Int64(timeline.began_microseconds / 1_000))), term \(timeline.term): the leader changed from \
            \(timeline.old_leader) to \(timeline.new_leader) (\(timeline.reason.replacing("_", with: " ")))
            """
        var notes = [
            "\(milliseconds(timeline.total_microseconds)) ms = \(stages.joined(separator: " + "))",
            "Clock uncertainty between the nodes: \(milliseconds(timeline.clock_uncertainty_microseconds)) ms",
        ]
        for lane in timeline.lanes where !lane.recorded {
            notes.append("\(lane.node) is unreachable or has restarted, so its lane shows only what others saw.")
        }
        return ([heading.printable.wrapped(to: columns)] + notes.map { $0.printable.wrapped(to: columns, indent: 2) })
            .joined(separator: "\n")
    }

    /// A column for each node and a row for each event, in the order of time.
    private static func lanes(_ timeline: FailoverTimeline) -> String {
        let lanes = timeline.lanes
        let width = max(10, (columns - timeWidth) / max(1, lanes.count) - 3)
        let events = lanes.indices.flatMap { lane in lanes[lane].events.map { (lane: lane, event: $0) } }
        var lines = row("ms", lanes.map(\.node), width: width)
        lines.append(
            "  " + String(repeating: "─", count: timeWidth - 2)
                + String(repeating: "─┼─" + String(repeating: "─", count: width), count: lanes.count))
        for (lane, event) in events.sorted(by: { $0.event.microseconds < $1.event.microseconds }) {
            let time = milliseconds(event.microseconds, since: timeline.began_microseconds)
            lines += row(time, lanes.indices.map { $0 == lane ? event.text : "" }, width: width)
        }
        return lines.joined(separator: "\n")
    }

    private static func row(_ time: String, _ cells: [String], width: Int) -> [String] {
        let cells = cells.map { $0.printable.wrapped(to: width, splitsLongWords: true).split(separator: "\n") }
        return (0..<(cells.map(\.count).max() ?? 0)).map { number in
            let label = number == 0 ? time : ""
            var line = String(repeating: " ", count: max(0, timeWidth - label.count)) + label
            for cell in cells {
                let text = number < cell.count ? cell[number] : ""
                line += " │ \(text)" + String(repeating: " ", count: max(0, width - text.count))
            }
            while line.last == " " { line.removeLast() }
            return line
        }
    }
}
