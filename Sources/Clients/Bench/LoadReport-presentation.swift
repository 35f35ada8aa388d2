import ManagementFormat
import Primitives

extension LoadReport {
    /// The main result as a verb phrase: `confirmed 1,000 messages per second`.
    var mainResult: String {
        if let declareMilliseconds { return "declared a queue in \(declareMilliseconds.fixed(2)) ms" }
        guard options.confirmWindow > 0 else { return "accepted \(publishRate.withCommas) messages per second" }
        return "confirmed \(confirmRate.withCommas) messages per second"
    }

    /// Everything that made the run fail, as noun phrases.
    var violations: [String] {
        var phrases = integrity.violations
        if integrity.unconfirmed > nacked {
            phrases.append((integrity.unconfirmed - nacked).counted("missing confirm"))
        }
        if let failure { phrases.append("a client error (\(failure))") }
        return phrases
    }

    package var result: String {
        guard isClean else { return "FAILED: the run on \(server.name) ended with \(violations.listed())." }
        var sentence = "\(server.name) \(mainResult)"
        if confirmLatency.count > 0 { sentence += " with a median confirm latency of \(confirmLatency.p50.phrase)" }
        if options.declaresOnly { return sentence + "." }
        return sentence + (options.consumers > 0 ? ", and no message was lost." : "; no consumer checked for losses.")
    }

    /// One line for a run within a comparison, or the full text if the run failed.
    package var progressText: String {
        isClean ? TerminalText.wrap("\(options.label): \(server.name) \(mainResult)", indent: 2) : text
    }

    /// The report for a terminal: the broker and the load, the result, the metrics, and the verdict last.
    package var text: String {
        var lines = [TerminalText.wrap("Broker: \(server.text)"), TerminalText.wrap("Load: \(options.summary)")]
        lines += server.benchmarkRemarks.map { TerminalText.wrap($0) }
        lines += ["", TerminalText.wrap(result), "", TerminalText.table(metricRows, labels: 2)]
        guard !options.declaresOnly else { return lines.joined(separator: "\n") }
        if latencyRows.count > 1 { lines += ["", TerminalText.table(latencyRows)] }
        lines += ["", MessageAccount(integrity).text, integrity.verdict]
        return lines.joined(separator: "\n")
    }

    private var metricRows: [[String]] {
        var rows: [[String]] = []
        func add(_ name: String, _ value: String?) { if let value { rows.append([name, value]) } }
        add("time per declaration", declareMilliseconds.map { "\($0.fixed(2)) ms" })
        add("memory per queue and process", residentBytesPerQueue.map { "\(($0 / 1_024).fixed(1)) KiB" })
        guard !options.declaresOnly else { return rows }
        add("measured time", "\(measured.inSeconds.fixed(1)) s")
        add("published", "\(publishRate.withCommas) messages/s")
        if options.confirmWindow > 0 { add("confirmed", "\(confirmRate.withCommas) messages/s") }
        if options.backlog == 0 { add("delivered", "\(deliverRate.withCommas) messages/s") }
        add(
            options.usesStreams ? "backlog replayed at" : "backlog drained at",
            drainRate.map { "\($0.withCommas) messages/s" })
        if options.confirmWindow > 0 { add("longest gap between confirms", longestConfirmGap.phrase) }
        if options.consumers > 0 { add("longest gap between deliveries", longestDeliveryGap.phrase) }
        if options.rate > 0 { add("worst lag of the load generator", longestSendDelay.phrase) }
        add("server CPU time", serverCPUSeconds.map { "\($0.fixed(2)) s" })
        add("server CPU per million messages", serverCPUPerMillion.map { "\($0.fixed(2)) s" })
        add("server resident memory", serverResidentBytes.map { "\(($0 >> 20).withCommas) MiB" })
        if serverCPUSeconds != nil { add("client CPU time", "\(clientCPUSeconds.fixed(2)) s") }
        if blockedCount > 0 { add("blocked by the server", blockedCount.counted("time")) }
        return rows
    }

    private var latencies: [(name: String, summary: LatencySummary)] {
        [("confirm", confirmLatency), ("end to end", deliveryLatency)].filter { $0.1.count > 0 }
    }

    private var latencyRows: [[String]] {
        let names = latencies.map { $0.summary.supported.map(\.name) }.max { $0.count < $1.count } ?? []
        var rows = [["latency (ms)"] + names + ["mean", "samples"]]
        for (name, summary) in latencies {
            let cells: [String] = names.map { name in summary.supported.first { $0.name == name }?.value.text ?? "–" }
            rows.append([name] + cells + [summary.mean.text, summary.count.withCommas])
        }
        return rows
    }

    static let accountExplanation = """
        The counts include the warm-up. A message is lost if the broker confirmed it and never delivered it. Without \
        consumers, no delivery is owed.
        """

    private var keyMetrics: [KeyMetric] {
        let hasConfirms = options.confirmWindow > 0
        let rate = KeyMetric(
            "Messages per second", (hasConfirms ? confirmRate : publishRate).withCommas,
            note: hasConfirms ? "confirmed" : "published without confirms")
        let latency = latencies.prefix(1).map {
            KeyMetric("Median latency", $0.summary.p50.phrase, note: "\($0.name); at most \($0.summary.maximum.phrase)")
        }
        guard options.consumers > 0 else { return [rate] + latency }
        return [rate] + latency + [
            .messagesLost(integrity.knownLosses, note: "of \(integrity.sent.withCommas) published")
        ]
    }

    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(title: "Benchmark report", result: result, isClean: isClean)
        if !options.declaresOnly { page.metrics(keyMetrics) }
        let accepted = (options.confirmWindow > 0 ? "confirmed" : "published", confirmedPerSecond)
        page.charts(Chart.throughput("Throughput over time", [accepted, ("delivered", deliveredPerSecond)]))
        for remark in server.benchmarkRemarks { page.paragraph(remark) }
        page.section("All figures", isOpen: options.declaresOnly)
        page.table([["figure", "value"]] + metricRows)
        if !latencies.isEmpty {
            page.section("Latency distribution")
            let width = latencies.count == 1 ? Chart.wide : Chart.narrow
            page.charts(latencies.map { $0.summary.chart("Latency, \($0.name)", width: width) })
            page.table(latencyRows)
        }
        if !options.declaresOnly {
            page.accounts([(server.name, MessageAccount(integrity))], explanation: Self.accountExplanation)
        }
        var runInfo = [("Broker", server.text), ("Load", options.summary)]
        if !options.label.isEmpty { runInfo.append(("Label", options.label)) }
        return page.html(runInfo: runInfo, environment: environment)
    }
}

extension Chart {
    /// A line for each of two series of counts per second; no chart if there are no counts.
    static func throughput(_ caption: String, _ series: [(name: String, counts: [UInt64])]) -> [Chart] {
        let lines = zip(series, [Palette.blue, .orange]).map { series, colour in
            Line(series.name, colour, series.counts.enumerated().map { (Double($0 + 1), Double($1)) })
        }
        return series[0].counts.isEmpty ? [] : [.lines(caption, lines, x: "seconds after the warm-up", y: "messages/s")]
    }
}
