import AMQPClient
package import Bench
import Glibc
import LocalCluster
import ManagementFormat
package import Primitives

/// The result of `warren measure`.
package struct MeasureReport: Sendable {
    package let options: MeasureOptions
    let start: Instant
    package var end: Instant
    package var server = ServerIdentity()
    package var log: OutageLog
    package var confirms: ConfirmTimeline
    /// The messages of both queues. Those that could not be checked count as neither delivered nor lost.
    package private(set) var integrity = Integrity()
    /// Confirmed messages that the final drain could not check.
    package private(set) var unchecked: UInt64 = 0
    /// Why the load made no progress at the end.
    var blockingReason: String?
    /// Queues that could not be deleted, and will expire.
    var leftQueues: [String] = []
    /// The exit status of the user's command; nil if there was none, or if the measurement ended it.
    package var commandStatus: Int32?
    package var isCommandCutShort = false
    /// The longest time for which this process was not scheduled, and so could not measure.
    var longestStall = Interval.zero
    /// Anything else that fails the run, as clauses.
    package var problems: [String] = []
    /// Known only for the local cluster.
    package var failureTimeout: Int64?
    package var network: ProbeNetwork?
    private let clock = WallClock()

    package init(options: MeasureOptions, start: Instant) {
        self.options = options
        self.start = start
        end = start
        log = OutageLog(minimum: min(options.minimumOutage, options.maximumOutage ?? options.minimumOutage))
        confirms = ConfirmTimeline(start: start)
    }

    package mutating func add(_ totals: LoadTotals, sent: UInt64) {
        var counts = Integrity()
        (counts.sent, counts.confirmed, counts.unconfirmed) = (sent, totals.confirmed, sent - totals.confirmed)
        (counts.deliveries, counts.duplicatesFlagged) = (totals.delivered + totals.repeated, totals.repeated)
        // The queue may have expired during so long an outage, in which case its messages do not count as lost.
        let mayHaveExpired = longestOutage?.length ?? .zero >= LoadQueue.expiry
        counts.lost = mayHaveExpired ? 0 : totals.lost
        integrity = integrity + counts
        unchecked += totals.pending + totals.lost - counts.lost
    }

    var longestOutage: OutageLog.Outage? { log.outages.max { $0.length < $1.length } }
    var longestWait: Interval { max(confirms.summary.maximum, longestOutage?.length ?? .zero) }

    /// Nil if no loss was seen, but not all messages could be checked.
    package var lost: UInt64? { integrity.lost == 0 && unchecked > 0 ? nil : integrity.lost }

    var exceedsMaximum: Bool { options.maximumOutage.map { longestOutage?.length ?? .zero > $0 } ?? false }

    package var isClean: Bool { lost == 0 && !exceedsMaximum && commandStatus ?? 0 == 0 && problems.isEmpty }

    /// The local time, to the millisecond.
    func timeOfDay(_ time: Instant) -> String { format(time, "%H:%M:%S", localtime_r) }

    private func timestamp(_ time: Instant) -> JSON { .string(format(time, "%Y-%m-%dT%H:%M:%S", gmtime_r) + "Z") }

    private func format(
        _ time: Instant, _ pattern: String,
        _ split: (UnsafePointer<time_t>, UnsafeMutablePointer<tm>) -> UnsafeMutablePointer<tm>?
    ) -> String {
        let milliseconds = clock.microseconds(at: time) / 1_000
        var (seconds, parts) = (time_t(milliseconds / 1_000), tm())
        _ = split(&seconds, &parts)
        var text = [CChar](repeating: 0, count: 32)
        let length = strftime(&text, text.count, pattern, &parts)
        return String(decoding: text[..<length].map(UInt8.init(bitPattern:)), as: UTF8.self) + "."
            + String(1_000 + milliseconds % 1_000).dropFirst()
    }

    package var json: String {
        func optional(_ interval: Interval?) -> JSON { interval?.json ?? .null }
        let outages = log.outages.map { outage -> JSON in
            [
                "began": timestamp(outage.began), "at_ms": (outage.began - start).json,
                "duration_ms": outage.length.json, "cause": outage.cause.map(JSON.string) ?? .null,
                "confirm_ms": optional(outage.lengths[.confirm]), "delivery_ms": optional(outage.lengths[.delivery]),
                "lost_connection": .bool(outage.hasLostConnection), "ended": .bool(outage.hasEnded),
            ]
        }
        let faults = log.events.filter { $0.announcement.kind != .end }.map { event -> JSON in
            let announcement = event.announcement
            return [
                "text": .string(announcement.text), "kind": .string(announcement.kind.rawValue),
                "at_ms": (announcement.time - start).json,
                "duration_ms": (event.until(end) - announcement.time).json,
            ]
        }
        let document: JSON = [
            "ok": .bool(isClean), "verdict": .string(result), "began": timestamp(start),
            "duration_ms": (end - start).json, "server": .string(server.name),
            "server_build": server.build.map(JSON.string) ?? .null,
            "addresses": .array(options.addresses.map { .string("\($0)") }),
            "tls": .bool(options.addresses.contains { $0.tls != nil }), "rate": .rounded(options.rate),
            "size": .count(options.bodySize), "backlog": .count(options.backlogCount),
            "patience_ms": options.patience.json, "min_outage_ms": options.minimumOutage.json,
            "max_outage_ms": optional(options.maximumOutage),
            "failure_timeout_ms": failureTimeout.map(JSON.integer) ?? .null,
            "network": network?.json(hasCuts: false) ?? .null,
            "command_exit_code": commandStatus.map { .count($0) } ?? .null,
            "published": .count(integrity.sent), "confirmed": .count(integrity.confirmed),
            "delivered": .count(integrity.firstDeliveries), "duplicates": .count(integrity.duplicatesFlagged),
            "lost": lost.map { .count($0) } ?? .null, "unchecked": .count(unchecked),
            "longest_outage_ms": optional(longestOutage?.length), "longest_wait_ms": longestWait.json,
            "confirm_latency": confirms.summary.json, "outage_count": .count(log.count), "outages": .array(outages),
            "faults": .array(faults), "problems": .array(problems.map(JSON.string)),
            "waits": .array(timeline.waits.map { [.rounded($0.x * 1_000), .rounded($0.y)] }),
        ]
        return document.description
    }
}
