import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NIOCore
import NodeRuntime
import Topology

/// Prometheus' `/metrics`, `/metrics/per-object` and `/metrics/detailed`. They cover this node and need no login.
struct Metrics {
    /// Above this many connections and channels, only totals are exported. Too many series would fail the whole scrape.
    private static let clientLimit = 500

    let view: NodeView
    let listeners: [ManagementListener]
    /// Whether `/metrics` answers like `/metrics/per-object`.
    let isPerObject: Bool

    func addRoutes(to router: Router<ManagementContext>) {
        router.get("metrics") { _, context in
            try checkAccess(context)
            return try await view.scan(in: view.lanes.metrics) {
                isPerObject ? try await perObject(endpoint: "aggregated") : try await aggregated()
            }
        }
        router.get("metrics/per-object") { _, context in
            try checkAccess(context)
            return try await view.scan(in: view.lanes.metrics) { try await perObject(endpoint: "per-object") }
        }
        let missingFamilyLog = MissingFamilies()
        router.get("metrics/detailed") { request, context in
            try checkAccess(context)
            let query = request.query
            let page = DetailedMetrics(
                view: view, families: Set(query.getAll("family")), vhosts: Set(query.getAll("vhost")),
                queues: Set(query.getAll("queue")))
            await missingFamilyLog.report(page.families, logger: context.logger)
            // Always use a separate lane: patterns and clients are expensive even with few queues.
            return try await view.lanes.detailedMetrics.run {
                Metrics.answer(try await page.collect(try await node()))
            }
        }
    }

    private func checkAccess(_ context: ManagementContext) throws {
        if context.isLoopback { return }
        let matchingListeners = listeners.filter { $0.address.port == context.local?.port || $0.address.port == 0 }
        let isServed = matchingListeners.allSatisfy { listener in
            listener.metricsHosts.contains { ["::", "0.0.0.0"].contains($0) || context.hasArrived(at: $0) }
        }
        guard isServed, !matchingListeners.isEmpty else {
            throw HTTPError(.forbidden, message: "the prometheus.* settings do not allow metrics at this address")
        }
    }

    private func node() async throws -> NodeMetricValues {
        try await view.read(at: { [NodeMetricValues.Part($0)] }) {
            NodeMetricValues($0, $1, faults: view.faults.list($0))
        }
    }

    private static func answer(_ metrics: Exposition) -> Response {
        Response(
            status: .ok, headers: [.contentType: "text/plain; version=0.0.4; charset=utf-8"],
            body: .init(byteBuffer: ByteBuffer(string: metrics.text)))
    }

    /// The metrics that `/metrics` and `/metrics/per-object` share.
    private static func commonMetrics(_ node: NodeMetricValues, _ queues: QueueTotals, endpoint: String) -> Exposition {
        var metrics = Exposition()
        metrics.identity(node, endpoint: endpoint)
        metrics.process(node, DescriptorCount())
        metrics.churn(node.churn)
        metrics.addLogWrites(node, prefix: "rabbitmq_")
        metrics.family(.gauge, "rabbitmq_connections", "Connections currently open", Double(node.clients.connections))
        metrics.family(.gauge, "rabbitmq_channels", "Channels currently open", Double(node.clients.channels))
        metrics.family(.gauge, "rabbitmq_consumers", "Consumers currently connected", Double(node.clients.consumers))
        metrics.family(.gauge, "rabbitmq_queues", "Queues available", Double(queues.led))
        metrics.family(
            .gauge, "warren_queues_without_fault_tolerance",
            "Replicated queues led by this node that would lose their quorum if one more replica failed",
            Double(queues.critical))
        metrics.family(
            .gauge, "warren_configuration_faults", "Closed listeners, and misspelt or ignored settings of this node",
            ConfigurationFault.Kind.allCases.map { kind in
                ([("kind", kind.rawValue)], Double(node.faults.count { $0.kind == kind.rawValue }))
            })
        metrics.traffic(node)
        metrics.removals(node)
        metrics.times(node)
        return metrics
    }

    private func aggregated() async throws -> Response {
        let leaderless = try await LeaderlessQueues(view)
        let queues = try await view.queueTotals(leaderless: leaderless)
        let node = try await node()
        var metrics = Metrics.commonMetrics(node, queues, endpoint: "aggregated")
        ClientMetrics.addTotals(of: node, to: &metrics)
        // A node that has started without a majority has replicas, but may lack the metadata that lists their queues.
        let isReady = try await view.read { $0.isReady }
        let unlisted = isReady ? 0 : max(0, node.leaderlessGroups - leaderless.groups.count)
        if unlisted == 0 || !leaderless.exported.isEmpty { queues.messages.write(to: &metrics) }
        leaderless.addCount(unlisted: unlisted, to: &metrics)
        queues.writeCapacity(to: &metrics)
        queues.work.write(to: &metrics, prefix: "warren_")
        try await StreamMetrics(view, queues.streams).addTotals(to: &metrics)
        let links = try await LinkMetrics(view)
        links.addCounts(to: &metrics)
        links.addTotals(to: &metrics)
        try await MQTTMetrics(view).add(to: &metrics, perVirtualHost: false)
        try await metrics.zones(of: view)
        try await metrics.setAsideData(of: view)
        queues.raft.write(to: &metrics)
        let latency = queues.slowestCommit
        metrics.family(
            .gauge, "rabbitmq_raft_max_commit_latency_seconds", "Longest time taken for a log entry to be committed",
            latency)
        metrics.family(.gauge, "rabbitmq_" + QueueMetric.commitLatency.name, QueueMetric.commitLatency.help, latency)
        return Metrics.answer(metrics)
    }

    private func perObject(endpoint: String) async throws -> Response {
        let leaderless = try await LeaderlessQueues(view)
        let queues = try await view.queueMetricValues()
        var totals = QueueTotals(leaderless: leaderless)
        totals.add(queues)
        let node = try await node()
        var metrics = Metrics.commonMetrics(node, totals, endpoint: endpoint)
        metrics.queues(
            QueueMetric.depths + QueueMetric.consumers + QueueMetric.details + QueueMetric.capacity, of: queues,
            and: leaderless, prefix: "rabbitmq_")
        leaderless.addMarkers(to: &metrics)
        if node.clients.connections + node.clients.channels <= Metrics.clientLimit {
            try await ClientMetrics(view: view, families: ClientMetrics.families, prefix: "rabbitmq_").add(to: &metrics)
        } else {
            ClientMetrics.addTotals(of: node, to: &metrics)
        }
        metrics.queues(
            QueueMetric.raft + [QueueMetric.commitLatency], of: queues.filter { !$0.isTransient },
            prefix: "rabbitmq_")
        metrics.workQueues(among: queues)
        try await StreamMetrics(view, queues).addAll(to: &metrics)
        let links = try await LinkMetrics(view)
        links.addCounts(to: &metrics)
        links.addEach(to: &metrics)
        try await MQTTMetrics(view).add(to: &metrics, perVirtualHost: true)
        try await metrics.zones(of: view)
        try await metrics.setAsideData(of: view)
        return Metrics.answer(metrics)
    }
}
