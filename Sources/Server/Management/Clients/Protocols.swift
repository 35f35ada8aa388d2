import Gateway
import Hummingbird
import ManagementFormat
import NodeRuntime

/// `/api/warren/protocols`: the clients and message rates of the cluster, by protocol. It needs the `monitoring` tag.
struct Protocols {
    let view: NodeView

    private struct ProtocolView: ResponseEncodable {
        var `protocol`: String
        var connections: Int
        var consumers: Int
        /// Messages per second.
        var publish_rate: Double
        var deliver_rate: Double
        var message_stats: JSON
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/protocols") { _, context -> [ProtocolView] in
            try context.principal.checkMonitor()
            let parts = try await view.askAllNodes(TotalsRequest()).flatMap(\.protocols)
            return Dictionary(grouping: parts, by: \.name).sorted { $0.key < $1.key }.map { name, parts in
                let statistics = JSON(summing: parts.flatMap(\.messages))
                return ProtocolView(
                    protocol: name, connections: parts.reduce(0) { $0 + $1.connections },
                    consumers: parts.reduce(0) { $0 + $1.consumers },
                    publish_rate: statistics["publish_details"]?.rate ?? 0,
                    deliver_rate: statistics["deliver_get_details"]?.rate ?? 0, message_stats: statistics)
            }
        }
    }
}

struct ProtocolTotals: Codable, Sendable {
    var name: String
    var connections: Int
    var consumers: Int
    var messages: [CountWithRate]
}

extension NodeBroker {
    /// The protocols that statistics list: both versions of AMQP, and any other that has a listener or was in use.
    func reportedProtocols(wasInUse: (ClientProtocol) -> Bool) -> [ClientProtocol] {
        let servedProtocols = Set((loop?.listeners ?? []).map(\.kind.clientProtocol) + [.amqp091, .amqp10])
        return ByProtocol<MessageTraffic>.protocols.filter { servedProtocols.contains($0) || wasInUse($0) }
    }
}
