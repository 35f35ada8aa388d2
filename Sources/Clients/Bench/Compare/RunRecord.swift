import ManagementFormat
import Primitives

/// What any measuring command has found on one cluster, as read from its JSON. The files of all releases can be read.
package struct RunRecord: Sendable {
    package typealias Condition = (name: String, value: String?)

    package var name: String
    /// Those of the whole run come first.
    package private(set) var figures: [Figure] = []
    /// The value that decided the command's exit status.
    private(set) var isOk = true
    private var lostCount: UInt64 = 0
    private var isUnchecked = false
    /// Causes of outages that were no faults, such as a restart.
    private var otherCauses: Set<String> = []
    private(set) var confirmed: UInt64 = 0
    /// The run's settings, in display order. Files of earlier releases lack some values.
    private(set) var conditions: [Condition] = []
    package private(set) var warnings: [String] = []
    /// That of the run with the longest outage; nil for a benchmark or a failover trial.
    private(set) var timeline: Timeline?

    /// The kinds of fault, or the loads of a benchmark.
    var subjects: Set<String> { Set(figures.compactMap(\.subject)).subtracting(otherCauses) }

    /// Nil if no loss was seen, but not all messages could be checked.
    var lost: UInt64? { lostCount == 0 && isUnchecked ? nil : lostCount }

    /// Returns one record for each cluster, and none if no measuring command wrote the document.
    ///
    /// - Parameter name: replaced by the run's label, if it has one.
    package static func all(in file: SavedValue, name: String) -> [RunRecord] {
        clusters(in: file, name: name).map { record in
            var record = record
            if !record.isOk, let verdict = file["verdict"].text { record.warnings.insert(verdict, at: 0) }
            return record
        }
    }

    private static func clusters(in file: SavedValue, name: String) -> [RunRecord] {
        let name = file["label"].text.flatMap { $0.isEmpty ? nil : $0 } ?? name
        let parts = file["runs"].exists ? file["runs"].items : [file]
        if parts.first?["outages"].exists == true { return [RunRecord(measurement: file, name: name)] }
        if file["seed"].exists && file["rounds"].exists { return [RunRecord(storm: file, name: name)] }
        if file["scenario"].exists { return [RunRecord(loads: [(nil, [file])], name: name)] }
        let loads = file["loads"].items
        if let brokers = loads.first?["brokers"].items {
            return brokers.indices.prefix(2).map { index in
                let runs = loads.map {
                    ($0["name"].text, $0["brokers"].items.dropFirst(index).first?["runs"].items ?? [])
                }
                return RunRecord(
                    loads: runs.count > 1 ? runs : [(nil, runs[0].1)], name: name + ["", " (compared)"][index])
            }
        }
        let series = parts.filter { $0["fault"].exists && $0["summary"].exists }
        let sides = [false, true].map { isCompared in series.filter { $0["compared"].flag ?? false == isCompared } }
        let isComparison = !sides.contains(where: \.isEmpty)
        return zip(sides, ["", " (compared)"]).filter { !$0.0.isEmpty }.map {
            RunRecord(trials: $0, in: file, name: name + $1, isComparison: isComparison)
        }
    }

    private static func conditions(of run: SavedValue, in file: SavedValue, command: String, rate: Double?)
        -> [Condition]
    {
        [
            ("measured by", command), ("broker", run["server"].text), ("build", run["server_build"].text),
            ("cluster.failure_timeout", file["failure_timeout_ms"].number.map { "\($0.withCommas) ms" }),
            ("--rate", rate.map { $0.rounded() == $0 || $0 > 100 ? $0.withCommas : $0.fixed(2) }),
            ("--size", run["size"].number?.withCommas), ("--backlog", run["backlog"].number?.withCommas),
            ("relay", file["network"]["method"].text.map { $0 == "relay" ? "yes" : "no" }),
            ("--latency", file["network"]["latency_ms"].number.map { "\($0.withCommas) ms" }),
        ]
    }

    /// - Parameter isNullUnknown: whether the number of lost messages may be null.
    private mutating func add(_ counts: SavedValue, isNullUnknown: Bool = false) {
        let count = (isNullUnknown ? counts["lost"] : counts["lost"].required).number
        isUnchecked = isUnchecked || count == nil || counts["unchecked"].number ?? 0 > 0
        lostCount &+= UInt64(count ?? 0)
        confirmed &+= UInt64(counts["confirmed"].required.number ?? 0)
    }

    // MARK: measure and storm

    package init(measurement file: SavedValue, name: String) {
        self.name = name
        let runs = file["runs"].exists ? file["runs"].items : [file]
        let first = runs.first ?? file
        isOk = file["ok"].required.flag == true
        add(file, isNullUnknown: true)
        let command = file["faults_that_hit"].exists ? "chaos run" : "measure"
        conditions =
            Self.conditions(of: first, in: file, command: command, rate: first["rate"].number) + [
                ("program", file["program"].text), ("addresses", first["addresses"].items.count.withCommas),
                ("TLS", first["tls"].flag.map { $0 ? "yes" : "no" }), ("--patience", first["patience_ms"].time),
                ("--min-outage", first["min_outage_ms"].time),
            ]
        addOutages(of: runs)
    }

    private init(storm file: SavedValue, name: String) {
        self.name = name
        isOk = file["ok"].required.flag == true
        add(file)
        conditions = Array(Self.conditions(of: file, in: file, command: "storm", rate: nil))
        conditions += ["seed", "queues", "publishers", "consumers"].map { ("--\($0)", file[$0].number?.fixed(0)) }
        guard !file["measurement"].exists else {
            addOutages(of: [file["measurement"]])
            return
        }
        figures = [
            Figure(Figure.clientWait, [file["longest_outage"]["seconds"].required.number ?? 0].map { $0 * 1_000 })
        ].compactMap(\.self)
    }

    /// Adds the worst outage of each run, and that of each kind of fault.
    private mutating func addOutages(of runs: [SavedValue]) {
        // The numbers are left out, because the same script may hit a different leader in each run.
        func kind(_ cause: SavedValue) -> String? {
            guard let words = cause.text?.split(separator: " ") else { return nil }
            let rest = words.filter { $0.first?.isNumber == false && $0 != "(node" }
            return (rest.isEmpty ? words : rest).joined(separator: " ")
        }
        func length(_ outage: SavedValue?) -> Double {
            outage?["ended"].flag == false ? .infinity : outage?["duration_ms"].required.number ?? 0
        }
        let hasLanes = runs.allSatisfy { $0["client_waits"].exists }
        let resolution =
            runs.map { $0["resolution_ms"].number ?? 5 + 1_000 / max(1, $0["rate"].number ?? 1) }.max() ?? 0
        let faults = runs.flatMap { $0["faults"].items }.filter { !["repair", "heal"].contains($0["kind"].text) }
        let causes = runs.flatMap { $0["outages"].items }.map { kind($0["cause"]) ?? Figure.noFault }
        otherCauses = Set(causes).subtracting(faults.compactMap { kind($0["text"]) })
        var seen: Set<String> = []
        let kinds: [String?] = (faults.compactMap { kind($0["text"]) } + causes).filter { seen.insert($0).inserted }
        // Before there were lanes, an outage was the wait of a single client.
        let lists = [(Figure.failoverTime, ["outages"]), (Figure.clientWait, ["outages", "client_waits"])].dropFirst(
            hasLanes ? 0 : 1)
        let worst = lists.map { _, members in
            runs.map { run in
                members.flatMap { run[$0].items }.reduce(into: [String?: SavedValue]()) { worst, outage in
                    for subject in [nil, kind(outage["cause"]) ?? Figure.noFault, kind(outage["first_cause"])] {
                        if length(outage) > length(worst[subject]) { worst[subject] = outage }
                    }
                }
            }
        }
        figures = ([nil] + kinds.prefix(40)).flatMap { subject in
            zip(lists, worst).compactMap { list, worst in
                let outages = worst.map { $0[subject] }.sorted { length($0) < length($1) }
                var figure = Figure(list.0, of: subject, outages.map(length), resolution: resolution)
                figure?.isUpperBound = outages[outages.count / 2]?["at_most"].flag == true
                return figure
            }
        }
        // The runs' warnings differ only in their numbers.
        warnings = runs.flatMap { ($0["warnings"].items + $0["down_at_start"].items).compactMap(\.text) }
            .filter { seen.insert(String($0.prefix(36))).inserted }
        timeline = zip(runs, worst[0]).max { length($0.1[nil]) < length($1.1[nil]) }.map { Timeline(measurement: $0.0) }
    }

    // MARK: failover

    /// The conditions of a series of trials, which a baseline must share.
    package static func conditions(ofTrials series: SavedValue) -> [Condition] {
        let rate = series["interval_ms"].number.flatMap { $0 > 0 ? 1_000 / $0 : nil }
        return conditions(of: series, in: series, command: "failover", rate: rate) + [
            ("--clients", series["clients"].text),
            ("--queues", series["idle_queues"].number.map { ($0 + 1).withCommas }),
            ("--sync-time", series["sync_time_ms"].time),
        ]
    }

    /// - Parameter isComparison: uses the longest outage, which can be measured on both clusters without node events.
    private init(trials series: [SavedValue], in file: SavedValue, name: String, isComparison: Bool) {
        self.name = name
        // Release 0.5.0 called a run "ok" although it had failed against its baseline.
        isOk =
            file["ok"].flag != false && series.allSatisfy { $0["summary"]["ok"].flag != false }
            && file["verdict"].text?.hasPrefix("FAILED") != true
        for run in series {
            let (summary, trials) = (run["summary"], run["trials"].items)
            let target = run["target"].text ?? "queue"
            add(summary["integrity"].required)
            let member = isComparison && summary["longest_outage_ms"].exists ? "longest_outage_ms" : "unavailability_ms"
            let median = summary[member]["p50"].number ?? .infinity
            let times = trials.isEmpty ? [median] : trials.map { $0[member].number ?? .infinity }
            let waits = trials.compactMap { trial in
                ["confirm_ms", "delivery_ms"].compactMap { trial["longest_waits"][$0].number }.max()
            }
            let subject = (run["fault"].text ?? "") + (target == "queue" ? "" : " (\(target))")
            let lists =
                run["clients"].text == "leader"
                ? [(Figure.clientWait, times)] : [(Figure.failoverTime, times), (Figure.clientWait, waits)]
            figures += lists.compactMap { Figure($0, of: subject, $1, resolution: run["interval_ms"].number ?? 0) }
            if trials.contains(where: { $0["overloaded"].flag == true }) {
                warnings.append("The machine was overloaded before some trials.")
            }
            if summary["disturbed_trials"].number ?? 0 > 0 { warnings.append("Another command disturbed some trials.") }
        }
        // The slowest fault stands for the run.
        let overall = [Figure.failoverTime, Figure.clientWait].compactMap { name in
            figures.filter { $0.name == name }.max { $0.median < $1.median }.flatMap {
                Figure(name, $0.samples, resolution: $0.resolution)
            }
        }
        figures = overall + figures
        conditions = Self.conditions(ofTrials: series[0])
        if file["interrupted"].flag == true { warnings.append("The run was interrupted.") }
    }

    // MARK: bench

    private struct Metric {
        let key: String
        let name: String
        let unit: String
        let path: [String]
        var scale = 1.0
        /// The minimum number of confirms for which the figure is meaningful.
        var confirms = 0.0
    }

    private static let metrics = [
        Metric(key: "confirmed_per_s", name: "Confirmed", unit: "messages/s", path: ["confirmed_per_s"]),
        Metric(
            key: "confirm_p50_ms", name: "Median confirm latency", unit: "ms", path: ["confirm_latency", "p50_ms"],
            confirms: 1),
        Metric(
            key: "confirm_p99_ms", name: "p99 confirm latency", unit: "ms", path: ["confirm_latency", "p99_ms"],
            confirms: 100),
        Metric(
            key: "confirm_p999_ms", name: "p99.9 confirm latency", unit: "ms", path: ["confirm_latency", "p999_ms"],
            confirms: 1_000),
        Metric(key: "drained_per_s", name: "Drained", unit: "messages/s", path: ["drained_per_s"]),
        Metric(
            key: "server_cpu_s_per_million", name: "CPU per million messages", unit: "s",
            path: ["server_cpu_s_per_million"]),
        Metric(
            key: "idle_resident_mib", name: "Memory before the run", unit: "MiB", path: ["idle_resident_bytes"],
            scale: 0x1p-20),
        Metric(
            key: "server_resident_mib", name: "Memory after the run", unit: "MiB", path: ["server_resident_bytes"],
            scale: 0x1p-20),
        Metric(key: "declare_ms", name: "Time per declaration", unit: "ms", path: ["declare_ms"]),
        Metric(
            key: "resident_kib_per_queue", name: "Memory per queue and process", unit: "KiB",
            path: ["resident_bytes_per_queue"], scale: 0x1p-10),
    ]

    static var benchmarkKeys: [String] { metrics.map(\.key) }

    /// - Parameter hasAllTails: whether to include the percentiles for which there are too few confirms.
    init(loads: [(name: String?, runs: [SavedValue])], name: String, hasAllTails: Bool = false) {
        self.name = name
        for (load, runs) in loads {
            for run in runs {
                isOk = isOk && run["ok"].required.flag == true
                add(run["integrity"])
            }
            for metric in Self.metrics {
                let samples = runs.filter { run in
                    run["confirm_latency"]["count"].number ?? 0
                        >= (hasAllTails ? min(1, metric.confirms) : metric.confirms)
                        && (metric.key != "confirmed_per_s" || run["scenario"]["declares_only"].flag != true)
                }.compactMap { metric.path.reduce($0) { $0[$1] }.signedNumber.map { $0 * metric.scale } }
                var figure = Figure(metric.name, of: load, samples)
                figure?.unit = metric.unit
                figure?.key = metric.key
                figures += [figure].compactMap(\.self)
            }
        }
        guard let run = loads.first?.runs.first else { return }
        conditions = Array(Self.conditions(of: run, in: run, command: "bench", rate: nil).prefix(3))
        guard loads.count == 1 else { return }
        conditions += [
            ("protocol", run["scenario"]["protocol"].text), ("--queue-type", run["scenario"]["queue_type"].text),
        ]
        conditions += ["queues", "publishers", "consumers", "size", "confirm_window", "rate", "prefetch", "backlog"].map
        {
            ("--" + $0.replacing("confirm_", with: ""), run["scenario"][$0].number?.withCommas)
        }
    }
}

extension SavedValue {
    fileprivate var time: String? { number.map { Interval(inSeconds: $0 / 1_000).phrase } }
    fileprivate var seconds: Double { (number ?? 0) / 1_000 }
}

extension Timeline {
    package init(measurement run: SavedValue) {
        func span(_ part: SavedValue) -> (from: Double, length: Double) {
            (part["at_ms"].seconds, part["duration_ms"].seconds)
        }
        func pair(_ part: SavedValue) -> (Double, Double) {
            (part.items.first?.seconds ?? 0, part.items.last?.seconds ?? 0)
        }
        self.init(duration: run["duration_ms"].seconds)
        outages = run["outages"].items.map(span)
        events = run["faults"].items.map {
            Event(
                $0["text"].text ?? "", from: span($0).from, to: span($0).from + span($0).length,
                isRepair: ["repair", "heal"].contains($0["kind"].text))
        }
        waits = run["waits"].items.map(pair).map { ($0, $1 * 1_000) }
        nodes = run["nodes"].items.prefix(16).map { node in
            let periods = ["down_ms", "away_ms", "leader_ms"].map { key in
                node[key].items.map(pair).map { (from: $0, length: $1 - $0) }
            }
            let waits = run["client_waits"].items.filter { $0["node"].text == node["name"].text }
            return (node["name"].text ?? "", periods + [waits.map(span)])
        }
    }
}
