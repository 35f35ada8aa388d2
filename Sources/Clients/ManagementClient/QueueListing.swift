package import ManagementFormat

/// Queues as `warren queue list` prints them.
package enum QueueListing {
    /// A row for each queue of `/api/queues`, with a sparkline of its length if it has samples.
    ///
    /// - Parameters:
    ///   - names: how leaders are named; in full by default.
    ///   - width: the sparklines are shortened or left out to fit in this many columns.
    package static func table(_ queues: [QueueSummary], names: NodeNames = .init([]), width: Int = .max) -> String {
        // Scripts read the other columns by position, so these two are last, and blank unless they are needed.
        let parked = queues.contains(where: \.hasParkedMessages) ? "parked" : ""
        let counts = queues.contains(where: \.hasLastKnownCounts) ? "counts" : ""
        var table = TextTable([
            "queue", "vhost", "type", "leader", "online", "ready", "unacked", "consumers", "state", parked, counts,
        ])
        for queue in queues {
            table.append([
                queue.name, queue.vhost, queue.type, names[queue.leader ?? queue.node ?? ""], queue.onlineCell,
                queue.messages_ready.inline, queue.messages_unacknowledged.inline, queue.consumers.inline,
                queue.isPaused ? "paused" : queue.state, queue.hasParkedMessages ? queue.messages_dlx.cell : "",
                queue.countsCell,
            ])
        }
        return QueuePage.addingTrends(of: queues, to: table, width: width).joined(separator: "\n")
    }

    /// A queue's messages by state, as in `3 ready, 1 parked`; nil if it has none.
    package static func contents(of queue: QueueSummary) -> String? {
        let states = [
            (queue.messages_ready, "ready"), (queue.messages_delayed, "delayed"),
            (queue.messages_unacknowledged, "unacknowledged"), (queue.messages_dlx, "parked"),
        ]
        let parts = states.filter { $0.0 ?? 0 > 0 }.map { "\($0.cell) \($1)" }
        return parts.isEmpty ? nil : parts.joined(separator: ", ") + (queue.hasLastKnownCounts ? " (last known)" : "")
    }

    package static func details(_ object: JSON) -> String {
        var table = TextTable(["field", "value"])
        guard case .object(let members) = object else { return table.text }
        for (name, value) in members.sorted(by: { $0.key < $1.key }) { table.append([name, value.text]) }
        return table.text
    }
}

extension QueueSummary {
    /// An outage matters more than a pause, and hides it.
    var isPaused: Bool { paused && state == "running" }
    /// A durable auto-delete queue lives on one node if an earlier release has created it, so the flags do not tell.
    var isReplicated: Bool { replicated ?? (!exclusive && !auto_delete) }
    package var hasParkedMessages: Bool { messages_dlx ?? 0 > 0 }
    var hasLastKnownCounts: Bool { counts_stale == true && messages != nil }
    var countsCell: String { hasLastKnownCounts ? "last known" : "" }

    /// How many of the members are online, as in `2/3`; blank if either number is unknown.
    var onlineCell: String {
        guard let online, let members, !members.isEmpty else { return "" }
        return "\(online.count)/\(members.count)"
    }
}
