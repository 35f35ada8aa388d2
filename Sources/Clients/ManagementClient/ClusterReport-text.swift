import ManagementFormat
import Primitives

extension ClusterReport {
    /// The width of the text in columns. Long names can exceed it.
    private static let width = 100

    /// Tables, notes, the remaining fault tolerance and, in the last line, the verdict.
    package var text: String {
        let title = "Cluster \(overview.cluster_name), as seen by \(view.names[view.observer])"
        var sections = [title.printable, nodeTable]
        let notes = [
            readinessNotes, configurationNotes, setAsideNotes, clockNotes, timeoutNotes, unstartedLinkNotes,
            failedLinkNotes, incompleteReplicaNotes, parkedNotes, zoneNotes, voterZoneNotes,
        ].joined()
        sections += notes.map { $0.printable.wrapped(to: Self.width) }
        if let trends = ClusterTrends.table(overview) { sections.append(trends.text) }
        if !page.queues.isEmpty {
            sections.append(QueueListing.table(page.queues, names: view.names, width: Self.width))
        }
        if let paging = page.paging, case let pages = paging.pages(for: leaders.queues), pages > 1 {
            sections.append("page \(paging.number) of \(pages), of \(leaders.queues) queues; --page shows another")
        }
        let label = !isHealthy ? "Unhealthy" : warnings.isEmpty ? "Healthy" : "Warning"
        sections.append("\(toleranceLine)\n\(label): \(verdict).")
        return sections.joined(separator: "\n\n")
    }

    /// The nodes, with the number of queues that each leads.
    package var nodeTable: String {
        let hasZones = nodes.contains { $0.zone != nil }
        var titles = ["node", "state", "leads", "AMQP", "HTTP", "peers", "metadata", "alarms"]
        if hasZones { titles.insert("zone", at: 2) }
        var table = TextTable(titles)
        for node in nodes {
            var row: [String] = [
                view.names[node.name], view.state(of: node).text, "\(leaders.leaders[node.name] ?? 0)",
                node.client_address, node.management_address, node.peer_address, view.metadataRole(of: node),
                node.alarms.joined(separator: ", "),
            ]
            if hasZones { row.insert((node.zone ?? "").printable, at: 2) }
            table.append(row)
        }
        return table.text
    }

    private var toleranceLine: String {
        guard let toleratedFailures = faultTolerance else { return "Fault tolerance: unknown from this node." }
        guard toleratedFailures > 0 else {
            return "Fault tolerance: none. The next node failure can make queues unavailable."
        }
        let scope = page.queues.count < leaders.queues ? "a queue on this page" : "a queue"
        return "Fault tolerance: \(toleratedFailures) \(toleratedFailures == 1 ? "node" : "nodes") "
            + "can fail without making \(scope) unavailable."
    }

    private var readinessNotes: [String] {
        nodes.compactMap { node in node.not_ready.map { "\(view.names[node.name]) is not ready: \($0)." } }
    }

    private var configurationNotes: [String] {
        configurationFaults.map { "Configuration of \(view.names[$0.node]): \($0.reason ?? "")" }
    }

    private var setAsideNotes: [String] {
        nodes.flatMap { node in
            (node.set_aside ?? []).map { directory in
                "\(view.names[node.name]) moved its former data to \(directory). If a restored node "
                    + "has served clients while other nodes were down, confirmed messages may exist only there. "
                    + "Before you delete the directory, see 'Backup and recovery' in the manual."
            }
        }
    }

    private var incompleteReplicaNotes: [String] {
        let notes = health.incomplete_replicas.map { replica in
            let ranges = (replica.missing_offsets ?? []).map { $0.map(\.description).joined(separator: " to ") }
            let count = replica.missing_messages
            return "The replica of '\(replica.name)' in virtual host '\(replica.vhost)' on \(view.names[replica.node]) "
                + "lacks \(count) \(count == 1 ? "message" : "messages")"
                + (ranges.isEmpty ? "." : ": offsets \(ranges.joined(separator: ", ")).")
        }
        let advice =
            "A replica fetches what it lacks from the others. If none has the messages, consumers wait there until "
            + "you run 'warren stream give-up'."
        return notes.isEmpty ? [] : notes + [advice]
    }

    private var voterZoneNotes: [String] {
        guard let zones = health.metadata_critical_zones else { return [] }
        return [
            "The loss of zone \(zones.joined(separator: " or ")) would stop the whole cluster, because "
                + "at least half of the metadata's voters are there. With five or more nodes, have two in each of two "
                + "zones, and one in a third."
        ]
    }

    private var zoneNotes: [String] {
        guard let critical = health.zone_critical_queues else { return [] }
        var names = critical.queues.map { queue in
            "'\(queue.name)' in '\(queue.vhost)' (\((queue.critical_zones ?? []).joined(separator: " or ")))"
        }
        if critical.count > names.count { names.append("and \(critical.count - names.count) more") }
        return [
            "The loss of one zone would stop \(names.joined(separator: ", ")). Each zone must hold fewer than half "
                + "of a queue's replicas. 'warren queue rebalance' spreads them, which is enough with at least three "
                + "zones and three, five or seven replicas."
        ]
    }

    private var parkedNotes: [String] { health.parked_queues.map { [ParkedMessages.note($0)] } ?? [] }

    private var failedLinkNotes: [String] {
        [
            (failedLinks.shovels, "shovel", "shovel list"),
            (failedLinks.federation_links, "federation link", "federation status"),
        ]
        .filter { $0.0 > 0 }.map { count, noun, command in
            "\(count) \(count == 1 ? "\(noun) has" : "\(noun)s have") failed. 'warren \(command)' shows why."
        }
    }

    private var unstartedLinkNotes: [String] {
        let links = overview.unstarted_links
        let kinds = [(links?.shovels, "shovel", "shovel"), (links?.upstreams, "federation upstream", "federation")]
        return kinds.compactMap { count, noun, command in
            guard let count, count > 0 else { return nil }
            return "\(count) \(count == 1 ? "\(noun) is" : "\(noun)s are") paused and never ran here: an earlier "
                + "release or an import stored the definitions without effect. Review them with "
                + "'warren \(command) list', then use 'warren \(command) resume' or 'warren \(command) delete'."
        }
    }

    private var timeoutNotes: [String] {
        var timeouts: [String: UInt64] = [:]
        for link in nodes.flatMap({ $0.cluster_links ?? [] }) {
            if let timeout = link.failure_timeout { timeouts[link.name] = timeout }
        }
        guard Set(timeouts.values).count > 1 else { return [] }
        let values = timeouts.sorted { $0.key < $1.key }.map { "\($0.value) ms on \(view.names[$0.key])" }
        return [
            "cluster.failure_timeout differs between the nodes: \(values.joined(separator: ", ")). A failover can take "
                + "as long as the highest value."
        ]
    }

    /// Smaller differences between clocks have no noticeable effect.
    private static let clockToleranceMilliseconds: Int64 = 2_000

    private var clockNotes: [String] {
        // An isolated node compares its clock with outdated readings of the others.
        guard !view.isIsolated else { return [] }
        return nodes.compactMap { node in
            guard let error = node.clock_error, error.magnitude >= Self.clockToleranceMilliseconds else { return nil }
            return "The clock of \(node.name) is \(error.magnitude / 1_000) s \(error > 0 ? "ahead" : "behind"). "
                + "TTLs and delays follow the majority's clocks."
        }
    }
}
