package import Bench
import ManagementFormat
import Primitives

extension StormReport {
    private var measured: MeasureReport { MeasureReport(runs: [run]) }

    package var result: String {
        let storm = "\(faultCount.counted("fault")) in \(history.seconds.fixed(0)) s"
        let failed = violations.filter { $0.count > 0 }.map { "\($0.name) \($0.count.withCommas)" }
        guard failed.isEmpty else {
            return "FAILED: \(server.name) did not pass a storm of \(storm) (\(failed.joined(separator: ", ")))."
        }
        let caveat = disturbances.isEmpty ? "" : ", but another command disturbed the run"
        return """
            \(history.isInterrupted ? "INTERRUPTED: " : "")\(server.name) lost none of \(integrity.sent.withCommas) \
            messages during \(storm), and its worst failover time was \
            \(run.explanation(of: run.longestOutage))\(caveat).
            """
    }

    /// `lost 0, unexplained duplicates 0, order violations 0, acks undone 0`, followed by any other failed check.
    package var verdict: String {
        (violations.prefix(4) + violations.dropFirst(4).filter { $0.count > 0 }).map { "\($0.name) \($0.count)" }
            .joined(separator: ", ")
    }

    private var account: MessageAccount {
        var account = MessageAccount(integrity)
        account.add("Refused by the broker", nacks)
        account.add("Requeued on purpose by consumers", returned)
        account.add("Delivered again after an acknowledgement", checks.acksUndone, isViolation: true)
        return account
    }

    private var details: [String] {
        let kinds = FaultKind.ofStorms.compactMap { kind in history.faults[kind].map { "\(kind.rawValue) \($0)" } }
        var lines = [
            "\(faultCount.counted("fault")) in \(history.seconds.fixed(1)) s, seed \(options.seed): "
                + "\(kinds.joined(separator: ", ")).",
            "Clients used all nodes, and lost \(connectionsLost.counted("connection")).",
        ]
        lines += run.warnings + run.remarks
        if let remark = server.buildRemark { lines.append(remark) }
        if let remark = options.network?.remark(hasCuts: options.hasCuts) { lines.append(remark) }
        if !options.features.isEmpty {
            let reasons = checks.deadLetterCounts.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }.joined(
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
        notes + errors.map { "error: " + $0 } + disturbances.map { "another command disturbed the run: " + $0 }
    }

    /// The summary for a terminal. The caller prints `verdictText` after it.
    ///
    /// - Parameter hasDetails: adds the message counts.
    package func text(hasDetails: Bool) -> String {
        var lines = [measured.keyMetrics(integrity).text, ""] + details.map { TerminalText.wrap($0) }
        if hasDetails { lines += ["", account.text] }
        return (lines + findings.map { TerminalText.wrap($0, indent: 2) }).joined(separator: "\n")
    }

    /// Scripts read the counts from the last line, however many checks have failed.
    package var verdictText: String { TerminalText.wrap(result) + "\n" + verdict }

    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(title: "Storm report", result: result, isClean: isOk)
        page.metrics(measured.keyMetrics(integrity))
        measured.addTimeline(to: &page)
        page.paragraph("Some faults remove the majority, so an outage can last as long as its fault.")
        page.list(findings, isWarning: true)
        page.section("What the storm did")
        page.paragraph(
            """
            A storm injects random faults, one or two at a time, while clients publish and consume on all nodes. It \
            ends by killing and restarting every node, draining the queues and checking every message.
            """)
        page.list(details)
        page.table(RunComparison([measured.record]).faultRows)
        measured.addOutages(to: &page)
        page.accounts(
            [(server.name, account)], explanation: "A publisher resends a message that was refused or not confirmed.")
        page.paragraph(
            "All checks: " + violations.map { "\($0.name) \($0.count.withCommas)" }.joined(separator: ", ") + ".")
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
}
