package import Bench
import ClientObserver
import Foundation
import LocalCluster
package import ManagementFormat
import Primitives

extension RunReview {
    private var brokerMetrics: [KeyMetric] {
        let failover = run.failovers.values.max().flatMap { $0 > 0 ? $0.withUnit : nil }
        let recoveries = clients.flatMap { client in
            client.history.recoveries.map { (client.history.name, $0.secondsUntilNextMessage ?? 0) }
        }
        let slowest = recoveries.max { $0.1 < $1.1 }.flatMap { $0.1 > 0 ? $0 : nil }
        return [
            .failoverTime(
                failover ?? "none",
                note: failover == nil ? "no queue was seen to change its leader" : "of the slowest queue"),
            .longestWait(
                slowest?.1.withUnit ?? "none",
                note: slowest.map { "of \($0.0), for its next message" } ?? "no client had to wait"),
        ]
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

    /// The directory that holds `docs`: that of an archive, of the sources, or of a package.
    private static var manualRoot: URL? {
        let directory = URL(fileURLWithPath: Invocation.executable).resolvingSymlinksInPath()
            .deletingLastPathComponent()
        return [directory, directory.appending(path: "../../..").standardized, URL(filePath: "/usr/share/doc/warren")]
            .first { Files.exists($0.path + "/docs/applications.md") }
    }

    /// - Parameter record: the result of `json`.
    package func html(record: JSON, environment: RunEnvironment) -> String {
        var page = ReportPage(title: "Review of an application", result: verdict, isClean: isClean)
        page.metrics(keyMetrics)
        let root = Self.manualRoot
        func add(_ finding: Finding, about client: ClientReview?, link: [(String, String)]) {
            let rows = [
                ("Example", finding.example.flatMap { $0.isEmpty ? nil : $0 }), ("Why it matters", finding.consequence),
                ("Change", finding.advice(for: client)), ("Manual", root == nil ? finding.manual : nil),
            ]
            let manual = root.map { [("How to fix it", URL(filePath: $0.path + "/").absoluteString + finding.manual)] }
            page.finding(
                finding.observation(about: client), code: "\(finding.label.uppercased()) (\(finding.kind.rawValue))",
                rows: rows.compactMap { name, text in text.map { (name, $0) } },
                links: (manual ?? []) + link + (finding.queue == nil ? [] : [("The queue's account", "#queues")]))
        }
        for (index, client) in shownClients.enumerated() {
            for finding in client.findings { add(finding, about: client, link: [("The client", "#client-\(index)")]) }
        }
        for finding in otherFindings { add(finding, about: nil, link: []) }
        let doubts = shownClients.flatMap { client in client.unverified.map { "\(client.history.name): \($0)" } }
        for remark in remarks + doubts.map({ "Not observed for " + $0 }) { page.warning(remark) }
        if !account.rows.isEmpty {
            page.section("What happened to the messages of each queue", id: "queues", isOpen: true)
            page.table(account.table(limit: Self.rowLimit))
            page.accounts(
                [("messages", account.equations)],
                explanation: "A publish is stored in each queue that it matches, and a dead letter in its next queue.")
        }
        page.section("Faults, and the broker's failover")
        page.metrics(brokerMetrics)
        page.charts([.timeline("Faults, failovers and the clients' waits", Timeline(measurement: SavedValue(record)))])
        page.charts([connectionChart])
        let rows = run.faults.map {
            ["\(($0.began - run.began).fixed(1)) s", $0.kind, $0.text, hits[$0.id, default: []].summary(for: $0)]
        }
        page.table([["at", "fault", "effect", "hit"]] + rows, labels: 4)
        for (index, client) in shownClients.enumerated() {
            page.section("Client: \(client.history.name)", id: "client-\(index)")
            page.paragraph(client.history.summary)
            page.list(client.unanswered.map { "Not observed: \($0)" })
            if !client.history.recoveries.isEmpty { page.table(table(client.history.recoveries)) }
        }
        // Show the command that repeats the run, with its seed, instead of the one that was typed.
        var environment = environment
        environment.command = record["repeat"]?.string ?? environment.command
        return page.html(runInfo: [("Nodes", "\(run.nodes)")], environment: environment)
    }
}
