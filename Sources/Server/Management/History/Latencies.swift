import Gateway
import GatewayHost
import History
import Hummingbird
import Topology

/// `/api/warren/latency?age=SECONDS&incr=SECONDS`: confirm and commit latency over time, oldest first. With `node` it
/// covers that node's publishers and leaders, otherwise the whole cluster. It needs the `monitoring` tag.
struct Latencies {
    let view: NodeView

    private struct Sample: ResponseEncodable {
        /// The end of the interval, in milliseconds since 1970.
        var timestamp: Int
        var confirm_mean_microseconds: Double?
        var confirm_p99_microseconds: Double?
        var commit_mean_microseconds: Double?
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/latency") { request, context -> [Sample] in
            try context.principal.checkMonitor()
            let query = request.query
            guard let range = SampleRange(age: query.get("age") ?? "600", increment: query.get("incr") ?? "5") else {
                throw HTTPError(.badRequest, message: "'age' and 'incr' must be positive numbers of seconds")
            }
            let topology = try await view.read { $0.topology }
            let subject = try query.get("node").map { name in
                guard let node = topology.nodes.first(where: { $0.name == name }) else { throw HTTPError(.notFound) }
                return Subject.node(node.id)
            }
            let history = await view.metricsHistory.history
            let times = history.times.map { range.times(within: $0) } ?? []
            return zip(times.dropFirst(), history[subject ?? .cluster].points.latencies(between: times)).map {
                Sample(
                    timestamp: $0 * 1_000, confirm_mean_microseconds: $1.confirmMean?.rounded(),
                    confirm_p99_microseconds: $1.confirm99?.rounded(),
                    commit_mean_microseconds: $1.commitMean?.rounded())
            }
        }
    }
}
