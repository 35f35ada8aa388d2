import Primitives

/// The faults, outages and waits of a run. Times are seconds since its start.
package struct Timeline: Sendable {
    package struct Event: Sendable {
        let name: String
        let from: Double
        /// Equal to `from` for an instantaneous event.
        let to: Double
        let isRepair: Bool

        package init(_ name: String, from: Double, to: Double, isRepair: Bool = false) {
            self.name = name.count > 44 ? name.prefix(43) + "…" : name
            self.from = from
            self.to = to
            self.isRepair = isRepair
        }
    }

    package var duration: Double
    package var events: [Event] = []
    package var outages: [(from: Double, length: Double)] = []
    /// For each node: when it was down, when its clients had left it, when it led the queue, and when they waited.
    var nodes: [(name: String, spans: [[(from: Double, length: Double)]])] = []
    /// The longest wait for a confirm in milliseconds, over time.
    package var waits: [(x: Double, y: Double)] = []

    package init(duration: Double) { self.duration = duration }
}

/// Rows of labels that do not overlap.
private struct LabelRows {
    private var rows: [[ClosedRange<Double>]]

    init(count: Int) { rows = Array(repeating: [], count: count) }

    var usedRowCount: Int { rows.count { !$0.isEmpty } }

    /// - Returns: the first row that has room, or nil.
    mutating func place(from: Double, width: Double) -> Int? {
        let room = from - 5...from + width + 5
        guard let row = rows.firstIndex(where: { !$0.contains(where: room.overlaps) }) else { return nil }
        rows[row].append(room)
        return row
    }
}

extension Chart {
    /// The maximum number of faults or outages that are drawn; more would be indistinguishable.
    private static let markLimit = 400
    private static let nodeKeys: [(name: String, colour: Palette, opacity: Double)] = [
        ("node down", .grey, 1), ("its clients have left", .grey, 0.5), ("node leads", .green, 1),
        ("its clients wait", .orange, 1),
    ]

    /// A band of service that outages interrupt, with the faults' names above it, and the nodes and waits below it.
    package static func timeline(_ caption: String, _ timeline: Timeline) -> Chart {
        let outages = timeline.outages.sorted { $0.length > $1.length }.prefix(markLimit)
        // If not all names fit, prefer the faults that precede the longest outages.
        let rankedEvents = timeline.events.map { event in
            let outageLength = outages.first { (event.from - 0.1...event.to + 1).contains($0.from) }?.length
            return (event: event, rank: outageLength ?? (event.isRepair ? -1 : 0))
        }
        let events = rankedEvents.sorted { $0.rank > $1.rank }.prefix(markLimit).map(\.event)
        let (unit, unitName) = timeline.duration > 600 ? (60.0, "minutes") : (1, "seconds")
        return Chart(caption, width: wide) { chart in
            let (left, right) = (chart.isForPhone ? 44.0 : 56, Double(chart.width) - 14)
            let axis = Axis(
                0, timeline.duration / unit, from: left, to: right, ticks: Double(chart.width) / 80, roundsUp: false)
            let x = { axis.position($0 / unit) }
            let keys: [(String, Palette, Double)] = [
                ("service", .blue, 0.45), ("outage", .red, 1), ("fault in force", .ink, 0.6),
            ]
            let usedKeys = nodeKeys.indices.filter { kind in timeline.nodes.contains { !$0.spans[kind].isEmpty } }
            let top = chart.draw(events, x: x, below: chart.legend(keys + usedKeys.map { nodeKeys[$0] }))
            chart.box(x: left, y: top, width: right - left, height: 30, .blue, opacity: 0.45, title: "service")
            var outageLabelRows = LabelRows(count: 2)
            for outage in outages {
                let (from, label) = (x(outage.from), Interval(inSeconds: outage.length).phrase)
                let width = max(3, x(outage.from + outage.length) - from)
                chart.box(x: from, y: top, width: width, height: 30, .red, title: "outage of \(label)")
                let room = Self.width(of: label)
                let start = min(max(0, from + width / 2 - room / 2), Double(chart.width) - room - 4)
                guard let row = outageLabelRows.place(from: start, width: room) else { continue }
                chart.label(label, x: start, y: top + 44 + 14 * Double(row), .red)
            }
            var bottom = top + 34 + 14 * Double(outageLabelRows.usedRowCount)
            for node in timeline.nodes {
                chart.text(chart.wrap(node.name, within: right - left).first ?? "", x: left, y: bottom + 12)
                chart.box(x: left, y: bottom + 16, width: right - left, height: 14, .line, title: node.name)
                let rows = [(0.0, 14.0), (0, 14), (0, 6), (8, 6)]
                for (key, (spans, (offset, height))) in zip(nodeKeys, zip(node.spans, rows)) {
                    for (from, length) in spans.sorted(by: { $0.length > $1.length }).prefix(markLimit / 4) {
                        chart.box(
                            x: x(from), y: bottom + 16 + offset, width: max(2, x(from + length) - x(from)),
                            height: height,
                            key.colour, opacity: key.opacity,
                            title: "\(key.name): \(Interval(inSeconds: length).phrase)")
                    }
                }
                bottom += 32
            }
            if !timeline.waits.isEmpty {
                bottom = chart.draw(timeline.waits, x: x, in: left...right, below: bottom)
            }
            chart.draw(ticks: axis.ticks, below: bottom)
            chart.text(unitName, x: (left + right) / 2, y: bottom + 33, anchor: "middle")
            chart.height = Int(bottom) + 38
        }
    }

    /// Draws each event as a flag, a vertical pole with the name at its top, and returns the lower edge.
    private mutating func draw(_ events: [Timeline.Event], x: (Double) -> Double, below top: Double) -> Double {
        var flags: [(pole: Double, text: ClosedRange<Double>, row: Int)] = []
        let labelPositions = events.map { event -> (x: Double, row: Double)? in
            let (pole, room) = (x(event.from), Self.boldWidth(of: event.name))
            let sides = [pole + 4, pole - room - 2].filter { $0 >= 0 && $0 + room <= Double(width) }
            let starts = sides.isEmpty ? [max(0, Double(width) - room - 4)] : sides
            let options = (0..<(isForPhone ? 6 : 4)).flatMap { row in starts.map { (text: $0...$0 + room, row: row) } }
                .filter { new in
                    !flags.contains {
                        $0.row == new.row && $0.text.overlaps(new.text.lowerBound - 8...new.text.upperBound + 8)
                    }
                }
            // Prefer a place where no pole crosses a name in a lower row.
            let unobstructedOption = options.first { new in
                !flags.contains { $0.row < new.row ? $0.text.contains(pole) : new.text.contains($0.pole) }
            }
            guard
                let chosen = unobstructedOption ?? options.last(where: { $0.row <= flags.map(\.row).max() ?? 0 })
                    ?? options.first
            else { return nil }
            flags.append((pole, chosen.text, chosen.row))
            return (chosen.text.lowerBound, Double(chosen.row))
        }
        let bottom = top + 16 * Double(flags.map { $0.row + 1 }.max() ?? 0) + 14
        for (event, place) in zip(events, labelPositions) {
            let (from, colour) = (x(event.from), event.isRepair ? Palette.grey : .ink)
            let height = place.map { 16 * $0.row + 22 } ?? 8
            box(x: from - 0.5, y: bottom - height, width: 1, height: height, colour, title: event.name)
            guard event.to > event.from else { continue }
            box(x: from, y: bottom - 6, width: x(event.to) - from, height: 4, colour, opacity: 0.6, title: event.name)
        }
        for case let (event, place?) in zip(events, labelPositions) {
            box(
                x: place.x, y: bottom - 16 * place.row - 23, width: Self.boldWidth(of: event.name) - 4, height: 14,
                .panel,
                title: event.name)
            label(event.name, x: place.x, y: bottom - 16 * place.row - 12, event.isRepair ? .faint : .ink)
        }
        return bottom
    }

    /// Draws the waits under their own heading, and returns the lower edge.
    private mutating func draw(
        _ waits: [(x: Double, y: Double)], x: (Double) -> Double, in span: ClosedRange<Double>, below top: Double
    ) -> Double {
        let longest = waits.map(\.y).max() ?? 1
        let (unit, name) = longest > 2_000 ? (1_000.0, "s") : (1, "ms")
        let bottom = top + 96
        let y = Axis(0, longest / unit, from: bottom, to: top + 22, ticks: 2)
        text("wait for a confirm (\(name))", x: span.lowerBound, y: top + 14)
        for tick in y.ticks {
            rule(x1: span.lowerBound, y1: tick.position, x2: span.upperBound, y2: tick.position)
            text(tick.label, x: span.lowerBound - 6, y: tick.position + 4, anchor: "end")
        }
        draw(Line("", .ink, waits), x: x, y: { y.position($0 / unit) })
        return bottom
    }

    private mutating func label(_ text: String, x: Double, y: Double, _ colour: Palette) {
        shapes.add("<text x=\"\(x)\" y=\"\(y)\" font-weight=\"600\" fill=\"\(colour.code)\">\(text)</text>\n")
    }

    /// One band of service for each fault, all aligned at the moment of the fault. Times are milliseconds.
    ///
    /// - Parameter lanes: `length` is nil if service did not resume.
    package static func outages(_ caption: String, _ lanes: [(name: String, began: Double, length: Double?)]) -> Chart {
        let longest = max(1, lanes.map { $0.began + ($0.length ?? 0) }.max() ?? 1)
        let (unit, name) = longest > 2_000 ? (1_000.0, "s") : (1, "ms")
        let (margin, end) = (longest * 0.1, longest * 1.1)
        let rows = lanes.map { lane in
            let length = lane.length ?? end - lane.began
            let parts: [(String, Palette, Double)] = [
                ("service", .blue, margin + lane.began), ("outage", .red, length),
                ("service", .blue, end - lane.began - length),
            ]
            return Bar(
                lane.name, parts.map { Segment($0, $1, $2 / unit, opacity: $1 == .red ? 1 : 0.45) },
                note: lane.length.map { $0 > 0 ? Interval(inSeconds: $0 / 1_000).phrase : "no outage" } ?? "no recovery"
            )
        }
        return bars(caption, rows, unit: "\(name) after the fault", from: -margin / unit)
    }
}
