package import ManagementFormat

/// What `warren status` shows: nodes, leaders and queues as one node sees them, and whether the cluster is healthy.
package struct ClusterReport: Sendable {
    private let rawResponses: (overview: JSON, nodes: [JSON])
    let overview: ClusterOverview
    let view: ClusterView
    /// Covers all queues, including those that are not shown.
    private(set) var leaders: QueueLeaders
    private(set) var page: QueuePage
    /// Empty until `addHealth`. Failed links and parked messages do not make the cluster unhealthy.
    private(set) var health = HealthView()
    private var rawHealth = JSON.null

    /// Which queues a report lists. The health verdict always covers all of them.
    package enum QueueSelection: Sendable {
        case allQueues, noQueues
        case page(QueuePage.Paging)
    }

    /// Takes the API's responses. `page` has the queues to show, which are all queues by default.
    package init(overview: JSON, nodes: [JSON], queues: [JSON], page: QueuePage? = nil) {
        rawResponses = (overview, nodes)
        self.overview = ClusterOverview(json: overview)
        view = ClusterView(observer: self.overview.node ?? "", nodes: nodes.map(NodeStatus.init(json:)))
        leaders = QueueLeaders(queues: queues.map(QueueSummary.init(json:)), nodes: view.nodes)
        self.page = page ?? QueuePage(queues)
    }

    package init(_ client: ManagementClient, showing selection: QueueSelection) async throws(ManagementFailure) {
        // The metrics history is shown only together with queues.
        let query = if case .noQueues = selection { "" } else { ClusterTrends.query }
        var report = try await ClusterReport.fetch(client, query: query)
        // A fault may have begun since the node was chosen.
        let hasAlternatives = await client.addresses.count > 1
        if report.view.hasSilentPeers || (report.view.isIsolated && hasAlternatives) {
            if hasAlternatives { await client.preferBestConnected() }
            report = try await ClusterReport.fetch(client, query: query)
        }
        self = report
        if case .allQueues = selection {
            page = QueuePage(try await client.list(["queues"]))
            leaders = QueueLeaders(queues: page.queues, nodes: view.nodes)
        } else {
            leaders = try await client.get(["warren", "leaders"]).decoded()
        }
        if case .page(let paging) = selection { page = try await QueuePage.fetch(client, paging, of: leaders.queues) }
    }

    /// Adds incomplete replicas, failed links, parked messages and the queues that depend on a single zone.
    package mutating func addHealth(_ client: ManagementClient) async throws(ManagementFailure) {
        guard !view.isIsolated else { return }
        rawHealth = try await client.get(["warren", "health"])
        health = try rawHealth.decoded()
    }

    /// A report without queues.
    private static func fetch(_ client: ManagementClient, query: String) async throws(ManagementFailure) -> Self {
        let overview = try await client.get(["overview"], query: query)
        return ClusterReport(overview: overview, nodes: try await client.get(["nodes"]).array ?? [], queues: [])
    }

    var nodes: [NodeStatus] { view.nodes }

    private func nodes(_ state: NodeState) -> [String] { nodes.filter { view.state(of: $0) == state }.map(\.name) }

    package var reachesAllNodes: Bool { view.unreachable.isEmpty }

    /// A warning that this is one node's view, if that node is cut off from the majority.
    package var caveat: String? { view.caveat.map { $0 + "." } }

    private var unreadyNodes: [String] { nodes.filter { $0.not_ready != nil }.map(\.name) }

    /// Every node is up, connected to all others and has its replicas, at least one accepts clients, and every queue
    /// and MQTT store has a leader. No listener is closed, no restriction is misspelt, and no replica of a stream lacks
    /// messages. Alarms do not count, because they only block publishers.
    package var isHealthy: Bool {
        reachesAllNodes && nodes(.drained).count < nodes.count && nodes.unlinkedPairs.isEmpty && unreadyNodes.isEmpty
            && leaders.without_leader.isEmpty && leaderlessStores.isEmpty && configurationClauses.isEmpty
            && foreignNodes.isEmpty && health.incomplete_replicas.isEmpty
    }

    var configurationFaults: [ConfigurationFault] { overview.configuration_faults ?? [] }

    private var configurationClauses: [String] {
        let closedListenerCase = (ConfigurationFault.Kind.closedListener, "a listener is closed")
        return [closedListenerCase, (.misspeltSetting, "a setting is misspelt")].compactMap { kind, text in
            let names = Set(configurationFaults.filter { $0.kind == kind.rawValue && $0.node != "" }.map(\.node))
            return names.isEmpty ? nil : "\(text) on \(view.names.list(names.sorted()))"
        }
    }

    var failedLinks: FailedLinks { health.failed_links ?? FailedLinks(shovels: 0, federationLinks: 0) }

    private var foreignNodes: [String] { (overview.foreign_nodes ?? []).map(\.printable) }

    private var mqttStores: [MQTTStoreHealth] { overview.mqtt_stores ?? [] }

    /// The virtual hosts whose MQTT store has no leader.
    private var leaderlessStores: [String] {
        mqttStores.filter { $0.has_leader == false && $0.vhost != "" }.map(\.vhost)
    }

    /// How many more nodes can fail before the metadata, an MQTT store or one of the listed queues loses its majority.
    /// Nil if the node that was asked cannot know.
    package var faultTolerance: Int? {
        let stores = mqttStores.map(\.replicas).filter { !$0.members.isEmpty }
        return view.faultTolerance(of: page.queues.filter(\.isReplicated).compactMap(\.replicas) + stores)
    }

    package var verdict: String { ((isHealthy ? [healthySummary] : problems) + warnings).joined(separator: "; ") }

    private var healthySummary: String {
        let drained = nodes(.drained)
        return (nodes.count == 1 ? "1 node is up" : "\(nodes.count) nodes are up")
            + (drained.isEmpty ? "" : " (\(clause(drained, "drained")))")
            + (leaders.queues == 0 ? " and there are no queues" : " and every queue has a leader")
    }

    private var problems: [String] {
        // An isolated node knows neither the state of the other nodes nor the leaders of the queues.
        if let caveat = view.caveat { return [caveat] }
        let names = view.names
        var parts: [String] = []
        if !foreignNodes.isEmpty { parts.append("DNS shows another cluster: \(foreignNodes.joined(separator: ", "))") }
        if case let down = nodes(.down), !down.isEmpty { parts.append(clause(down, "down")) }
        for node in nodes(.unreachable) {
            if let part = nodes.first(where: { $0.name == node })?.stalled {
                parts.append("\(names[node]) has a stalled \(part.printable)")
                continue
            }
            let reachingPeers = names.list(view.reachingPeers(of: node))
            parts.append("\(names[node]) is reachable from \(reachingPeers) but not from \(names[view.observer])")
        }
        parts += nodes.unlinkedPairs.map { "\(names.list($0)) are not connected" }
        if !unreadyNodes.isEmpty { parts.append(clause(unreadyNodes, "not ready")) }
        if case let leaderless = leaders.without_leader, !leaderless.isEmpty {
            let firstNames = leaderless.prefix(10).joined(separator: ", ").printable
            parts.append("\(leaderless.count) without a leader: \(firstNames)" + (leaderless.count > 10 ? ", …" : ""))
        }
        parts += leaderlessStores.prefix(10).map { "the MQTT store of virtual host '\($0.printable)' has no leader" }
        if !health.incomplete_replicas.isEmpty {
            let streams = Set(health.incomplete_replicas.map(\.name)).sorted()
            parts.append("replicas lack messages: \(streams.joined(separator: ", ").printable)")
        }
        parts += configurationClauses
        if parts.isEmpty { return [nodes.isEmpty ? "there are no nodes" : "every node is drained"] }
        return parts
    }

    /// Conditions that need attention, but do not make the cluster unhealthy.
    var warnings: [String] {
        let count = failedLinks.shovels + failedLinks.federation_links
        return alarmClauses + joiningReplicaClauses + zoneClauses
            + (count == 0 ? [] : ["\(count) \(count == 1 ? "link has" : "links have") failed"])
    }

    private var joiningReplicaClauses: [String] {
        let count = (page.queues.map(\.joining) + mqttStores.map(\.replicas.joining)).count { $0?.isEmpty == false }
        return count == 0 ? [] : ["\(count) \(count == 1 ? "queue has" : "queues have") replicas without the data yet"]
    }

    private var zoneClauses: [String] {
        guard let count = health.zone_critical_queues?.count else {
            return health.metadata_critical_zones == nil ? [] : ["the cluster would not survive the loss of a zone"]
        }
        return ["\(count) \(count == 1 ? "queue" : "queues") would not survive the loss of a zone"]
    }

    private var alarmClauses: [String] {
        ["memory", "disk"].compactMap { resource in
            let alarmedNodes = nodes.filter { $0.alarms.contains(resource) }.map(\.name)
            return alarmedNodes.isEmpty ? nil : "\(resource) alarm on \(view.names.list(alarmedNodes))"
        }
    }

    private func clause(_ nodes: [String], _ state: String) -> String {
        "\(view.names.list(nodes)) \(nodes.count == 1 ? "is" : "are") \(state)"
    }

    package var nodesJSON: JSON { .array(rawResponses.nodes) }

    package var json: JSON {
        var members: [String: JSON] = [
            "cluster_name": rawResponses.overview["cluster_name"] ?? .null,
            "node": rawResponses.overview["node"] ?? .null,
            "nodes": nodesJSON, "queues": .array(page.json), "healthy": .bool(isHealthy),
            "verdict": .string(verdict), "queue_count": .integer(Int64(leaders.queues)),
            "isolated": .bool(view.isIsolated), "fault_tolerance": faultTolerance.map { .integer(Int64($0)) } ?? .null,
        ]
        members["unstarted_links"] = rawResponses.overview["unstarted_links"]
        members["incomplete_replicas"] = health.incomplete_replicas.isEmpty ? nil : rawHealth["incomplete_replicas"]
        members["parked_queues"] = rawHealth["parked_queues"]
        members["zone_critical_queues"] = rawHealth["zone_critical_queues"]
        members["failed_links"] = try? JSON(of: failedLinks)
        members["configuration_faults"] = rawResponses.overview["configuration_faults"]
        if let paging = page.paging {
            members["page"] = .integer(Int64(paging.number))
            members["page_count"] = .integer(Int64(paging.pages(for: leaders.queues)))
        }
        return .object(members)
    }
}

extension QueueLeaders {
    fileprivate init(queues: [QueueSummary], nodes: [NodeStatus]) {
        let running = Set(nodes.filter(\.running).map(\.name))
        let withoutLeader = queues.filter { $0.isReplicated && $0.leader.map(running.contains) != true }
        self.init(queues: queues.count, leaderless: withoutLeader.map(\.name).filter { !$0.isEmpty })
        leaders = queues.compactMap(\.leader).reduce(into: [:]) { $0[$1, default: 0] += 1 }
    }
}
