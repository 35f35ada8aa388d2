package import ManagementFormat

/// The configuration of a cluster, as its management API reports it.
package struct ClusterSnapshot: Sendable {
    var overview: JSON
    var definitions: JSON
    var queues: [QueueSnapshot]
    /// This property and those below are read from RabbitMQ only.
    var vhosts: [JSON]
    var nodes: [JSON]
    var connections: [ClientConnection]

    package init(
        overview: JSON = [:], definitions: JSON = [:], queues: [QueueSnapshot] = [], vhosts: [JSON] = [],
        nodes: [JSON] = [], connections: [ClientConnection] = []
    ) {
        self.overview = overview
        self.definitions = definitions
        self.queues = queues
        self.vhosts = vhosts
        self.nodes = nodes
        self.connections = connections
    }

    var listeners: Listeners { Listeners(overview: overview) }
    var version: String { overview.string("rabbitmq_version") }

    var queuesByName: [QueueName: QueueSnapshot] { Dictionary(queues.map { ($0.id, $0) }) { first, _ in first } }

    func defaultQueueType(of vhost: String) -> String {
        let item = vhosts.first { $0.string("name") == vhost } ?? [:]
        let declaredTypes = [item, item["metadata"] ?? .null, overview].map { $0.string("default_queue_type") }
        return declaredTypes.first { ["classic", "quorum", "stream"].contains($0) } ?? "classic"
    }

    /// Adds the internal exchanges and their bindings, which RabbitMQ leaves out of its export.
    package mutating func addInternal(exchanges: [JSON], bindings: [JSON]) {
        let names = Set(exchanges.map { [$0.string("vhost"), $0.string("name")] })
        let internalBindings = bindings.filter { binding in
            let exchangeFields = binding["destination_type"] == "exchange" ? ["source", "destination"] : ["source"]
            return exchangeFields.contains { names.contains([binding.string("vhost"), binding.string($0)]) }
        }.map { $0.setting("properties_key", to: nil) }
        definitions = definitions.setting("exchanges", to: .array(definitions.items("exchanges") + exchanges))
            .setting("bindings", to: .array(definitions.items("bindings") + internalBindings))
    }
}

package struct ClientConnection: Sendable, CustomStringConvertible {
    static let query = "columns=name,vhost,user,protocol,peer_host,auth_mechanism,client_properties"

    let vhost: String
    let user: String
    /// Such as `AMQP 0-9-1` or `Web STOMP 1.2`.
    let protocolName: String
    let mechanism: String
    /// Whether one of Warren's shovels or federation links has opened the connection.
    let isFromWarren: Bool
    /// Omits the port, so that the connections of one application have equal descriptions.
    package let description: String

    package init(_ item: JSON) {
        vhost = item.string("vhost")
        user = item.string("user")
        protocolName = item.string("protocol")
        mechanism = item.string("auth_mechanism")
        let properties = item["client_properties"] ?? .null
        isFromWarren = properties["product"] == "Warren"
        let label = properties["connection_name"]?.string ?? properties.string("product")
        let host = item["peer_host"]?.string ?? "RabbitMQ itself"
        let details = [protocolName, label].filter { !$0.isEmpty }.joined(separator: ", ")
        description = "user '\(user)' from \(host) in vhost '\(vhost)' (\(details))"
    }

    /// One line for each group of connections with equal descriptions.
    package static func summary(of connections: [ClientConnection]) -> [String] {
        Dictionary(grouping: connections, by: \.description).map { line, group in
            group.count == 1 ? line : "\(line), \(group.count) connections"
        }.sorted()
    }
}
