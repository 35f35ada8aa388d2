package import Bench
import Primitives

extension StormReport {
    private static let roundLimit = 100

    package var result: String {
        let storm = "\(faultCount.counted("fault")) in \(seconds.fixed(0)) s"
        guard isClean else {
            let failedChecks = checks.filter { $0.count > 0 }.map { "\($0.name) \($0.count.withCommas)" }
            return "FAILED: \(server.name) did not pass a storm of \(storm) (\(failedChecks.joined(separator: ", ")))."
        }
        let caveat = disturbances.isEmpty ? "" : ", but another command disturbed the run"
        return """
            \(isInterrupted ? "INTERRUPTED: " : "")\(server.name) lost none of \(messages.withCommas) messages during \
            \(storm), and the longest outage of a queue was \(longestOutage.phrase)\(caveat).
            """
    }

    private var keyMetrics: [KeyMetric] {
        let median = DurationSample(roundRecords.map(\.outage))?.median ?? .zero
        let waits = [longestOutage, timeline?.summary.maximum, timeline?.longestDeliveryWait].compactMap(\.self)
        let atRiskText = "at least \((atRisk ?? 0).withCommas) always at risk"
        return [
            .failoverTime(median.phrase, note: "median of \(roundRecords.count.counted("round")) of faults"),
            .longestWait((waits.max() ?? .zero).phrase),
            .messagesLost(integrity.lost, note: "\(integrity.confirmed.withCommas) confirmed; \(atRiskText)"),
        ]
    }

    /// Every check with its number of violations. The verdict always names the first four.
    private var checks: [(name: String, count: UInt64)] {
        let common: [(name: String, count: UInt64)] = [
            ("lost", integrity.lost), ("unexplained duplicates", integrity.duplicatesUnexplained),
            ("order violations", integrity.reordered), ("acks undone", acksUndone), ("corrupt", integrity.corrupt),
            ("misrouted", integrity.foreign), ("unconfirmed", integrity.unconfirmed), ("rules broken", ruleViolations),
            ("unexpected metadata states", metadataMismatches), ("deliveries beyond the prefetch", prefetchOverruns),
            ("repeated confirms", repeatedConfirms), ("left in the queues", left), ("errors", UInt64(problems.count)),
        ]
        return common + (integrity.offsets?.checks ?? [])
    }

    /// `lost 0, unexplained duplicates 0, order violations 0, acks acksUndone 0`, followed by any other failed check.
    package var verdict: String {
        (checks.prefix(4) + checks.dropFirst(4).filter { $0.count > 0 }).map { "\($0.name) \($0.count)" }
            .joined(separator: ", ")
    }

    /// The storm tracks each send separately, so a resent message is another send and not a duplicate.
    package var account: MessageAccount {
        typealias Line = MessageAccount.Line
        var account = MessageAccount()
        account.add("Sends", integrity.sent, [Line("new messages", messages), Line("resends", integrity.resent)])
        account.add(
            "The same sends, by answer", integrity.sent,
            [Line("confirmed", integrity.confirmed), Line("refused", nacks)], rest: "unanswered")
        let lost = min(integrity.confirmed, integrity.lost - min(integrity.lost, metadataLost))
        account.add(
            "Confirmed sends", integrity.confirmed,
            [Line("acknowledged or dead-lettered", integrity.confirmed - lost), Line("lost", lost, isViolation: true)])
        account.addDeliveries(integrity, hasResends: false)
        account.add("Requeued on purpose by consumers", returned)
        account.addChecks(integrity)
        account.add("Delivered again after an acknowledgement", acksUndone, isViolation: true)
        account.add("Lost through a metadata change", metadataLost, isViolation: true)
        return account
    }

    private var details: [String] {
        let kinds = StormFaultKind.allCases.compactMap { kind in faults[kind].map { "\(kind.rawValue) \($0)" } }
        var lines = [
            "\(faultCount.counted("fault")) in \(seconds.fixed(1)) s, seed \(options.seed): "
                + kinds.joined(separator: ", ") + ".",
            """
            The longest outage was on queue \(longestOutageQueue) and began at \(longestOutageAt.inSeconds.fixed(1)) \
            s. The longest wait for a delivery was \((timeline?.longestDeliveryWait ?? .zero).phrase). Clients used \
            all nodes, and lost \(connectionsLost.counted("connection")).
            """,
        ]
        if let remark = server.buildRemark { lines.append(remark) }
        if let remark = options.network?.remark(hasCuts: options.hasCuts) { lines.append(remark) }
        if !options.features.isEmpty {
            let reasons = deadLetterCounts.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }.joined(
                separator: ", ")
            lines.append(
                """
                Queue features checked: \(options.features.map(\.rawValue).listed()). Dead letters: \
                \(reasons.isEmpty ? "none" : reasons). Queue lengths were sampled \(measurements.counted("time")).
                """)
        }
        if let offsets = integrity.offsets {
            let results = offsets.checks.map { "\($0.name) \($0.count)" }.joined(separator: ", ")
            lines.append("Streams checked: \(options.streams), \(options.streams / 2) with retention; \(results).")
        }
        if options.metadata > 0 {
            lines.append(
                """
                Metadata changes: \(metadataSteps.withCommas) requested, \(metadataUnanswered.withCommas) unanswered, \
                \(metadataMismatches.counted("unexpected state")).
                """)
        }
        return lines
    }

    private var findings: [String] {
        notes + problems.map { "error: " + $0 } + disturbances.map { "another command disturbed the run: " + $0 }
    }

    /// The summary for a terminal. The caller prints `verdictText` after it.
    ///
    /// - Parameter hasDetails: adds the message counts.
    package func text(hasDetails: Bool) -> String {
        var lines = [keyMetrics.text, ""] + details.map { TerminalText.wrap($0) }
        if hasDetails { lines += ["", account.text] }
        return (lines + findings.map { TerminalText.wrap($0, indent: 2) }).joined(separator: "\n")
    }

    /// Scripts read the counts from the last line, however many checks have failed.
    package var verdictText: String { TerminalText.wrap(result) + "\n" + verdict }

    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(title: "Storm report", result: result, isClean: isClean && !isInterrupted)
        page.metrics(keyMetrics)
        page.charts([.timeline("Faults, and the longest outage of a queue after each", faultTimeline)])
        page.paragraph(
            "Clients use all nodes, and some faults remove the majority, so an outage can last as long as its fault.")
        page.list(findings, isWarning: true)
        page.section("What the storm did")
        page.paragraph(
            """
            A storm injects random faults, one or two at a time, while clients publish and consume on all nodes. It \
            ends by killing and restarting every node, draining the queues and checking every message. An outage is \
            a time in which a queue got no confirm.
            """)
        page.list(details)
        addRounds(to: &page)
        page.accounts(
            [(server.name, account)],
            explanation: """
                A publisher resends a message that was refused, or that was unanswered when its connection failed. \
                Each send is tracked separately, and an unanswered send may still be delivered.
                """)
        page.paragraph(
            "All checks: " + checks.map { "\($0.name) \($0.count.withCommas)" }.joined(separator: ", ") + ".")
        let load = """
            \(options.rate.withCommas) messages per second on \(options.queues.counted("quorum queue")), \
            \(options.publishers.counted("publisher")) with confirms, \(options.consumers.counted("consumer")) with \
            manual acknowledgements
            """
        let runInfo = [
            ("Broker", "\(server.text), \(options.addresses.count.counted("node"))"), ("Load", load),
            ("Seed", "\(options.seed)"),
        ]
        return page.html(runInfo: runInfo, environment: environment)
    }

    private var faultTimeline: Timeline {
        var result = Timeline(duration: seconds)
        result.events = roundRecords.map { Timeline.Event($0.label, from: $0.began.inSeconds, to: $0.ended.inSeconds) }
        result.outages = roundRecords.filter { $0.outage >= OutageLog.defaultMinimumOutage }
            .map { ($0.outageBegan.inSeconds, $0.outage.inSeconds) }
        result.waits = timeline?.waits(during: result.outages) ?? []
        return result
    }

    private func addRounds(to page: inout ReportPage) {
        guard let timeline, let outages = DurationSample(roundRecords.map(\.outage)) else { return }
        let isTruncated = roundRecords.count > Self.roundLimit
        let shownRounds =
            isTruncated ? Array(roundRecords.sorted { $0.outage > $1.outage }.prefix(Self.roundLimit)) : roundRecords
        if isTruncated { page.paragraph("The table lists the \(Self.roundLimit) rounds with the longest outages.") }
        page.table(
            [["faults", "start", "longest outage"]]
                + shownRounds.map { [$0.faults, "\($0.began.inSeconds.fixed(1)) s", $0.outage.phrase] })
        page.section("Throughput and latency")
        page.charts([.lines("Throughput", [Chart.Line("", .ink, timeline.rates)], x: "seconds", y: "confirms/s")])
        page.charts([timeline.summary.chart("Confirm latency, from the last resend", width: Chart.wide)])
        if outages.supports(90) {
            page.charts([outages.chart("Rounds by their longest outage", x: "outage (ms)", width: Chart.wide)])
        }
    }
}
