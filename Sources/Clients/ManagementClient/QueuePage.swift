package import ManagementFormat

/// A page of queues, each with its length history.
package struct QueuePage: Sendable {
    package struct Paging: Hashable, Sendable {
        package static let largestSize = 500

        /// From 1. A number beyond the last page selects the last page.
        package var number: Int
        package var size: Int
        /// Nil sorts by virtual host and name.
        package var order: TopView.Order?

        /// - Parameter size: clamped to the range that the API accepts.
        package init(number: Int, size: Int, order: TopView.Order? = nil) {
            self.number = max(1, number)
            self.size = min(max(1, size), Paging.largestSize)
            self.order = order
        }

        func pages(for queues: Int) -> Int { max(1, (queues + size - 1) / size) }

        package var query: String {
            var parts = ["page=\(number)", "page_size=\(size)", Sparkline.query("lengths", step: QueuePage.step)]
            if let members = order?.members {
                parts.append(members.isEmpty ? "sort=name" : "most=" + members.joined(separator: ","))
            }
            return parts.joined(separator: "&")
        }
    }

    /// Seconds per character of a queue's sparkline.
    static let step = 30

    /// The queues as the node sent them.
    let json: [JSON]
    let queues: [QueueSummary]
    /// Nil if the page holds all queues.
    let paging: Paging?

    package init(_ queues: [JSON], paging: Paging? = nil) {
        json = queues
        self.queues = queues.map(QueueSummary.init(json:))
        self.paging = paging
    }

    /// - Parameter total: the number of queues in the previous response.
    static func fetch(_ client: ManagementClient, _ paging: Paging, of total: Int) async throws(ManagementFailure)
        -> Self
    {
        var paging = paging
        paging.number = min(paging.number, paging.pages(for: total))
        let answer: JSON
        do {
            answer = try await client.get(["queues"], query: paging.query)
        } catch .refused(status: 400, _) where paging.number > 1 {
            // Queues were deleted since `total` was read, so the page no longer exists.
            paging.number = 1
            answer = try await client.get(["queues"], query: paging.query)
        }
        return QueuePage(answer["items"]?.array ?? [], paging: paging)
    }

    /// The lines of a table of `queues`, each followed by a sparkline of the queue's length. The sparklines cover as
    /// many whole minutes as fit in `width`, and are left out if the node keeps no history.
    static func addingTrends(of queues: [QueueSummary], to table: TextTable, width: Int) -> [String] {
        let lines = table.text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
        let sparklines = queues.map { Sparkline($0.messages_details, step: step) }
        let start = (lines.map(\.count).max() ?? 0) + 2
        let minute = 60 / step
        let columns = min(Sparkline.age / step, (width - start) / minute * minute)
        let heading = "last \(columns / minute) min"
        guard columns >= heading.count, sparklines.contains(where: { $0 != nil }) else { return lines }
        let cells: [String] = [heading] + sparklines.map { $0?.text(width: columns) ?? "" }
        return zip(lines, cells).map { (line: String, cell: String) -> String in
            cell.allSatisfy { $0 == " " } ? line : line + String(repeating: " ", count: start - line.count) + cell
        }
    }
}

extension TopView.Order {
    /// The JSON members whose sum is the sort key.
    fileprivate var members: [String] {
        switch self {
        case .rate: ["message_stats.publish_details.rate", "message_stats.deliver_get_details.rate"]
        case .ready: ["messages_ready"]
        case .unacked: ["messages_unacknowledged"]
        case .name: []
        }
    }
}
