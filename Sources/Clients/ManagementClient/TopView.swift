import ManagementFormat

/// The screen of `warren top`: the nodes, the cluster's trends, and a sorted page of queues.
package struct TopView: Sendable {
    /// Numbers sort in descending order, and names in ascending order.
    package enum Order: String, CaseIterable, Sendable {
        case rate, ready, unacked, name

        package var next: Order {
            let all = Order.allCases
            return all[((all.firstIndex(of: self) ?? 0) + 1) % all.count]
        }
    }

    package struct Line: Hashable, Sendable {
        package var text: String
        package var isHeading = false
    }

    package var order: Order
    /// Why the latest update failed; nil if it succeeded.
    package var lastError: String?
    /// The selected page, from 1. It may lie beyond the last page.
    private var page: Int
    private var report: ClusterReport?
    private var rates = TopRates()

    package init(order: Order = .rate, page: Int = 1) {
        self.order = order
        self.page = page
    }

    package mutating func update(_ sample: TopSample) {
        rates.record(sample)
        report = sample.report
        lastError = nil
    }

    /// The screen, at most `height` lines of at most `width` characters.
    ///
    /// - Parameter keys: the key help for the last line, if any.
    package func lines(width: Int, height: Int, keys: String? = nil) -> [Line] {
        let last = [lastError ?? keys].compactMap { $0 }.map { Line(text: $0) }
        guard let report else { return clipped(last.isEmpty ? [Line(text: "")] : last, width, height) }
        let header = headerLines(report, height: height)
        let freeRows = max(0, height - header.count - last.count)
        let rows = clipped(queues(report, width: width, height: freeRows), width, freeRows)
        return clipped(header, width, height - last.count) + rows + clipped(last, width, height)
    }

    /// The trends are hidden if they would leave fewer rows than this for queues.
    private static let minimumRows = 8

    private func headerLines(_ report: ClusterReport, height: Int) -> [Line] {
        let blank = [Line(text: "")]
        let caveat: [Line] = report.caveat.map { [Line(text: $0)] } ?? []
        let lines: [Line] = [Line(text: title(report))] + caveat + blank + nodes(report) + blank
        guard let table = ClusterTrends.table(report.overview) else { return lines }
        let linesWithTrends: [Line] = lines + TopView.lines(table) + blank
        return height - linesWithTrends.count >= TopView.minimumRows ? linesWithTrends : lines
    }

    private func clipped(_ lines: [Line], _ width: Int, _ height: Int) -> [Line] {
        lines.prefix(max(0, height)).map { Line(text: String($0.text.prefix(max(0, width))), isHeading: $0.isHeading) }
    }

    private func title(_ report: ClusterReport) -> String {
        let overview = report.overview
        let counts: [(Int?, String)] = [
            (report.nodes.count, "node"), (report.leaders.queues, "queue"),
            (overview.object_totals.connections, "connection"),
        ]
        let phrases = counts.map { "\($0.inline) \($1)\($0 == 1 ? "" : "s")" }.joined(separator: ", ")
        // The node's own rates are shown, because the overview's counters jump when a node has missed a sample.
        func rate(_ name: String) -> String { overview.message_stats?[name]?["rate"]?.double.map(Self.count) ?? "?" }
        return "\(overview.cluster_name) as \(report.view.observer) sees it: \(phrases), "
            + "in \(rate("publish_details")), out \(rate("deliver_get_details")) messages/s"
    }

    // MARK: Pages

    /// The page to request: as many queues as fit between the table's heading and the key help.
    package func pageRequest(height: Int) -> QueuePage.Paging {
        let headerHeight = report.map { headerLines($0, height: height).count } ?? 0
        var pageRequest = QueuePage.Paging(number: page, size: height - headerHeight - 2, order: order)
        if let report { pageRequest.number = min(pageRequest.number, pageRequest.pages(for: report.leaders.queues)) }
        return pageRequest
    }

    private func pages(height: Int) -> Int { pageRequest(height: height).pages(for: report?.leaders.queues ?? 0) }

    package mutating func handle(_ command: TopKeys.Command, height: Int) {
        let number = pageRequest(height: height).number
        let last = pages(height: height)
        switch command {
        case .sort:
            order = order.next
            page = 1
        case .nextPage: page = min(number + 1, last)
        case .previousPage: page = max(number - 1, 1)
        case .firstPage: page = 1
        case .lastPage: page = last
        case .quit: break
        }
    }

    package func keys(height: Int) -> String {
        let last = pages(height: height)
        let pageHelp = last > 1 ? "   n p page \(pageRequest(height: height).number) of \(last)   g G first, last" : ""
        return "q quit   s sort (by \(order.rawValue))" + pageHelp
    }

    // MARK: Nodes

    private func nodes(_ report: ClusterReport) -> [Line] {
        var table = TextTable([
            "state", "leads".rightAligned(7), "memory".rightAligned(9), "disk free".rightAligned(9),
            "link in/s".rightAligned(9),
            "link out/s".rightAligned(10), "node",
        ])
        for node in report.nodes {
            func byteRate(_ counter: TopRates.Counter) -> String { rates.rate(of: counter).map(TopView.bytes) ?? "" }
            func size(_ bytes: UInt64?) -> String { bytes.map { TopView.bytes(Double($0)) } ?? "" }
            table.append([
                report.view.state(of: node).text, "\(report.leaders.leaders[node.name] ?? 0)".rightAligned(7),
                size(node.mem_used).rightAligned(9), size(node.disk_free).rightAligned(9),
                byteRate(.received(from: node.name)).rightAligned(9),
                byteRate(.sent(to: node.name)).rightAligned(10),
                node.name + node.alarms.map { "  \($0) alarm" }.joined(),
            ])
        }
        return TopView.lines(table)
    }

    // MARK: Queues

    private typealias Row = (queue: QueueSummary, input: Double?, output: Double?, sortValue: Double)

    /// The node selects the page by its own rates. Within the page, rows are sorted by the values that are shown.
    private func rows(_ report: ClusterReport) -> [Row] {
        let rows = report.page.queues.map { queue -> Row in
            let input = rates.messages(queue, "publish")
            let output = rates.messages(queue, "deliver_get")
            let sortValue: Double =
                switch order {
                case .rate: (input ?? 0) + (output ?? 0)
                case .ready: Double(queue.messages_ready ?? 0)
                case .unacked: Double(queue.messages_unacknowledged ?? 0)
                case .name: 0
                }
            return (queue, input, output, sortValue)
        }
        return rows.sorted {
            ($1.sortValue, $0.queue.name, $0.queue.vhost) < ($0.sortValue, $1.queue.name, $1.queue.vhost)
        }
    }

    private func queues(_ report: ClusterReport, width: Int, height: Int) -> [Line] {
        let visibleRows = rows(report).prefix(max(0, height - 1))
        var table = TextTable([
            "ready".rightAligned(9), "unacked".rightAligned(9), "in/s".rightAligned(8), "out/s".rightAligned(8),
            "leader", "queue",
        ])
        // A page needs short names to fit in 80 columns.
        let names = NodeNames(report.page.paging == nil ? [] : report.nodes)
        for row in visibleRows {
            let queue = row.queue
            var annotations = ["/", ""].contains(queue.vhost) ? "" : "  in \(queue.vhost)"
            if queue.hasLastKnownCounts { annotations += "  (last known counts)" }
            if queue.isPaused { annotations += "  (paused)" }
            if queue.hasParkedMessages { annotations += "  (\(queue.messages_dlx.inline) parked)" }
            table.append([
                queue.messages_ready.inline.rightAligned(9), queue.messages_unacknowledged.inline.rightAligned(9),
                (row.input.map(TopView.count) ?? "").rightAligned(8),
                (row.output.map(TopView.count) ?? "").rightAligned(8),
                queue.leader.map { names[$0] } ?? "none", queue.name + annotations,
            ])
        }
        return QueuePage.addingTrends(of: visibleRows.map(\.queue), to: table, width: width).enumerated().map {
            Line(text: $0.element, isHeading: $0.offset == 0)
        }
    }

    // MARK: Text

    private static func lines(_ table: TextTable) -> [Line] {
        table.text.split(separator: "\n", omittingEmptySubsequences: false).enumerated().map {
            Line(text: String($0.element), isHeading: $0.offset == 0)
        }
    }

    /// Rounds a count, and shows it in thousands from 100,000 on.
    static func count(_ number: Double) -> String {
        let roundedCount = Int64(number.rounded())
        return roundedCount < 100_000 ? "\(roundedCount)" : "\(roundedCount / 1_000)k"
    }

    /// Formats a size in the largest unit that gives at least 1, with one decimal place below 10.
    static func bytes(_ number: Double) -> String {
        var value = max(0, number)
        var units = ["B", "KiB", "MiB", "GiB", "TiB"][...]
        while value >= 1_023.5, units.count > 1 {
            value /= 1_024
            units.removeFirst()
        }
        let tenths = Int64((value * 10).rounded())
        let showsDecimal = tenths < 100 && units.first != "B" && tenths % 10 != 0
        return (showsDecimal ? "\(tenths / 10).\(tenths % 10)" : "\(Int64(value.rounded()))") + " \(units.first ?? "B")"
    }
}

extension String {
    fileprivate func rightAligned(_ width: Int) -> String {
        String(repeating: " ", count: max(0, width - count)) + self
    }
}
