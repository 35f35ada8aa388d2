import Bench
import ManagementFormat
import Primitives

/// The counters of a ``CheckedLoad``. Times are microseconds.
package struct LoadTotals: Codable, Equatable, Sendable {
    package var confirmed: UInt64 = 0
    /// The confirmed messages that the consumer has acknowledged.
    package var delivered: UInt64 = 0
    /// Confirmed messages that are neither delivered nor counted as lost.
    package var pending: UInt64 = 0
    /// The pending messages for which a later message has already been delivered.
    package var overdue: UInt64 = 0
    package var lost: UInt64 = 0
    /// Duplicate deliveries, which AMQP allows after a lost connection.
    package var repeated: UInt64 = 0
    /// The broken guarantees other than losses, as noun phrases.
    package var violations: [String] = []
    /// The longest time without a confirm while one was due.
    package var longestWait: UInt64 = 0
    /// Like `longestWait`, for the last three seconds.
    package var recentWait: UInt64 = 0
    /// The time of the latest confirm.
    package var newestConfirmed: UInt64 = 0
    /// No message that was confirmed up to this time is pending.
    package var checkedThrough: UInt64 = 0
    /// Nil once the load has stopped.
    package var gaps: ConfirmGaps?
    /// The build type of the node that the publisher used last.
    package var serverBuild: String?
    package var publisherPort: Int?
    package var consumerPort: Int?

    package init() {}

    /// Whether all messages that were confirmed at an earlier time have been delivered or lost.
    package func accounts(for earlier: LoadTotals) -> Bool { checkedThrough >= earlier.newestConfirmed }

    package var longestWaitText: String { Interval.microseconds(longestWait).phrase }
    package var recentWaitText: String { Interval.microseconds(recentWait).phrase }
    package var buildRemark: String? { ServerIdentity(build: serverBuild).buildRemark }

    private var verdict: String { lost > 0 ? "lost" : !violations.isEmpty ? "failed" : pending > 0 ? "unknown" : "ok" }

    /// The counts, and the verdict. It says "0 lost" only if no message is pending.
    package func account(isRunning: Bool) -> String {
        let repeatedText = repeated == 0 ? "" : " (\(repeated.withCommas) again)"
        var parts = ["\(confirmed.withCommas) confirmed", "\(delivered.withCommas) delivered\(repeatedText)"]
        if pending > 0 { parts.append("\(pending.withCommas) \(isRunning ? "at risk" : "not delivered")") }
        if overdue > 0, isRunning {
            parts.append("of which \(overdue.withCommas) are overdue")
        }
        if lost > 0 || pending == 0 { parts.append("\(lost.withCommas) lost") }
        let unknown = lost == 0 && pending > 0 ? " The verdict is unknown until those are delivered." : ""
        return "Messages: \((parts + violations).joined(separator: ", ")).\(unknown)"
    }

    /// Reports whether the messages that were confirmed by the time of `after` survived a fault since `before`.
    package func verdict(since before: LoadTotals, through after: LoadTotals) -> (text: String, isClean: Bool) {
        let atRiskText = "Confirmed messages at risk: \(before.pending.withCommas)"
        if lost > before.lost { return ("\(atRiskText), and \((lost - before.lost).withCommas) lost.", false) }
        guard violations == before.violations else { return ("\(atRiskText), and \(violations.listed()).", false) }
        guard accounts(for: after) else {
            return ("\(atRiskText). The verdict is unknown, because some have not been delivered yet.", false)
        }
        return ("\(atRiskText), all delivered, \(lost > 0 ? "but \(lost.withCommas) lost earlier" : "0 lost").", true)
    }

    package func json(isRunning: Bool, isPaused: Bool) -> String {
        // Scripts wait until `pending` is 0, so the intentional backlog is reported separately. It counts as
        // intentional only while messages are flowing.
        let isFlowing = isRunning && !isPaused && (gaps?.current?.count ?? 0) < 1_000_000
        let backlog = isFlowing ? min(pending, UInt64(LoadShape.light.backlog)) : 0
        let document: JSON = [
            "running": .bool(isRunning), "confirmed": .count(confirmed - backlog), "delivered": .count(delivered),
            "backlog": .count(backlog), "pending": .count(pending - backlog), "lost": .count(lost),
            "repeated": .count(repeated), "violations": .strings(violations),
            "verdict": .string(verdict),
            "longest_wait_ms": Interval.microseconds(longestWait).json,
            "recent_wait_ms": Interval.microseconds(recentWait).json,
            "server_build": .optional(serverBuild),
        ]
        return document.description
    }
}
