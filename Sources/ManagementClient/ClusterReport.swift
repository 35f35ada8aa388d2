package import ManagementFormat

/// What `warren status` shows: nodes, leaders and queues as one node sees them, and whether all is well.
package struct ClusterReport: Sendable {
    /// `/api/overview`.
    let overview: JSON
    /// `/api/nodes`.
    let nodes: [JSON]
    /// Of all queues, whichever are shown.
    let leaders: QueueLeaders
    let page: QueuePage

    /// Which queues a report has. It judges all in any case.
    package enum Extent: Sendable {
        case allQueues, noQueues
        case page(QueuePage.Wish)
    }

    /// - Parameters: the API's answers at these paths; the queues that are shown, all unless told.
    package init(overview: JSON, nodes: [JSON], queues: [JSON], page: QueuePage? = nil) {
        self.overview = overview
        self.nodes = nodes
        leaders = QueueLeaders(queues: queues, nodes: nodes)
        self.page = page ?? QueuePage(queues)
    }

    /// Asks the API.
    package init(_ client: ManagementClient, showing extent: Extent) async throws(ManagementFailure) {
        // The course is shown above the queues.
        let query = if case .noQueues = extent { "" } else { ClusterCourse.query }
        let overview = try await client.get(["overview"], query: query)
        let nodes = try await client.get(["nodes"]).array ?? []
        switch extent {
        case .allQueues:
            page = QueuePage(try await client.list(["queues"]))
            leaders = QueueLeaders(queues: page.queues, nodes: nodes)
        case .noQueues:
            leaders = try await QueueLeaders.ask(client, nodes: nodes)
            page = QueuePage([])
        case .page(let wish):
            leaders = try await QueueLeaders.ask(client, nodes: nodes)
            page = try await QueuePage.ask(client, wish, of: leaders.count)
        }
        self.overview = overview
        self.nodes = nodes
    }

    private func nodes(_ state: NodeState) -> [String] {
        nodes.filter { NodeState($0) == state }.compactMap { $0["name"]?.string }
    }

    /// Nodes that do not run.
    package var downNodes: [String] { nodes(.down) }

    /// Nodes that run and serve nobody.
    package var drainedNodes: [String] { nodes(.drained) }

    /// Nodes that run and cannot do their part, each with the reason in a sentence.
    package var unreadyNodes: [String] {
        nodes.compactMap { node in
            node["not_ready"]?.string.map { "\(node["name"]?.text ?? ""): \($0)" }
        }
    }

    /// Pairs of nodes that run and are not linked with each other, each once.
    package var missingLinks: [String] {
        nodes.flatMap { node in
            let name = node["name"]?.text ?? ""
            return (node["not_linked"]?.array ?? []).map(\.text).filter { name < $0 }.map { "\(name) with \($0)" }
        }
    }

    /// Replicated queues without a leader that runs.
    package var leaderlessQueues: [String] { leaders.leaderless }

    /// A node's alarms in words; empty without one.
    private static func alarms(_ node: JSON) -> String {
        var alarms: [String] = []
        if node["mem_alarm"]?.bool == true { alarms.append("memory") }
        if node["disk_free_alarm"]?.bool == true { alarms.append("disk") }
        return alarms.joined(separator: ", ")
    }

    /// Every node is up, linked with all others and has its copies of the queues, some serve clients, and every queue
    /// has a leader. Alarms make publishers wait, and no more.
    package var isHealthy: Bool {
        downNodes.isEmpty && drainedNodes.count < nodes.count && missingLinks.isEmpty && unreadyNodes.isEmpty
            && leaderlessQueues.isEmpty
    }

    /// One line: what is wrong, or that nothing is.
    package var verdict: String {
        if isHealthy {
            let drained = drainedNodes.isEmpty ? "" : " (out of service: \(drainedNodes.joined(separator: ", ")))"
            let queues = leaders.count == 0 ? "no queues" : "every queue has a leader"
            return "\(nodes.count) nodes up\(drained), \(queues)"
        }
        var parts: [String] = []
        if !downNodes.isEmpty { parts.append("down: " + downNodes.joined(separator: ", ")) }
        if !missingLinks.isEmpty { parts.append("not linked: " + missingLinks.joined(separator: ", ")) }
        parts += unreadyNodes
        let leaderless = leaderlessQueues
        if !leaderless.isEmpty {
            let named = leaderless.prefix(10).joined(separator: ", ")
            parts.append("\(leaderless.count) without a leader: \(named)" + (leaderless.count > 10 ? ", …" : ""))
        }
        if parts.isEmpty { return nodes.isEmpty ? "no nodes" : "every node is out of service" }
        return parts.joined(separator: "; ")
    }

    /// The nodes, with the number of queues that each leads.
    package var nodeTable: String {
        var table = TextTable(["node", "state", "leads", "AMQP", "HTTP", "peers", "metadata", "alarms"])
        for node in nodes {
            let name = node["name"]?.string ?? ""
            table.append([
                name, NodeState(node).text, "\(leaders.leads[name] ?? 0)",
                node["client_address"]?.text ?? "", node["management_address"]?.text ?? "",
                node["peer_address"]?.text ?? "", node["cluster_leader"]?.bool == true ? "leader" : "",
                ClusterReport.alarms(node),
            ])
        }
        return table.text
    }

    /// One line for each directory that a node has set aside.
    private var setAsideLines: [String] {
        nodes.flatMap { node in
            (node["set_aside"]?.array ?? []).map { directory in
                "\(node["name"]?.text ?? "") has set \(directory.text) aside, its former data. It may hold "
                    + "confirmed messages that the cluster does not have. Delete it when nothing is missing."
            }
        }
    }

    /// Clocks that differ by less say nothing to anybody.
    private static let clockTolerance: Int64 = 2_000

    /// A line for each node whose clock is not that of most others.
    private var clockLines: [String] {
        nodes.compactMap { node in
            guard let error = node["clock_error"]?.integer, abs(error) >= ClusterReport.clockTolerance else {
                return nil
            }
            return "The clock of \(node["name"]?.text ?? "") is \(abs(error) / 1_000) s "
                + (error > 0 ? "ahead." : "behind.") + " Times to live and delays go by most nodes' clocks."
        }
    }

    /// Tables and verdict.
    package var text: String {
        var text = "cluster \(overview["cluster_name"]?.text ?? ""), as \(overview["node"]?.text ?? "") sees it\n\n"
        text += nodeTable + "\n\n"
        if !setAsideLines.isEmpty { text += setAsideLines.joined(separator: "\n") + "\n\n" }
        if !clockLines.isEmpty { text += clockLines.joined(separator: "\n") + "\n\n" }
        if let course = ClusterCourse.table(overview) { text += course.text + "\n\n" }
        if !page.queues.isEmpty { text += QueueListing.table(page.queues) + "\n\n" }
        if let place = page.place, place.pages(for: leaders.count) > 1 {
            text += "page \(place.number) of \(place.pages(for: leaders.count)), of \(leaders.count) queues; "
            text += "--page shows another\n\n"
        }
        return text + verdict
    }

    /// The nodes for programs.
    package var nodesJSON: JSON { .array(nodes) }

    /// Everything for programs.
    package var json: JSON {
        var members: [String: JSON] = [
            "cluster_name": overview["cluster_name"] ?? .null, "node": overview["node"] ?? .null,
            "nodes": .array(nodes), "queues": .array(page.queues), "healthy": .bool(isHealthy),
            "verdict": .string(verdict), "queue_count": .integer(Int64(leaders.count)),
        ]
        if let place = page.place {
            members["page"] = .integer(Int64(place.number))
            members["page_count"] = .integer(Int64(place.pages(for: leaders.count)))
        }
        return .object(members)
    }
}
