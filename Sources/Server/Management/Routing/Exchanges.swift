import Gateway
import GatewayHost
import History
import Hummingbird
package import ManagementFormat
import Primitives
package import Topology

/// `/api/exchanges`.
struct Exchanges {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("exchanges") { request, context in
            let principal = context.principal
            let topology = try await view.read { $0.topology }
            let records = topology.virtualHosts.filter { principal.sees(vhost: $0.name, in: topology) }
                .flatMap { topology.exchanges(vhost: $0.name) }
            return try await view.sampled(.exchange, for: request) { _ in await describe(records, topology) }
        }
        group.get("exchanges/:vhost") { request, context in
            let (vhost, topology) = try await view.virtualHost(context)
            return try await view.sampled(.exchange, for: request) { _ in
                await describe(topology.exchanges(vhost: vhost), topology)
            }
        }
        group.get("exchanges/:vhost/:name") { request, context in
            let (vhost, topology) = try await view.virtualHost(context)
            let name = Exchanges.name(try context.part("name"))
            guard let record = topology.exchange(name, vhost: vhost) else { throw HTTPError(.notFound) }
            return try await view.sampled(.exchange, for: request) { _ in await describe([record], topology)[0] }
        }
    }

    private func describe(_ records: [ExchangeRecord], _ topology: Topology) async -> [ExchangeView] {
        let history = await view.metricsHistory.history
        let end = history.times?.upperBound ?? 0
        return records.map { record in
            var exchange = ExchangeView(record, policy: topology.policy(.user, of: record))
            let points = history[.exchange(vhost: Bytes(record.vhost), name: Bytes(record.name))].points
            guard !points.isEmpty else { return exchange }
            exchange.message_stats = JSON(
                statistics: SampledStatistic.Owner.exchange.statistics.map { field in
                    let measure = field.measures[0]
                    return (field.name, points.count(of: measure, from: 0, to: end), points.rate(of: measure, at: end))
                })
            return exchange
        }
    }

    /// Paths spell the default exchange's empty name as `amq.default`.
    static func name(_ part: String) -> String { part == "amq.default" ? "" : part }
}

/// An exchange in RabbitMQ's JSON.
package struct ExchangeView: ResponseEncodable, Sendable {
    package var name: String
    package var vhost: String
    package var type: String
    package var durable: Bool
    package var auto_delete: Bool
    package var `internal`: Bool
    package var arguments: JSON
    /// The name of the matching policy; omitted if there is none.
    package var policy: String?
    package var user_who_performed_action: String
    /// The publish statistics from the metrics history; omitted if it has none for this exchange.
    package var message_stats: JSON?

    package init(_ record: ExchangeRecord, policy: PolicyRecord? = nil) {
        self.policy = policy?.name
        name = record.name
        vhost = record.vhost
        type = record.type.rawValue
        durable = record.durable
        auto_delete = record.autoDelete
        `internal` = record.isInternal
        arguments = JSON(record.arguments)
        user_who_performed_action = record.user.isEmpty ? "rmq-internal" : record.user
    }
}
