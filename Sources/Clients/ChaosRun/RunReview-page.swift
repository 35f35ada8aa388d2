package import Bench
import ClientObserver
import LocalCluster
import ManagementFormat
import Primitives

extension RunReview {
    private var lost: Int {
        clients.sum { client in
            let kinds = Set(client.findings.map(\.kind))
            return client.findings.filter { $0.kind == .notResent }.sum { $0.messages ?? 0 }
                + (kinds.contains(.noConfirms) ? client.history.total(\.lostPublishes) : 0)
                + (kinds.contains(.automaticAcknowledgement) ? client.history.total(\.lostDeliveries) : 0)
        }
    }

    private var result: String {
        var failures: [String] = []
        if lost > 0 { failures.append("the application lost \(lost.counted("message"))") }
        let faultyClients = clients.filter { !$0.findings.isEmpty }.map(\.history.name)
        if findingCount > 0 {
            let names =
                faultyClients.isEmpty
                ? ""
                : " in " + (faultyClients.count > 3 ? faultyClients.count.counted("client") : faultyClients.listed())
            failures.append("the review has \(findingCount.counted("finding"))\(names)")
        }
        if outcome.hasExitedByItself && outcome.status != 0 {
            failures.append("the command exited with \(outcome.status)")
        }
        failures += run.crashedNodes.map { "node \($0) exited unexpectedly" } + [run.earlyEndReason].compactMap(\.self)
        guard failures.isEmpty else { return "FAILED: " + failures.joined(separator: "; ") + "." }
        guard !hits.isEmpty else { return "UNKNOWN: no fault hit a client, so the run has tested nothing." }
        let end =
            outcome.hasExitedByItself
            ? "" : outcome == .timedOut ? ", until --timeout ended the command" : ", until the command was ended"
        return "\(clients.count.counted("client")) came through \(hits.count.counted("fault")) without a finding\(end)."
    }

    private var keyMetrics: [KeyMetric] {
        let failover = run.failovers.values.max().flatMap { $0 > 0 ? $0.withUnit : nil }
        let recoveries = clients.flatMap { client in
            client.history.recoveries.map { (client.history.name, $0.secondsUntilNextMessage ?? 0) }
        }
        let slowest = recoveries.max { $0.1 < $1.1 }.flatMap { $0.1 > 0 ? $0 : nil }
        let isUndecided = lost == 0 && clients.contains(where: \.hasUnverifiedMessages)
        let published = clients.sum { $0.history.total(\.published) }
        return [
            .failoverTime(
                failover ?? "none",
                note: failover == nil ? "no queue was seen to change its leader" : "of the slowest queue"),
            .longestWait(
                slowest?.1.withUnit ?? "none",
                note: slowest.map { "of \($0.0), for its next message" } ?? "no client had to wait"),
            .messagesLost(
                isUndecided ? nil : UInt64(lost), note: "seen on the wire, of \(published.withCommas) published"),
        ]
    }

    private var timeline: Timeline {
        var timeline = Timeline(duration: run.ended - run.began)
        timeline.events = run.faults.map { fault in
            let name = ([fault.kind] + fault.nodes.map(String.init)).joined(separator: " ")
            return Timeline.Event(name, from: fault.began - run.began, to: (fault.ended ?? run.ended) - run.began)
        }
        timeline.outages = Dictionary(grouping: clients.flatMap(\.history.recoveries), by: \.fault.id).values
            .compactMap { recoveries in
                recoveries.compactMap { recovery in
                    (recovery.secondsUntilNextMessage
                        ?? (recovery.lost.isEmpty || recovery.wasIdle ? nil : run.ended - recovery.time))
                        .map { (from: recovery.time - run.began, length: $0) }
                }.max { $0.length < $1.length }
            }
        return timeline
    }

    private var connectionChart: Chart {
        func band(_ name: String, _ colour: Palette, _ from: Double, _ to: Double?, _ detail: String) -> Chart.Band {
            Chart.Band(name, colour, from: from - run.began, to: (to ?? run.ended) - run.began, detail: detail)
        }
        let lanes = shownClients.map(\.history).map { history in
            let waits = history.recoveries.filter { !$0.lost.isEmpty }
                .map { band("cut off", .red, $0.time, $0.successor?.opened, "after \($0.fault.kind)") }
            let spans = history.spans(until: run.ended, joiningWithin: (run.ended - run.began) / 1_000)
            return (history.name, spans.map { band("connected", .blue, $0.from, $0.to, "node \($0.node)") } + waits)
        }
        return .spans("The connections of each client", lanes, until: run.ended - run.began, x: "seconds")
    }

    package func html(repetition: String, environment: RunEnvironment) -> String {
        let hasPassed = !result.hasPrefix("FAILED") && !hits.isEmpty
        var page = ReportPage(title: "Review of an application", result: result, isClean: hasPassed)
        page.metrics(keyMetrics)
        page.charts([.timeline("Faults, and the longest wait of a client after each", timeline)])
        for client in shownClients { for finding in client.findings { page.warning(finding.text(about: client)) } }
        for remark in remarks { page.warning(remark) }
        if !accounts.isEmpty {
            page.section("What happened to the messages of each queue", isOpen: true)
            page.table(accountRows)
        }
        for client in shownClients {
            page.section("Client: \(client.history.name)")
            page.paragraph(client.history.summary)
            page.list(client.notes.map { "Note: \($0)" } + client.unanswered.map { "Not observed: \($0)" })
            if !client.history.recoveries.isEmpty { page.table(table(client.history.recoveries)) }
        }
        page.section("Faults and connections")
        page.charts([connectionChart])
        let rows = run.faults.map {
            ["\(($0.began - run.began).fixed(1)) s", $0.kind, $0.text, hits[$0.id, default: []].summary(for: $0)]
        }
        page.table([["at", "fault", "effect", "hit"]] + rows, labels: 4)
        // Show the command that repeats the run, with its seed, instead of the one that was typed.
        var environment = environment
        environment.command = repetition
        return page.html(runInfo: [("Nodes", "\(run.nodes)")], environment: environment)
    }
}
