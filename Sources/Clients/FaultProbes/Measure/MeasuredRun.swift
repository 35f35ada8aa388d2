import AMQPClient
package import Bench
import Foundation
import LocalCluster
import ManagementFormat
package import Primitives

/// The periods in which something was the case. Beyond a limit, the oldest are dropped.
struct Spans: Sendable {
    private var edges: [Instant] = []

    mutating func set(_ isOn: Bool, at time: Instant) {
        if isOn != (edges.count % 2 == 1) { edges.append(max(time, edges.last ?? time)) }
        if edges.count > OutageLog.limit { edges.removeFirst(2) }
    }

    func json(from start: Instant, to end: Instant) -> JSON {
        let times = (edges + [end]).map { ($0 - start).json }
        return .array(stride(from: 0, to: edges.count, by: 2).map { [times[$0], times[$0 + 1]] })
    }
}

/// The result of one ``Measurement``.
package struct MeasuredRun: Sendable {
    package let options: MeasureOptions
    let start: Instant
    package var end: Instant
    package var server = ServerIdentity()
    package var log: OutageLog
    var confirms: ConfirmTimeline
    /// The messages of both queues.
    package var integrity = Integrity()
    /// The number of messages that the broker has dead-lettered, by reason.
    var removals: [String: UInt64]
    /// The first violations, one line each.
    var notes: [String] = []
    /// A clause for each address that did not answer before the run.
    var downAtStart: [String] = []
    /// By the name of the node. Outside the local cluster, these are the times for which its lane had left it.
    var downTimes: [String: Spans] = [:]
    /// Each leader in turn, with the first answer that named it and the last question to which it was the answer.
    private var leaders: [(name: String, firstSeen: Instant, lastSeen: Instant)] = []
    private var currentLeader: String?
    var longestHold = Interval.zero
    /// The longest time for which this process was not scheduled, and so could not measure.
    var longestPause = Interval.zero
    var machineLoad: MachineLoad?
    /// Why the load made no progress at the end.
    var obstacle: String?
    /// Queues that could not be deleted, and will expire.
    var leftQueues: [String] = []
    /// The exit status of the user's command; nil if there was none, or if it did not end by itself.
    package var commandStatus: Int32?
    package var isCommandCutShort = false
    /// Anything else that fails the run, as clauses.
    package var problems: [String] = []
    private let clock = WallClock()

    package init(options: MeasureOptions, start: Instant, removals: [String: UInt64] = [:]) {
        (self.options, self.start, self.end, self.removals) = (options, start, start, removals)
        let limits = [options.minimumOutage, options.maximumOutage, options.maximumClientWait]
        log = OutageLog(minimum: limits.compactMap(\.self).min() ?? .zero)
        confirms = ConfirmTimeline(start: start)
    }

    static func name(ofNode number: Int) -> String { "node \(number)" }

    /// - Parameter name: nil if the queue has no leader.
    package mutating func noteLeader(_ name: String?, askedAt: Instant, answeredAt: Instant) {
        let previous = exchange(&currentLeader, with: name)
        guard let name else { return }
        if name != previous { leaders.append((name, leaders.isEmpty ? start : answeredAt, askedAt)) }
        leaders[leaders.count - 1].lastSeen = askedAt
        if leaders.count > OutageLog.limit { leaders.removeFirst(OutageLog.limit / 10) }
    }

    /// A leadership is taken to have changed with the longest outage between two answers. A failover may be too short
    /// to be an outage, and then it is placed at the fault that took the leader down, or else at the last one.
    private var leaderships: [String: Spans] {
        var spans: [String: Spans] = [:]
        var outages = log.outages[...]
        var faults = log.events.map(\.announcement).filter { !$0.isRepair }[...]
        var began = leaders.first?.firstSeen ?? start
        for (index, leader) in leaders.enumerated() {
            spans[leader.name, default: Spans()].set(true, at: began)
            let next = leaders.dropFirst(index + 1).first
            guard next != nil || currentLeader == nil else { break }
            let (since, until) = (max(began, leader.lastSeen), next?.firstSeen ?? end)
            (outages, faults) = (outages.drop { $0.wait.to <= since }, faults.drop { $0.time <= since })
            let outage = outages.prefix { $0.began < until }.max { $0.length < $1.length }
            let between = faults.prefix { $0.time < until }
            let fault = between.first { $0.node.map(Self.name) == leader.name } ?? between.last
            let ended = outage?.began ?? fault?.time ?? until
            spans[leader.name]?.set(false, at: ended)
            began = outage?.wait.to ?? ended
        }
        return spans
    }

    // MARK: The verdict

    var longestOutage: OutageLog.Outage? { log.outages.max { $0.length < $1.length } }
    /// An outage of the queue is a wait of its clients too.
    var longestClientWait: OutageLog.Outage? { (log.clientWaits + log.outages).max { $0.length < $1.length } }
    /// A shorter outage may fall between two messages, or vanish among the normal waits.
    var resolution: Interval {
        .milliseconds(UInt64((options.shapes[0].interval + log.noise).inMilliseconds.rounded(.up)))
    }

    func phrase(_ outage: OutageLog.Outage?) -> String {
        guard let outage, outage.length >= resolution else { return "under \(resolution.inMilliseconds.withCommas) ms" }
        return (!outage.wait.hasEnded ? "more than " : outage.wait.isUpperBound ? "at most " : "")
            + outage.length.phrase
    }

    func node(of outage: OutageLog.Outage) -> String? { outage.wait.lane.map { options.name(of: $0.address) } }

    /// The length of an outage, where it was, and why.
    func explanation(of outage: OutageLog.Outage?) -> String {
        guard let outage else { return phrase(nil) }
        let marks = [outage.wait.reason, outage.wait.hasGivenUp ? "ended by --patience" : nil].compactMap(\.self)
        return phrase(outage) + (node(of: outage).map { " on \($0)" } ?? "")
            + (outage.cause.map { " after \($0)" } ?? "")
            + (marks.isEmpty ? "" : " (\(marks.joined(separator: "; ")))")
    }

    func text(of outage: OutageLog.Outage) -> String {
        (outage.wait.lane == nil ? "outage of " : "client wait of ") + explanation(of: outage)
            + (outage.wait.lane != nil && outage.wait.hasLostConnection ? "; a client lost its connection" : "")
    }

    /// False for noise, and for a lane's wait that says no more than the queue's outage at the same time.
    func isWorthALine(_ outage: OutageLog.Outage) -> Bool {
        guard !outage.wait.hasLostConnection else { return true }
        guard outage.wait.lane != nil, outage.length >= resolution else { return outage.length >= resolution }
        let ofQueue = log.outages.last { $0.wait.coincides(with: outage.wait) }?.length ?? .zero
        return outage.length >= ofQueue + options.minimumOutage
    }

    var exceedsOutageLimit: Bool { longestOutage?.length ?? .zero > options.maximumOutage ?? .seconds(1 << 30) }
    var exceedsWaitLimit: Bool { longestClientWait?.length ?? .zero > options.maximumClientWait ?? .seconds(1 << 30) }

    /// Everything that fails the run, as clauses.
    var failures: [String] {
        var (failures, counts) = ([String](), integrity)
        if exchange(&counts.lost, with: 0) > 0 {
            failures.append(
                "\(server.name) lost \(integrity.lost.withCommas) "
                    + "of \(integrity.confirmed.counted("confirmed message"))"
            )
        }
        if !counts.isClean { failures.append("\(server.name) delivered \(counts.violations.listed())") }
        if let outage = log.outages.last(where: { !$0.wait.hasEnded }) {
            failures.append("the queue did not recover, and had an outage of \(explanation(of: outage))")
        } else if exceedsOutageLimit, let limit = options.maximumOutage {
            failures.append("the limit is \(limit.phrase), and the failover time was \(explanation(of: longestOutage))")
        }
        if exceedsWaitLimit, let limit = options.maximumClientWait {
            failures.append("the limit is \(limit.phrase), and a client waited \(explanation(of: longestClientWait))")
        }
        if let commandStatus, commandStatus != 0 { failures.append("the command exited with \(commandStatus)") }
        return failures + problems
    }

    package var isOk: Bool { failures.isEmpty && integrity.unchecked == 0 }

    /// Sentences about the measurement itself, which a comparison repeats.
    var warnings: [String] {
        var warnings = [MachineLoad.warning([machineLoad], noun: "run")].compactMap(\.self)
        if isCommandCutShort { warnings.append("--for ended the command before it had finished.") }
        if longestPause >= options.minimumOutage {
            warnings.append(
                "This program was itself held up for as long as \(longestPause.phrase), so a wait during that time "
                    + "is only an upper bound.")
        }
        return warnings
    }

    var remarks: [String] {
        var remarks: [String] = []
        if !removals.isEmpty {
            let reasons = removals.sorted { $0.key < $1.key }.map { "\($1.withCommas) \($0)" }.joined(separator: ", ")
            remarks.append("A policy removed \(integrity.removed.counted("message")) (\(reasons)), which are not lost.")
        }
        if integrity.unchecked > 0, let obstacle { remarks.append("The clients' last error was: \(obstacle).") }
        guard !leftQueues.isEmpty else { return remarks }
        let minutes = (MeasureOptions.expiry.inSeconds / 60).fixed(0)
        return remarks + ["The broker deletes \(leftQueues.listed()) after \(minutes) minutes without a consumer."]
    }

    // MARK: JSON

    /// The local time, to the millisecond.
    func timeOfDay(_ time: Instant) -> String {
        date(time).formatted(Date.ISO8601FormatStyle(timeZone: .current).time(includingFractionalSeconds: true))
    }

    private func timestamp(_ time: Instant) -> JSON {
        .string(date(time).formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true)))
    }

    private func date(_ time: Instant) -> Date {
        Date(timeIntervalSince1970: Double(clock.microseconds(at: time)) / 1e6)
    }

    private func json(_ outage: OutageLog.Outage) -> JSON {
        [
            "began": timestamp(outage.began), "at_ms": (outage.began - start).json, "duration_ms": outage.length.json,
            "cause": .optional(outage.cause), "first_cause": .optional(outage.firstCause),
            "reason": .optional(outage.wait.reason), "node": .optional(node(of: outage)),
            "confirm_ms": .milliseconds(outage.lengths[.confirm]),
            "delivery_ms": .milliseconds(outage.lengths[.delivery]),
            "lost_connection": .bool(outage.wait.hasLostConnection), "ended": .bool(outage.wait.hasEnded),
            "at_most": .bool(outage.wait.isUpperBound), "ended_by_patience": .bool(outage.wait.hasGivenUp),
        ]
    }

    var members: [String: JSON] {
        let faults = log.events.filter { $0.announcement.kind != .end }.map { event -> JSON in
            [
                "text": .string(event.announcement.text), "kind": .string(event.announcement.kind.rawValue),
                "at_ms": (event.announcement.time - start).json,
                "duration_ms": (event.until(end) - event.announcement.time).json,
            ]
        }
        let names = Set(downTimes.keys).union(options.addresses.map { options.name(of: "\($0)") }).sorted()
        let (leaderships, downKey) = (leaderships, options.cluster == nil ? "away_ms" : "down_ms")
        let nodes = names.map { name -> JSON in
            [
                "name": .string(name), downKey: (downTimes[name] ?? Spans()).json(from: start, to: end),
                "leader_ms": (leaderships[name] ?? Spans()).json(from: start, to: end),
            ]
        }
        let withoutConfirms = (log.clientWaits + log.outages).compactMap { outage in
            outage.lengths[.confirm].map { ((outage.began - start).inSeconds, $0.inSeconds) }
        }
        let delivered =
            integrity.confirmed - min(integrity.confirmed, integrity.lost + integrity.unchecked + integrity.removed)
        return [
            "ok": .bool(isOk), "began": timestamp(start), "duration_ms": (end - start).json,
            "server": .string(server.name), "server_build": .optional(server.build),
            "addresses": .strings(options.addresses.map(\.description)), "down_at_start": .strings(downAtStart),
            "tls": .bool(options.addresses.contains { $0.tls != nil }), "rate": .rounded(options.totalRate),
            "size": .count(options.bodySize), "backlog": .count(options.backlogCount), "lanes": .count(options.lanes),
            "patience_ms": options.patience.json, "min_outage_ms": options.minimumOutage.json,
            "max_outage_ms": .milliseconds(options.maximumOutage), "resolution_ms": resolution.json,
            "max_client_wait_ms": .milliseconds(options.maximumClientWait), "command_exit_code": .count(commandStatus),
            "published": .count(integrity.sent), "confirmed": .count(integrity.confirmed),
            "delivered": .count(delivered),
            "duplicates": .count(integrity.deliveries - integrity.firstDeliveries),
            "lost": .count(integrity.knownLosses),
            "unchecked": .count(integrity.unchecked), "removed_by_policy": .object(removals.mapValues { .count($0) }),
            "integrity": integrity.json, "longest_outage_ms": .milliseconds(longestOutage?.length),
            "longest_wait_ms": (longestClientWait?.length ?? confirms.summary.maximum).json,
            "longest_hold_ms": longestHold.json, "confirm_latency": confirms.summary.json,
            "outage_count": .count(log.count), "outages": .array(log.outages.map(json)),
            "client_waits": .array(log.clientWaits.map(json)), "faults": .array(faults), "nodes": .array(nodes),
            "problems": .strings(problems), "warnings": .strings(warnings), "notes": .strings(notes),
            "waits": .array(confirms.waits(during: withoutConfirms).map { [.rounded($0.x * 1_000), .rounded($0.y)] }),
        ]
    }
}
