import Bench
import ClientObserver
import LocalCluster
import ManagementClient
package import ManagementFormat
import Primitives

extension RunReview {
    var shownClients: some Collection<ClientReview> {
        (clients.filter { !$0.findings.isEmpty } + clients.filter(\.findings.isEmpty)).prefix(Self.rowLimit)
    }

    private var headline: String {
        "\(findingCount.counted("finding")) in \(clients.count.counted("client")); "
            + "\(hits.count) of \(faultCount.counted("fault")) hit a connection."
    }

    var remarks: [String] {
        run.crashedNodes.map { "Node \($0) exited unexpectedly; see its log." }
            + unanswered.map { "Not observed: \($0)" }
            + (clients.count > Self.rowLimit
                ? ["--json has the other \(clients.count - Self.rowLimit) clients."] : [])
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

    var keyMetrics: [KeyMetric] {
        func metric(_ label: String, _ count: Int, _ note: String, isBad: Bool = false) -> KeyMetric {
            KeyMetric(label, count.withCommas, note: note, isBad: isBad)
        }
        // Replies and broadcasts are no jobs.
        let automatic = account.queues.sum { $0.isTemporary ? 0 : $0[.autoAcknowledged] }
        let parked = account.total(.parked)
        let stranding: [Finding.Kind] = [.neverAcknowledged, .stalled, .parked, .endlessRedelivery]
        let isStranded = (clients.flatMap(\.findings) + otherFindings).contains { stranding.contains($0.kind) }
        return [
            metric(
                "Jobs acknowledged",
                account.queues.sum { $0.observed?.takesReplies == true ? 0 : $0[.acknowledged] } + automatic,
                automatic > 0
                    ? "\(automatic.withCommas) with auto_ack" : "after \(account.published.withCommas) publishes"),
            metric("Jobs repeated", account.rows.sum(\.repeated), "were redelivered; resends don't count"),
            KeyMetric(
                "Jobs lost", lost == 0 && !isAccountComplete ? "unknown" : lost.withCommas,
                note: lost > 0
                    ? "as far as the run could see"
                    : isAccountComplete ? "none was found" : "see what was not observed",
                isBad: lost > 0),
            metric(
                "Jobs left", account.total(.left) + parked,
                parked > 0 ? "\(parked.withCommas) of them parked" : "in the queues at the end", isBad: isStranded),
        ]
    }

    package var text: String {
        func paragraph(_ text: String, indent: Int) -> String {
            String(TerminalText.wrap(text.printable, indent: indent + 2).dropFirst(2))
        }
        func text(of finding: Finding, about client: ClientReview?) -> [String] {
            let example = finding.example.flatMap { $0.isEmpty ? nil : " Example: \"\($0)\"." } ?? ""
            let text = "\(finding.observation(about: client))\(example) \(finding.consequence) "
            // Scripts search for the level and the kind in the last line.
            return [
                paragraph(text + finding.advice(for: client), indent: 2),
                "    \(finding.label.uppercased()) (\(finding.kind.rawValue)): \(finding.manual)",
            ]
        }
        var lines = ["", "Review: " + headline] + (account.rows.isEmpty ? [] : ["", keyMetrics.text])
        for client in shownClients {
            lines += ["", paragraph("\(client.history.name): \(client.history.summary)", indent: 0)]
            lines += client.findings.flatMap { text(of: $0, about: client) }
            lines += client.unanswered.map { paragraph("Not observed: \($0)", indent: 2) }
            let all = client.history.recoveries
            let slowest = all.sorted { $0.recoverySeconds > $1.recoverySeconds }.prefix(12).sorted { $0.time < $1.time }
            if slowest.count < all.count { lines.append("  The slowest \(slowest.count) of \(all.count) recoveries:") }
            if !all.isEmpty { lines.append(TerminalText.table(table(slowest))) }
        }
        lines += otherFindings.flatMap { [""] + text(of: $0, about: nil) }
        lines += remarks.flatMap { ["", paragraph($0, indent: 0)] }
        if !account.rows.isEmpty {
            let table = account.table(limit: Self.rowLimit).map { $0.map(\.printable) }
            lines += ["", account.equations.text, "", TerminalText.table(table)]
        }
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
                "duration_ms": milliseconds((fault.ended ?? run.ended) - fault.began),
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
                "name": .string(history.name), "connections": .count(history.connections.sum(\.count)),
                "nodes": .array(history.nodes.map(JSON.count)), "published": count(\.published),
                "delivered": count(\.delivered), "redelivered": count(\.redelivered),
                "findings": .array(client.findings.map { $0.json(about: client) }),
                "notes": [], "recoveries": .array(recoveries),
                "not_observed": .array(client.unanswered.map(JSON.string)),
            ]
        }
        var publishes = Dictionary(uniqueKeysWithValues: account.publishes.map { ($0.fate, JSON.count($0.count)) })
        publishes["total"] = .count(account.published)
        let members: [String: JSON] = [
            "seed": .unsigned(seed), "repeat": .string(repetition), "exit_code": .count(exitCode),
            "command_exit_code": outcome == .timedOut ? .null : .count(outcome.status),
            "timed_out": .bool(outcome == .timedOut), "duration_ms": milliseconds(run.ended - run.began),
            "faults": .array(faults), "faults_that_hit": .count(hits.count), "clients": .array(clients),
            "other_findings": .array(otherFindings.map { $0.json(about: nil) }),
            "publishes": .object(publishes), "queues": .array(account.rows.map(\.json)),
            "crashed_nodes": .array(run.crashedNodes.map(JSON.count)),
            "not_observed": .array(unanswered.map(JSON.string)), "ok": .bool(exitCode == 0),
        ]
        return .object(members.merging(measurement) { $1 })
    }

    /// The members that the run shares with one of `warren measure`, from which the timeline and comparisons are made.
    private var measurement: [String: JSON] {
        func time(_ time: Double?) -> JSON { .rounded(max(0, (time ?? run.ended) - run.began) * 1_000) }
        func span(_ fault: FaultRecord, at start: Double, _ seconds: Double, node: Int? = nil) -> JSON {
            [
                "cause": .string(fault.text), "at_ms": time(start), "duration_ms": .rounded(max(0, seconds) * 1_000),
                "node": .optional(node.map { "node \($0)" }),
            ]
        }
        let outages = run.faults.compactMap { fault in
            run.failovers[fault.id].flatMap { $0 > 0 ? span(fault, at: fault.began, $0) : nil }
        }
        // The longest wait for each fault and node.
        let waits = Dictionary(grouping: clients.flatMap(\.history.recoveries)) { [$0.fault.id, $0.hit[0].node] }.values
            .compactMap { $0.max { $0.secondsUntilNextMessage ?? 0 < $1.secondsUntilNextMessage ?? 0 } }
            .sorted { $0.time < $1.time }.compactMap { recovery in
                recovery.secondsUntilNextMessage.map {
                    span(recovery.fault, at: recovery.time, $0, node: recovery.hit[0].node)
                }
            }
        let nodes = (1...run.nodes).map { node -> JSON in
            let down = run.outages.filter { $0.node == node }.map { JSON.array([time($0.began), time($0.ended)]) }
            return ["name": .string("node \(node)"), "down_ms": .array(down)]
        }
        return [
            "verdict": .string(verdict), "resolution_ms": .count(1), "outages": .array(outages),
            "client_waits": .array(waits),
            "nodes": .array(nodes),
            "confirmed": .count(run.messages.routes.sum(\.confirmed)),
            "lost": .count(lost == 0 && !isAccountComplete ? nil : lost),
        ]
    }
}

extension Finding {
    /// What went wrong, with the client's name.
    func observation(about client: ClientReview?) -> String {
        guard let name = client?.history.name else { return evidence }
        return evidence.hasPrefix("It ") ? name + evidence.dropFirst(2) : "\(name): \(evidence)"
    }

    func advice(for client: ClientReview?) -> String {
        "\(remedy)." + (client?.library.map { " " + $0.call(for: kind) } ?? "")
    }

    fileprivate func json(about client: ClientReview?) -> JSON {
        [
            "kind": .string(kind.rawValue), "level": .string(label), "evidence": .string(evidence),
            "consequence": .string(consequence), "remedy": .string(remedy), "manual": .string(manual),
            "call": client?.library.map { .string($0.call(for: kind)) } ?? .null,
            "messages": .count(messages), "queue": .optional(queue),
            "example": .optional(example?.isEmpty == true ? nil : example),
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
            "\(connections.sum(\.count).counted("connection")) to node\(nodes.count > 1 ? "s" : "") "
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
