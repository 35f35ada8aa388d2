import Foundation
import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NIOCore
import NodeRuntime
import Topology

/// Prometheus' `/metrics`, `/metrics/per-object` and `/metrics/detailed`. They cover this node.
struct Metrics {
    /// Above this many connections and channels, only totals are exported. Too many series would fail the whole scrape.
    private static let clientLimit = 500

    let view: NodeView
    /// Whether `/metrics` answers like `/metrics/per-object`.
    let isPerObject: Bool
    private let startTime = Date.now.timeIntervalSince1970.rounded()
    private let missingFamilies = MissingFamilies()

    /// - Parameter access: nil for a metrics listener, which serves everybody.
    func addRoutes(to router: Router<ManagementContext>, behind access: MetricsAccess?) {
        func get(
            _ path: RouterPath, namesObjects: Bool = true,
            _ page: @escaping @Sendable (Request, ManagementContext) async throws -> Response
        ) {
            router.get(path) { request, context -> Response in
                guard let access else { return try await page(request, context) }
                return try await access.serve(request, context, namesObjects: namesObjects) {
                    try await page(request, context)
                }
            }
        }
        get("metrics", namesObjects: isPerObject) { _, _ in
            try await view.scan(in: view.lanes.metrics) {
                isPerObject
                    ? try await perObject(endpoint: "aggregated") : try await aggregated(namesQueues: access == nil)
            }
        }
        get("metrics/per-object") { _, _ in
            try await view.scan(in: view.lanes.metrics) { try await perObject(endpoint: "per-object") }
        }
        get("metrics/detailed") { request, context in
            let query = request.query
            let page = DetailedMetrics(
                view: view, families: Set(query.getAll("family")), vhosts: Set(query.getAll("vhost")),
                queues: Set(query.getAll("queue")))
            try await missingFamilies.check(page.families, logger: context.logger)
            // Always use a separate lane: patterns and clients are expensive even with few queues.
            return try await view.lanes.detailedMetrics.run {
                Metrics.answer(try await page.collect(try await node()))
            }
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
    private func commonMetrics(_ node: NodeMetricValues, _ queues: QueueTotals, endpoint: String) -> Exposition {
        var metrics = Exposition()
        metrics.identity(node, endpoint: endpoint)
        metrics.process(node, DescriptorCount())
        metrics.family(.gauge, "process_start_time_seconds", "When the node began to serve, since 1970", startTime)
        metrics.churn(node)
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
            .gauge, "warren_configuration_faults", "Closed listeners and ignored settings of this node",
            ConfigurationFault.Kind.allCases.map { kind in
                ([("kind", kind.rawValue)], Double(node.faults.count { $0.kind == kind.rawValue }))
            })
        metrics.traffic(node)
        metrics.removals(node)
        metrics.times(node)
        return metrics
    }

    private func aggregated(namesQueues: Bool) async throws -> Response {
        let leaderless = try await LeaderlessQueues(view)
        let queues = try await view.queueTotals(leaderless: leaderless)
        let node = try await node()
        var metrics = commonMetrics(node, queues, endpoint: "aggregated")
        ClientMetrics.addTotals(of: node, to: &metrics)
        ClientMetrics.addExchangeTotals(of: node, to: &metrics)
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
        try await metrics.zones(of: view, namesQueues: namesQueues)
        try await metrics.setAsideData(of: view)
        queues.raft.write(to: &metrics)
        let latency = queues.slowestCommit
        metrics.family(
            .gauge, "rabbitmq_raft_max_commit_latency_seconds", "Longest time taken for a log entry to be committed",
            [(Exposition.raftSystem, latency)])
        metrics.family(.gauge, "rabbitmq_" + QueueMetric.commitLatency.name, QueueMetric.commitLatency.help, latency)
        return Metrics.answer(metrics)
    }

    private func perObject(endpoint: String) async throws -> Response {
        let leaderless = try await LeaderlessQueues(view)
        let queues = try await view.queueMetricValues()
        var totals = QueueTotals(leaderless: leaderless)
        totals.add(queues)
        let node = try await node()
        var metrics = commonMetrics(node, totals, endpoint: endpoint)
        metrics.queues(QueueMetric.summable + QueueMetric.capacity, of: queues, and: leaderless, prefix: "rabbitmq_")
        metrics.queueInfo(of: queues, prefix: "rabbitmq_")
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
        try await metrics.zones(of: view, namesQueues: true)
        try await metrics.setAsideData(of: view)
        return Metrics.answer(metrics)
    }
}
