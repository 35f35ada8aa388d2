import Gateway
import Hummingbird
package import ManagementFormat
package import Topology

/// `/api/exchanges`.
struct Exchanges {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("exchanges") { _, context in
            let visitor = context.visitor
            let topology = try await view.look { $0.topology }
            return topology.virtualHosts.filter { visitor.sees(vhost: $0.name, in: topology) }
                .flatMap { topology.exchanges(vhost: $0.name) }.map {
                    ExchangeView($0, policy: topology.policy(.user, of: $0))
                }
        }
        group.get("exchanges/:vhost") { _, context in
            let (vhost, topology) = try await view.virtualHost(context)
            return topology.exchanges(vhost: vhost).map {
                ExchangeView($0, policy: topology.policy(.user, of: $0))
            }
        }
        group.get("exchanges/:vhost/:name") { _, context in
            let (vhost, topology) = try await view.virtualHost(context)
            let name = Exchanges.name(try context.part("name"))
            guard let record = topology.exchange(name, vhost: vhost) else { throw HTTPError(.notFound) }
            return ExchangeView(record, policy: topology.policy(.user, of: record))
        }
    }

    /// The default exchange has a name in paths only.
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
    /// Left out where none applies.
    package var policy: String?
    package var user_who_performed_action: String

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
