package import Bench
import LocalCluster
import ManagementClient
package import ManagementFormat
import Primitives

extension RunReview {
    /// The terminal and the page show only so many clients, and the JSON all.
    private static let clientLimit = 50

    private var shownClients: some Collection<ClientReview> {
        (clients.filter { !$0.findings.isEmpty } + clients.filter(\.findings.isEmpty)).prefix(Self.clientLimit)
    }

    private var headline: String {
        "\(findingCount.counted("finding")) in \(clients.count.counted("client")); "
            + "\(hits.count) of \(faultCount.counted("fault")) hit a connection."
    }

    private var remarks: [String] {
        otherFindings.map(\.text) + run.crashedNodes.map { "Node \($0) exited unexpectedly; see its log." }
            + unobserved.map { "Not observed: \($0)" }
            + (clients.count > Self.clientLimit
                ? ["--json has the other \(clients.count - Self.clientLimit) clients."] : [])
    }

    /// The seconds for which the broker's queues were without a leader; nil if that is unknown.
    private func brokerTime(_ fault: FaultRecord) -> Double? {
        fault.connectionFault != nil ? 0 : run.failovers[fault.id]
    }

    private func table(_ recoveries: [ClientHistory.Recovery]) -> [[String]] {
        [["fault", "at", "broker's failover", "reconnected after", "next message after"]]
            + recoveries.map { recovery in
                let isClosed = recovery.hit.allSatisfy { $0.end?.fault == recovery.fault.id }
                return [
                    recovery.fault.kind, "\((recovery.fault.began - run.began).fixed(1)) s",
                    brokerTime(recovery.fault).map { $0 == 0 ? "none" : $0.duration } ?? "unknown",
                    recovery.reconnected?.duration
                        ?? (!recovery.lost.isEmpty ? "not in this run" : isClosed ? "closed it" : "stayed"),
                    recovery.resumed?.duration ?? "-",
                ]
            }
    }

    package var text: String {
        func paragraph(_ text: String, indent: Int) -> String {
            String(TerminalText.wrap(text.printable, indent: indent + 2).dropFirst(2))
        }
        var lines = ["", "Review: " + headline]
        for client in shownClients {
            lines += ["", paragraph("\(client.history.name): \(client.history.summary)", indent: 0)]
            lines += client.findings.map { paragraph($0.text, indent: 2) }
            lines += client.unobserved.map { paragraph("Not observed: \($0)", indent: 2) }
            let all = client.history.recoveries
            let slowest = all.sorted { $0.slowness > $1.slowness }.prefix(12).sorted { $0.time < $1.time }
            if slowest.count < all.count { lines.append("  The slowest \(slowest.count) of \(all.count) recoveries:") }
            if !all.isEmpty { lines.append(TerminalText.table(table(slowest))) }
        }
        return (lines + remarks.flatMap { ["", paragraph($0, indent: 0)] } + ["", ""]).joined(separator: "\n")
    }

    /// - Parameter repetition: the command that repeats the run.
    package func json(seed: UInt64, exitCode: Int32, repetition: String) -> JSON {
        func milliseconds(_ seconds: Double?) -> JSON { seconds.map { .rounded($0 * 1_000) } ?? .null }
        let indices = Dictionary(uniqueKeysWithValues: zip(run.faults.map(\.id), 0...))
        let faults = run.faults.map { fault -> JSON in
            let connections = hits[fault.id, default: []].map { connection -> JSON in
                [
                    "name": .string(connection.name), "node": .count(connection.node),
                    "unconfirmed": .count(connection.hit(by: fault)?.unconfirmed ?? 0),
                    "unacknowledged": .count(connection.hit(by: fault)?.unacknowledged ?? 0),
                ]
            }
            return [
                "kind": .string(fault.kind), "text": .string(fault.text),
                "at_ms": milliseconds(fault.began - run.began),
                "broker_ms": milliseconds(brokerTime(fault)), "connections": .array(connections),
            ]
        }
        let clients = clients.map { client -> JSON in
            let history = client.history
            let recoveries = history.recoveries.map { recovery -> JSON in
                [
                    "fault": .count(indices[recovery.fault.id] ?? 0), "lost_connections": .count(recovery.lost.count),
                    "reconnected_ms": milliseconds(recovery.reconnected),
                    "next_message_ms": milliseconds(recovery.resumed),
                ]
            }
            func count(_ value: (ClientActivity) -> Int) -> JSON {
                history.isDecoded ? .count(history.total(value)) : .null
            }
            return [
                "name": .string(history.name), "connections": .count(history.connections.count),
                "nodes": .array(history.nodes.map(JSON.count)), "published": count(\.published),
                "delivered": count(\.delivered), "redelivered": count(\.redelivered),
                "findings": .array(client.findings.map(\.json)), "recoveries": .array(recoveries),
                "not_observed": .array(client.unobserved.map(JSON.string)),
            ]
        }
        return [
            "seed": .unsigned(seed), "repeat": .string(repetition), "exit_code": .count(exitCode),
            "command_exit_code": outcome == .timedOut ? .null : .count(outcome.status),
            "timed_out": .bool(outcome == .timedOut), "duration_ms": milliseconds(run.ended - run.began),
            "faults": .array(faults), "faults_that_hit": .count(hits.count), "clients": .array(clients),
            "other_findings": .array(otherFindings.map(\.json)),
            "crashed_nodes": .array(run.crashedNodes.map(JSON.count)),
            "not_observed": .array(unobserved.map(JSON.string)),
        ]
    }

    package func html(repetition: String, environment: RunEnvironment) -> String {
        let end = outcome == .timedOut ? "timed out" : "exited with \(outcome.status)"
        var page = ReportPage(
            title: "Review of an application", result: "The command \(end). \(headline)",
            isClean: outcome.status == 0 && objections(isStrict: true, minimumFaults: nil).isEmpty)
        for remark in remarks { page.warning(remark) }
        func band(_ name: String, _ colour: Palette, _ from: Double, _ to: Double?, _ detail: String) -> Chart.Band {
            Chart.Band(name, colour, from: from - run.began, to: (to ?? run.ended) - run.began, detail: detail)
        }
        let faults = run.faults.map { band("fault", .grey, $0.began, $0.ended, $0.text) }
        let lanes = shownClients.map(\.history).map { history in
            let waits = history.recoveries.filter { !$0.lost.isEmpty }
                .map { band("cut off", .red, $0.time, $0.successor?.opened, "after: \($0.fault.text)") }
            let spans = history.spans(until: run.ended, joiningWithin: (run.ended - run.began) / 1_000)
            return (history.name, spans.map { band("connected", .blue, $0.from, $0.to, "node \($0.node)") } + waits)
        }
        page.charts([
            .spans("Faults and connections", [("Faults", faults)] + lanes, until: run.ended - run.began, x: "seconds")
        ])
        for client in shownClients {
            page.section(client.history.name)
            page.paragraph(client.history.summary)
            for finding in client.findings { page.warning(finding.text) }
            page.list(client.unobserved.map { "Not observed: \($0)" })
            if !client.history.recoveries.isEmpty { page.table(table(client.history.recoveries)) }
        }
        page.section("Faults")
        let rows = run.faults.map {
            ["\(($0.began - run.began).fixed(1)) s", $0.text, hits[$0.id, default: []].summary(for: $0)]
        }
        page.table([["at", "fault", "hit"]] + rows, labels: 3)
        return page.html(facts: [("Nodes", "\(run.nodes)"), ("To repeat", repetition)], environment: environment)
    }
}

extension Finding {
    fileprivate var text: String {
        "\(label.uppercased()) (\(kind.rawValue)): \(evidence) \(consequence) \(remedy): \(manual)"
    }

    fileprivate var json: JSON {
        [
            "kind": .string(kind.rawValue), "level": .string(label), "evidence": .string(evidence),
            "consequence": .string(consequence), "remedy": .string(remedy), "manual": .string(manual),
        ]
    }
}

extension ClientHistory.Recovery {
    fileprivate var slowness: Double { resumed ?? reconnected ?? (lost.isEmpty ? 0 : .infinity) }
}

extension ClientHistory {
    fileprivate var isDecoded: Bool { connections.contains(where: \.activity.isDecoded) }

    fileprivate var summary: String {
        let places =
            "\(connections.count.counted("connection")) to node\(nodes.count > 1 ? "s" : "") "
            + nodes.map(String.init).listed()
        guard isDecoded else { return places }
        return "\(places); \(total(\.published).grouped) published, \(total(\.delivered).grouped) delivered, "
            + "\(total(\.redelivered).grouped) redelivered"
    }

    /// The times in which it was connected, without the gaps that a chart could not show.
    fileprivate func spans(until end: Double, joiningWithin gap: Double) -> [(node: Int, from: Double, to: Double)] {
        var spans: [(node: Int, from: Double, to: Double)] = []
        var latest: [Int: Int] = [:]
        for connection in connections {
            let to = connection.end?.time ?? end
            if let index = latest[connection.node], connection.opened <= spans[index].to + gap {
                spans[index].to = max(spans[index].to, to)
            } else {
                latest[connection.node] = spans.count
                spans.append((connection.node, connection.opened, to))
            }
        }
        return spans
    }
}
