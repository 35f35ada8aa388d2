import Bench
import ClientObserver
import LocalCluster
import ManagementClient
package import ManagementFormat
import Primitives

extension RunReview {
    /// The maximum number of clients in the terminal and on the page. The JSON report has all.
    private static let clientLimit = 50

    var shownClients: some Collection<ClientReview> {
        (clients.filter { !$0.findings.isEmpty } + clients.filter(\.findings.isEmpty)).prefix(Self.clientLimit)
    }

    private var headline: String {
        "\(findingCount.counted("finding")) in \(clients.count.counted("client")); "
            + "\(hits.count) of \(faultCount.counted("fault")) hit a connection."
    }

    var remarks: [String] {
        otherFindings.map { $0.text(about: nil) }
            + run.crashedNodes.map { "Node \($0) exited unexpectedly; see its log." }
            + unanswered.map { "Not observed: \($0)" }
            + (clients.count > Self.clientLimit
                ? ["--json has the other \(clients.count - Self.clientLimit) clients."] : [])
    }

    /// The seconds for which the broker's queues were without a leader; nil if that is unknown.
    func leaderlessSeconds(_ fault: FaultRecord) -> Double? {
        fault.connectionFault != nil ? 0 : run.failovers[fault.id]
    }

    func table(_ recoveries: [ClientHistory.Recovery]) -> [[String]] {
        [["fault", "at", "broker's failover", "reconnected after", "next message after"]]
            + recoveries.map { recovery in
                let isClosed = recovery.hit.allSatisfy { $0.end?.fault == recovery.fault.id }
                return [
                    recovery.fault.kind, "\((recovery.fault.began - run.began).fixed(1)) s",
                    leaderlessSeconds(recovery.fault).map { $0 == 0 ? "none" : $0.withUnit } ?? "unknown",
                    recovery.secondsUntilReconnect?.withUnit
                        ?? (recovery.fault.isCrash
                            ? "restarted"
                            : !recovery.lost.isEmpty
                                ? "not in this run"
                                : !isClosed
                                    ? "stayed"
                                    : recovery.secondsUntilNextMessage == nil ? "closed it" : "closed and reopened"),
                    recovery.secondsUntilNextMessage?.withUnit ?? "-",
                ]
            }
    }

    var accountRows: [[String]] {
        let rest = accounts.count - Self.clientLimit
        return [QueueAccount.columns] + accounts.prefix(Self.clientLimit).map(\.cells)
            + (rest > 0 ? [["\(rest) more"]] : [])
    }

    package var text: String {
        func paragraph(_ text: String, indent: Int) -> String {
            String(TerminalText.wrap(text.printable, indent: indent + 2).dropFirst(2))
        }
        var lines = ["", "Review: " + headline]
        for client in shownClients {
            lines += ["", paragraph("\(client.history.name): \(client.history.summary)", indent: 0)]
            lines += client.findings.flatMap { finding in
                let parts = finding.text(about: client).split(separator: "\n")
                return [paragraph(parts.dropLast().joined(separator: " "), indent: 2), "    " + (parts.last ?? "")]
            }
            lines += client.notes.map { paragraph("Note: \($0)", indent: 2) }
            lines += client.unanswered.map { paragraph("Not observed: \($0)", indent: 2) }
            let all = client.history.recoveries
            let slowest = all.sorted { $0.recoverySeconds > $1.recoverySeconds }.prefix(12).sorted { $0.time < $1.time }
            if slowest.count < all.count { lines.append("  The slowest \(slowest.count) of \(all.count) recoveries:") }
            if !all.isEmpty { lines.append(TerminalText.table(table(slowest))) }
        }
        lines += remarks.flatMap { ["", paragraph($0, indent: 0)] }
        if !accounts.isEmpty { lines += ["", TerminalText.table(accountRows.map { $0.map(\.printable) })] }
        return (lines + ["", ""]).joined(separator: "\n")
    }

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
                "broker_ms": milliseconds(leaderlessSeconds(fault)), "connections": .array(connections),
            ]
        }
        let clients = clients.map { client -> JSON in
            let history = client.history
            let recoveries = history.recoveries.map { recovery -> JSON in
                [
                    "fault": .count(indices[recovery.fault.id] ?? 0), "lost_connections": .count(recovery.lost.count),
                    "reconnected_ms": milliseconds(recovery.secondsUntilReconnect),
                    "next_message_ms": milliseconds(recovery.secondsUntilNextMessage),
                ]
            }
            func count(_ value: (ClientActivity) -> Int) -> JSON {
                history.isDecoded ? .count(history.total(value)) : .null
            }
            return [
                "name": .string(history.name), "connections": .count(history.connections.count),
                "nodes": .array(history.nodes.map(JSON.count)), "published": count(\.published),
                "delivered": count(\.delivered), "redelivered": count(\.redelivered),
                "findings": .array(client.findings.map { $0.json(about: client) }),
                "notes": .array(client.notes.map(JSON.string)), "recoveries": .array(recoveries),
                "not_observed": .array(client.unanswered.map(JSON.string)),
            ]
        }
        return [
            "seed": .unsigned(seed), "repeat": .string(repetition), "exit_code": .count(exitCode),
            "command_exit_code": outcome == .timedOut ? .null : .count(outcome.status),
            "timed_out": .bool(outcome == .timedOut), "duration_ms": milliseconds(run.ended - run.began),
            "faults": .array(faults), "faults_that_hit": .count(hits.count), "clients": .array(clients),
            "other_findings": .array(otherFindings.map { $0.json(about: nil) }), "queues": .array(accounts.map(\.json)),
            "crashed_nodes": .array(run.crashedNodes.map(JSON.count)),
            "not_observed": .array(unanswered.map(JSON.string)),
        ]
    }
}

extension Finding {
    /// The client's name, what went wrong, and how to fix it. Scripts search for the level and the kind in the last
    /// line.
    func text(about client: ClientReview?) -> String {
        let name = client?.history.name
        let start =
            name.map { evidence.hasPrefix("It ") ? $0 + evidence.dropFirst(2) : "\($0): \(evidence)" } ?? evidence
        let call = client?.library.map { " " + $0.call(for: kind) } ?? ""
        return "\(start) \(consequence) \(remedy).\(call)\n\(label.uppercased()) (\(kind.rawValue)): \(manual)"
    }

    fileprivate func json(about client: ClientReview?) -> JSON {
        [
            "kind": .string(kind.rawValue), "level": .string(label), "evidence": .string(evidence),
            "consequence": .string(consequence), "remedy": .string(remedy), "manual": .string(manual),
            "call": client?.library.map { .string($0.call(for: kind)) } ?? .null,
            "messages": messages.map { .count($0) } ?? .null,
        ]
    }
}

extension ClientHistory.Recovery {
    fileprivate var recoverySeconds: Double {
        secondsUntilNextMessage ?? secondsUntilReconnect ?? (lost.isEmpty ? 0 : .infinity)
    }
}

extension ClientHistory {
    fileprivate var isDecoded: Bool { connections.contains(where: \.activity.isDecoded) }

    var summary: String {
        let nodesText =
            "\(connections.count.counted("connection")) to node\(nodes.count > 1 ? "s" : "") "
            + nodes.map(String.init).listed()
        guard isDecoded else { return nodesText }
        return "\(nodesText); \(total(\.published).withCommas) published, \(total(\.delivered).withCommas) delivered, "
            + "\(total(\.redelivered).withCommas) redelivered"
    }

    /// The periods in which the client was connected. Gaps that are too short for a chart are merged.
    func spans(until end: Double, joiningWithin gap: Double) -> [(node: Int, from: Double, to: Double)] {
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
