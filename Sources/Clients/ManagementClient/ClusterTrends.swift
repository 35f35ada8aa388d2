import ManagementFormat

/// Sparklines of the cluster's message count and rates, for `warren status` and `warren top`.
enum ClusterTrends {
    private static let step = 15

    static var query: String { Sparkline.query("lengths", step: step) + "&" + Sparkline.query("msg_rates", step: step) }

    /// Returns nil if the node keeps no metrics history, or has too few samples for a rate.
    static func table(_ overview: ClusterOverview) -> TextTable? {
        let rows: [(String, Sparkline?)] = [
            ("messages", Sparkline(overview.queue_totals?["messages_details"], step: step)),
            ("in/s", Sparkline(overview.message_stats?["publish_details"], step: step, isCounter: true)),
            ("out/s", Sparkline(overview.message_stats?["deliver_get_details"], step: step, isCounter: true)),
        ]
        guard rows.contains(where: { ($0.1?.values ?? []).compactMap(\.self).count > 1 }) else { return nil }
        var table = TextTable(["", "last \(Sparkline.age / 60) min", "highest"])
        for (name, line) in rows {
            let highest = line?.values.compactMap { $0 }.max()
            table.append([
                name, line?.text() ?? "", highest.map { 0 < $0 && $0 < 0.5 ? "< 1" : TopView.count($0) } ?? "",
            ])
        }
        return table
    }
}
