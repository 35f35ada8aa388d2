import ManagementFormat

/// What `warren top` shows: nodes, and the queues in an order that the user chooses.
package struct TopView: Sendable {
    /// By what the queues are sorted: the most first, names ascending.
    package enum Order: String, CaseIterable, Sendable {
        case rate, ready, unacked, name

        /// The one that follows, round and round.
        package var next: Order {
            let all = Order.allCases
            return all[((all.firstIndex(of: self) ?? 0) + 1) % all.count]
        }
    }

    /// A line of the screen.
    package struct Line: Hashable, Sendable {
        /// Not wider than the screen.
        package var text: String
        /// It names the columns below it.
        package var isHeading = false
    }

    /// By what the queues are sorted.
    package var order: Order
    /// Why the newest sample is missing; nil when it is there.
    package var trouble: String?
    private var sample: TopSample?
    private var rates = TopRates()

    /// Nothing yet.
    package init(order: Order = .rate) { self.order = order }

    /// Takes a new sample.
    package mutating func take(_ sample: TopSample) {
        rates.take(sample)
        self.sample = sample
        trouble = nil
    }

    /// The screen, at most `height` lines of at most `width` characters.
    ///
    /// - Parameter keys: what can be typed; the last line, nil for none.
    package func lines(width: Int, height: Int, keys: String? = nil) -> [Line] {
        let last = [trouble ?? keys].compactMap { $0 }.map { Line(text: $0) }
        guard let sample else { return fit(last.isEmpty ? [Line(text: "")] : last, width, height) }
        let head = [Line(text: title(sample)), Line(text: "")] + nodes(sample) + [Line(text: "")]
        let room = max(0, height - head.count - last.count)
        return fit(head, width, height - last.count) + fit(queues(sample, room), width, room) + fit(last, width, height)
    }

    private func fit(_ lines: [Line], _ width: Int, _ height: Int) -> [Line] {
        lines.prefix(max(0, height)).map { Line(text: String($0.text.prefix(max(0, width))), isHeading: $0.isHeading) }
    }

    private func title(_ sample: TopSample) -> String {
        let totals = sample.overview["object_totals"]
        return "\(sample.overview["cluster_name"]?.text ?? "") as \(sample.node?.text ?? "") sees it: "
            + "\(sample.nodes.count) nodes, \(sample.queues.count) queues, "
            + "\(totals?["connections"]?.text ?? "0") connections here, in \(total(sample, "publish")), "
            + "out \(total(sample, "deliver_get")) messages/s"
    }

    private func total(_ sample: TopSample, _ name: String) -> String {
        TopView.count(sample.queues.reduce(0) { $0 + (rates.rate($1, name) ?? 0) })
    }

    // MARK: Nodes

    private func nodes(_ sample: TopSample) -> [Line] {
        var leads: [JSON: Int] = [:]
        for queue in sample.queues { if let leader = queue["leader"] { leads[leader, default: 0] += 1 } }
        let links = sample.nodes.flatMap { $0["cluster_links"]?.array ?? [] }
        var table = TextTable([
            "state", "leads".right(7), "memory".right(9), "disk free".right(9), "link in/s".right(9),
            "link out/s".right(10), "node",
        ])
        for node in sample.nodes {
            let link = links.first { $0["name"] == node["name"] }
            func flow(_ name: String) -> String { link.flatMap { rates.rate($0, name) }.map(TopView.bytes) ?? "" }
            table.append([
                NodeState(node).text,
                "\(node["name"].flatMap { leads[$0] } ?? 0)".right(7),
                TopView.bytes(node["mem_used"]).right(9), TopView.bytes(node["disk_free"]).right(9),
                flow("recv_bytes").right(9), flow("send_bytes").right(10),
                (node["name"]?.text ?? "") + TopView.alarms(node),
            ])
        }
        return TopView.lines(table)
    }

    private static func alarms(_ node: JSON) -> String {
        (node["mem_alarm"]?.bool == true ? "  memory alarm" : "")
            + (node["disk_free_alarm"]?.bool == true ? "  disk alarm" : "")
    }

    // MARK: Queues

    private struct Row {
        var queue: JSON
        var input: Double?
        var output: Double?
        /// The most first.
        var rank: Double
        var name: String
    }

    private func queues(_ sample: TopSample, _ height: Int) -> [Line] {
        var rows = sample.queues.map { queue in
            let input = rates.rate(queue, "publish")
            let output = rates.rate(queue, "deliver_get")
            let rank: Double =
                switch order {
                case .rate: (input ?? 0) + (output ?? 0)
                case .ready: Double(queue["messages_ready"]?.integer ?? 0)
                case .unacked: Double(queue["messages_unacknowledged"]?.integer ?? 0)
                case .name: 0
                }
            return Row(queue: queue, input: input, output: output, rank: rank, name: queue["name"]?.text ?? "")
        }
        rows.sort {
            ($1.rank, $0.name, $0.queue["vhost"]?.text ?? "") < ($0.rank, $1.name, $1.queue["vhost"]?.text ?? "")
        }
        var table = TextTable([
            "ready".right(9), "unacked".right(9), "in/s".right(8), "out/s".right(8), "leader", "queue",
        ])
        for row in rows.prefix(max(0, height - 1)) {
            let vhost = row.queue["vhost"]?.text ?? "/"
            table.append([
                (row.queue["messages_ready"]?.text ?? "").right(9),
                (row.queue["messages_unacknowledged"]?.text ?? "").right(9),
                (row.input.map(TopView.count) ?? "").right(8), (row.output.map(TopView.count) ?? "").right(8),
                row.queue["leader"]?.string ?? "none", row.name + (vhost == "/" ? "" : "  in \(vhost)"),
            ])
        }
        return TopView.lines(table)
    }

    // MARK: Text

    private static func lines(_ table: TextTable) -> [Line] {
        table.text.split(separator: "\n", omittingEmptySubsequences: false).enumerated().map {
            Line(text: String($0.element), isHeading: $0.offset == 0)
        }
    }

    /// A number of things, whole, in thousands from 100,000 on.
    static func count(_ number: Double) -> String {
        let whole = Int64(number.rounded())
        return whole < 100_000 ? "\(whole)" : "\(whole / 1_000)k"
    }

    private static func bytes(_ value: JSON?) -> String { value?.integer.map { bytes(Double($0)) } ?? "" }

    /// Bytes in the largest unit that leaves a number of at least 1, with a digit behind the point below 10.
    static func bytes(_ number: Double) -> String {
        var rest = max(0, number)
        var units = ["B", "KiB", "MiB", "GiB", "TiB"][...]
        while rest >= 1_023.5, units.count > 1 {
            rest /= 1_024
            units.removeFirst()
        }
        let tenths = Int64((rest * 10).rounded())
        let isSmall = tenths < 100 && units.first != "B" && tenths % 10 != 0
        return (isSmall ? "\(tenths / 10).\(tenths % 10)" : "\(Int64(rest.rounded()))") + " \(units.first ?? "B")"
    }
}

extension String {
    /// Moved to the right end of a column of this width.
    fileprivate func right(_ width: Int) -> String { String(repeating: " ", count: max(0, width - count)) + self }
}
