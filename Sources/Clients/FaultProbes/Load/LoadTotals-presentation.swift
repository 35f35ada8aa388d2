import Bench
import ManagementFormat
import Primitives

extension LoadTotals {
    package var longestWaitText: String { Interval.microseconds(longestWait).phrase }
    package var recentWaitText: String { Interval.microseconds(recentWait).phrase }
    package var buildRemark: String? { ServerIdentity(build: serverBuild).buildRemark }

    /// One sentence.
    package func account(isRunning: Bool) -> String {
        let open = pending == 0 ? "" : " \(pending.grouped) \(isRunning ? "on their way" : "not delivered"),"
        let again = repeated == 0 ? "" : " (\(repeated.grouped) again)"
        return "Messages: \(confirmed.grouped) confirmed, \(delivered.grouped) delivered\(again),\(open) "
            + "\(lost.grouped) lost."
    }

    package func json(isRunning: Bool) -> String {
        let document: JSON = [
            "running": .bool(isRunning), "confirmed": .count(confirmed), "delivered": .count(delivered),
            "pending": .count(pending), "lost": .count(lost), "repeated": .count(repeated),
            "longest_wait_ms": Interval.microseconds(longestWait).json,
            "recent_wait_ms": Interval.microseconds(recentWait).json,
            "server_build": serverBuild.map { .string($0) } ?? .null,
        ]
        return document.description
    }
}
