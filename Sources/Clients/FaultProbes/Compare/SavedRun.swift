import Bench
package import ManagementFormat
import Primitives

/// The results for one cluster, read from the `--json` output of `warren measure` or `warren failover`.
package struct SavedRun: Sendable {
    /// The outage after one kind of fault, in milliseconds.
    struct Effect: Sendable {
        let fault: String
        /// Nil if service did not resume.
        let time: Double?
    }

    let name: String
    let effects: [Effect]
    let longestWait: Double?
    /// Nil if the messages could not be checked.
    let lost: UInt64?
    let confirmed: UInt64
    /// Whether the run failed its own checks. It can fail even if its metrics look good.
    let hasFailed: Bool
    /// The run's settings, in display order. Files from earlier releases lack some values.
    let conditions: [(name: String, value: String?)]
    /// Nil unless the run comes from `warren measure`.
    let timeline: Timeline?

    /// The longest outage of any fault, as text.
    var failoverTime: String {
        guard !effects.contains(where: { $0.time == nil }) else { return "no recovery" }
        return effects.compactMap(\.time).filter { $0 > 0 }.max().map(Self.phrase) ?? "no outage"
    }

    static func phrase(_ milliseconds: Double) -> String { Interval(inSeconds: milliseconds / 1_000).phrase }

    /// Returns one run per cluster: two for `failover --compare`, and none if neither command wrote the document.
    package static func all(in document: JSON, name: String) -> [SavedRun] {
        if document["outages"]?.array != nil, document["confirmed"]?.integer != nil {
            return [SavedRun(measurement: document, name: name)]
        }
        let series = (document["runs"]?.array ?? [document]).filter {
            $0["fault"]?.string != nil && $0["summary"]?["integrity"] != nil
        }
        let clusters = [false, true].map { isCompared in series.filter { $0["compared"]?.bool ?? false == isCompared } }
        let isComparison = !clusters.contains(where: \.isEmpty)
        return zip(clusters, ["", " (compared)"]).filter { !$0.0.isEmpty }.map { series, suffix in
            SavedRun(series: series, in: document, name: name + suffix, isComparison: isComparison)
        }
    }

    private init(measurement run: JSON, name: String) {
        self.name = name
        let outages = run["outages"]?.array ?? []
        let faults = (run["faults"]?.array ?? []).filter { $0["kind"] != "repair" && $0["kind"] != "heal" }
        let marks = Set(faults.filter { $0["kind"] == "mark" }.compactMap { $0["text"]?.string })
        // Strips node numbers from a cause, because the same script may hit a different leader in each run.
        func kind(_ cause: JSON?) -> String {
            guard let cause = cause?.string else { return "unknown cause" }
            let words = cause.split(separator: " ").filter { Int($0.prefix(1)) == nil && $0 != "(node" }
            return marks.contains(cause) ? cause : words.joined(separator: " ")
        }
        let byFault = Dictionary(grouping: outages) { kind($0["cause"]) }
            .merging(faults.map { (kind($0["text"]), []) }) { own, _ in own }
        effects = byFault.sorted { $0.key < $1.key }.map { fault, outages in
            let hasEnded = outages.allSatisfy { $0["ended"]?.bool != false }
            return Effect(
                fault: fault, time: hasEnded ? outages.compactMap { $0["duration_ms"]?.quantity }.max() ?? 0 : nil)
        }
        hasFailed = run["ok"]?.bool == false
        longestWait = run["longest_wait_ms"]?.quantity
        lost = run["lost"]?.quantity.map { UInt64($0) }
        confirmed = UInt64(run["confirmed"]?.quantity ?? 0)
        conditions =
            Self.conditions(of: run, command: "measure", rate: run["rate"]?.quantity) + [
                ("addresses", run["addresses"]?.array?.count.withCommas),
                ("first address", run["addresses"]?.array?.first?.string),
                ("TLS", run["tls"]?.bool.map { $0 ? "yes" : "no" }),
                ("--patience", run["patience_ms"]?.quantity.map(Self.phrase)),
                ("--min-outage", run["min_outage_ms"]?.quantity.map(Self.phrase)),
            ]
        func seconds(_ value: JSON?) -> Double { (value?.quantity ?? 0) / 1_000 }
        var timeline = Timeline(duration: seconds(run["duration_ms"]))
        timeline.outages = outages.map { (seconds($0["at_ms"]), seconds($0["duration_ms"])) }
        timeline.events = (run["faults"]?.array ?? []).map {
            Timeline.Event(
                $0["text"]?.text ?? "", from: seconds($0["at_ms"]),
                to: seconds($0["at_ms"]) + seconds($0["duration_ms"]),
                isRepair: $0["kind"] == "repair" || $0["kind"] == "heal")
        }
        self.timeline = timeline
    }

    /// - Parameter isComparison: uses the longest outage, which can be measured on both clusters without node events.
    private init(series: [JSON], in document: JSON, name: String, isComparison: Bool) {
        self.name = name
        let summaries = series.compactMap { $0["summary"] }
        effects = zip(series, summaries).map { run, summary in
            let target = run["target"]?.string.flatMap { $0 == "queue" ? nil : " (\($0))" } ?? ""
            let percentiles = (isComparison ? summary["longest_outage_ms"] : nil) ?? summary["unavailability_ms"]
            return Effect(fault: (run["fault"]?.text ?? "") + target, time: percentiles?["p50"]?.quantity)
        }
        longestWait = summaries.flatMap { [$0["longest_waits"]?["confirm_ms"], $0["longest_waits"]?["delivery_ms"]] }
            .compactMap { $0?.quantity }.max()
        func total(_ member: String) -> UInt64 {
            UInt64(summaries.reduce(0) { $0 + ($1["integrity"]?[member]?.quantity ?? 0) })
        }
        hasFailed = document["interrupted"]?.bool != true && summaries.contains { $0["ok"]?.bool == false }
        (lost, confirmed) = (total("lost"), total("confirmed"))
        let first = series[0]
        let rate = first["interval_ms"]?.quantity.flatMap { $0 > 0 ? 1_000 / $0 : nil }
        let wasDisturbed = summaries.contains { $0["disturbed_trials"]?.quantity ?? 0 > 0 }
        conditions =
            Self.conditions(of: first, command: "failover", rate: rate) + [
                ("--trials", first["trials"]?.array?.count.withCommas), ("--clients", first["clients"]?.string),
                ("--queues", first["idle_queues"]?.quantity.map { ($0 + 1).withCommas }),
                ("--sync-time", first["sync_time_ms"]?.quantity.map(Self.phrase)),
                ("interrupted", document["interrupted"]?.bool == true ? "yes" : "no"),
                ("disturbed", wasDisturbed ? "yes" : "no"),
            ]
        timeline = nil
    }

    private static func conditions(of run: JSON, command: String, rate: Double?) -> [(name: String, value: String?)] {
        [
            ("measured by", command), ("broker", run["server"]?.string), ("build", run["server_build"]?.string),
            ("cluster.failure_timeout", run["failure_timeout_ms"]?.quantity.map { "\($0.withCommas) ms" }),
            ("--rate", rate.map { $0 < 10 ? $0.fixed(2) : $0.withCommas }),
            ("--size", run["size"]?.quantity?.withCommas),
            ("--backlog", run["backlog"]?.quantity?.withCommas),
            ("relay", run["network"]?["method"]?.string.map { $0 == "relay" ? "yes" : "no" }),
            ("--latency", run["network"]?["latency_ms"]?.quantity.map { "\($0.withCommas) ms" }),
        ]
    }
}

extension JSON {
    /// A count or a time; nil if it is implausible, because the file may have been edited.
    fileprivate var quantity: Double? { double.flatMap { (0..<1e12).contains($0) ? $0 : nil } }
}
