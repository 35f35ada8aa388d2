import Bench
import ManagementFormat
import Primitives

extension LoadTotals {
    package var longestWaitText: String { Interval.microseconds(longestWait).phrase }
    package var recentWaitText: String { Interval.microseconds(recentWait).phrase }
    package var buildRemark: String? { ServerIdentity(build: serverBuild).buildRemark }

    private var verdict: String { lost > 0 ? "lost" : pending > 0 ? "unknown" : "ok" }

    /// The counts, and the verdict. It says "0 lost" only if no message is pending.
    package func account(isRunning: Bool) -> String {
        let repeatedText = repeated == 0 ? "" : " (\(repeated.withCommas) again)"
        var parts = ["\(confirmed.withCommas) confirmed", "\(delivered.withCommas) delivered\(repeatedText)"]
        if pending > 0 { parts.append("\(pending.withCommas) \(isRunning ? "at risk" : "not delivered")") }
        if let overdue = position?.overdue, overdue > 0, isRunning {
            parts.append("of which \(overdue.withCommas) are overdue")
        }
        if lost > 0 || pending == 0 { parts.append("\(lost.withCommas) lost") }
        let unknown = lost == 0 && pending > 0 ? " The verdict is unknown until those are delivered." : ""
        return "Messages: \(parts.joined(separator: ", ")).\(unknown)"
    }

    /// Reports whether the messages that were confirmed by the time of `after` survived a fault since `before`.
    package func verdict(since before: LoadTotals, through after: LoadTotals) -> (text: String, isClean: Bool) {
        let atRiskText = "Confirmed messages at risk: \(before.pending.withCommas)"
        if lost > before.lost { return ("\(atRiskText), and \((lost - before.lost).withCommas) lost.", false) }
        guard accounts(for: after) else {
            return ("\(atRiskText). The verdict is unknown, because some have not been delivered yet.", false)
        }
        return ("\(atRiskText), all delivered, 0 lost.", true)
    }

    package func json(isRunning: Bool, isPaused: Bool) -> String {
        // Scripts wait until `pending` is 0, so the intentional backlog is reported separately. It counts as
        // intentional only while messages are flowing.
        let isFlowing = isRunning && !isPaused && (gaps?.current?.count ?? 0) < 1_000_000
        let backlog = isFlowing && position != nil ? min(pending, UInt64(LoadShape.light.backlog)) : 0
        let document: JSON = [
            "running": .bool(isRunning), "confirmed": .count(confirmed - backlog), "delivered": .count(delivered),
            "backlog": .count(backlog), "pending": .count(pending - backlog), "lost": .count(lost),
            "repeated": .count(repeated),
            "verdict": .string(verdict),
            "longest_wait_ms": Interval.microseconds(longestWait).json,
            "recent_wait_ms": Interval.microseconds(recentWait).json,
            "server_build": serverBuild.map { .string($0) } ?? .null,
        ]
        return document.description
    }
}
