package import Gateway
import GatewayHost
import Hummingbird
package import ManagementFormat
import NodeRuntime
import Primitives
import Replication
import Topology

/// `/api/connections`, `/api/channels` and `/api/consumers`: the clients of all nodes.
struct Clients {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("connections") { request, context in
            try await view.sampled(.connection, for: request) { _ in try await connections(context.principal) }
        }
        group.get("vhosts/:vhost/connections") { request, context in
            let filter = ClientFilter(vhost: try await view.virtualHost(context).name)
            return try await view.sampled(.connection, for: request) { _ in
                try await connections(context.principal, filter)
            }
        }
        group.get("connections/username/:user") { _, context in
            try await connections(context.principal, ClientFilter(user: try context.part("user")))
        }
        group.delete("connections/username/:user") { request, context in
            let user = try context.part("user")
            guard context.principal.isAdministrator || context.principal.isNamed(user) else {
                throw Refusals.accessRefused
            }
            for connection in try await connections(context.principal, ClientFilter(user: user)) {
                try await close(connection, request, for: context.principal)
            }
            return Response(status: .noContent)
        }
        group.get("connections/:name") { request, context in
            try await view.sampled(.connection, for: request) { _ in try await connection(context) }
        }
        group.get("connections/:name/channels") { _, context in
            let connection = try await connection(context)
            return try await channels(context.principal, ClientFilter(connection: connection.name))
        }
        group.delete("connections/:name") { request, context in
            try await close(try await connection(context), request, for: context.principal)
            return Response(status: .noContent)
        }
        group.get("channels") { _, context in try await channels(context.principal) }
        group.get("vhosts/:vhost/channels") { _, context in
            let vhost = try await view.virtualHost(context).name
            return try await channels(context.principal, ClientFilter(vhost: vhost))
        }
        group.get("channels/:name") { _, context in
            let name = try context.part("name")
            // A channel is named `CONNECTION (NUMBER)`.
            guard let space = name.lastIndex(of: " ") else { throw HTTPError(.notFound) }
            let filter = ClientFilter(connection: String(name[..<space]))
            guard var match = try await channels(context.principal, filter).first(where: { $0.name == name }) else {
                throw HTTPError(.notFound)
            }
            match.consumer_details = try await consumers(context.principal, filter).filter {
                $0.channel_details.name == name && $0.channel_details.node == match.node
            }
            return match
        }
        group.get("consumers") { _, context in try await consumers(context.principal) }
        group.get("consumers/:vhost") { _, context in
            let vhost = try await view.virtualHost(context).name
            return try await consumers(context.principal, ClientFilter(vhost: vhost))
        }
    }

    /// - Throws: 401 for another user's connection, unless the principal is an administrator.
    func close(_ connection: ConnectionView, _ request: Request, for principal: Principal) async throws {
        guard principal.isAdministrator || principal.isNamed(connection.user) else { throw Refusals.accessRefused }
        let reason = request.headers.first { $0.name.canonicalName == "x-reason" }?.value
        _ = try await view.askAllNodes(
            CloseConnectionRequest(
                connection: connection.name, node: connection.node, reason: reason ?? "Closed via management plugin"))
    }

    func connections(_ principal: Principal, _ filter: ClientFilter = ClientFilter()) async throws -> [ConnectionView] {
        guard let filter = principal.restricting(filter) else { return [] }
        return Array(try await view.askAllNodes(ConnectionsRequest(filter: filter)).joined())
    }

    func channels(_ principal: Principal, _ filter: ClientFilter = ClientFilter()) async throws -> [ChannelView] {
        guard let filter = principal.restricting(filter) else { return [] }
        return Array(try await view.askAllNodes(ChannelsRequest(filter: filter)).joined())
    }

    func consumers(_ principal: Principal, _ filter: ClientFilter = ClientFilter()) async throws -> [ConsumerView] {
        guard let filter = principal.restricting(filter) else { return [] }
        let views = Array(try await view.askAllNodes(ConsumersRequest(filter: filter)).joined())
        let topology = try await view.read { $0.topology }
        // Only a queue knows which of its consumers is the single active one.
        let groups = views.map {
            $0.consumer_id == nil ? nil : topology.queue($0.queue.name, vhost: $0.queue.vhost)?.group
        }
        let queues = Set(groups.compactMap(\.self)).compactMap { topology.queue(group: $0) }
        let active = Dictionary(uniqueKeysWithValues: zip(queues.map(\.group), try await view.describe(queues)))
        return zip(views, groups).map { $0.marked(active: $1.flatMap { active[$0]?.usage.single_active_consumer_id }) }
    }

    private func connection(_ context: ManagementContext) async throws -> ConnectionView {
        let filter = ClientFilter(connection: try context.part("name"))
        guard let match = try await connections(context.principal, filter).first else { throw HTTPError(.notFound) }
        return match
    }
}

extension Principal {
    /// Restricts a filter to the clients that this user may see; nil if it matches none of them.
    func restricting(_ filter: ClientFilter) -> ClientFilter? {
        if isMonitorOrAdmin { return filter }
        guard filter.user.map(isNamed) ?? true else { return nil }
        return ClientFilter(connection: filter.connection, vhost: filter.vhost, user: name)
    }

    /// Whether the user may see a consumer.
    func sees(_ consumer: ConsumerView) -> Bool {
        isMonitorOrAdmin || consumer.channel_details.user.map(isNamed) ?? false
    }
}

struct ConnectionsRequest: NodeRequest {
    static let name = "connections"

    var filter: ClientFilter

    func answer(_ view: NodeView) async throws -> [ConnectionView] {
        let node = try await view.read { Nodes.name(of: $0.nodeID, in: $0.topology) }
        let clock = WallClock()
        return try await view.collect { $0.connectionSnapshots(filter) }.map { connection in
            var view = ConnectionView(connection, node: node)
            view.connected_at = clock.microseconds(at: connection.connectedAt) / 1_000
            return view
        }
    }
}

struct ChannelsRequest: NodeRequest {
    static let name = "channels"

    var filter: ClientFilter

    func answer(_ view: NodeView) async throws -> [ChannelView] {
        let node = try await view.read { Nodes.name(of: $0.nodeID, in: $0.topology) }
        let channels = try await view.collect { $0.channelSnapshots(filter) }
        return channels.map { ChannelView($0, node: node) }
    }
}

struct ConsumersRequest: NodeRequest {
    static let name = "consumers"

    /// The queue to report on; nil for all.
    var queue: ConsumerView.Queue?
    var filter: ClientFilter?

    func answer(_ view: NodeView) async throws -> [ConsumerView] {
        let node = try await view.read { Nodes.name(of: $0.nodeID, in: $0.topology) }
        let consumers = try await view.collect { $0.consumerSnapshots(filter ?? ClientFilter()) }
            .filter { queue == nil || queue == ConsumerView.Queue($0) }
        let clock = WallClock()
        return try await view.mapInTimeSlices(consumers) { consumer, broker in
            var view = ConsumerView(consumer, node: node)
            view.quiet_since = consumer.ackRate.quietSince.map { broker.clusterMilliseconds(at: $0, clock) }
            return view
        }
    }
}

struct CloseConnectionRequest: NodeRequest {
    static let name = "close-connection"

    var connection: String
    /// The connection's node, since names are unique only per node.
    var node: String
    var reason: String

    func answer(_ view: NodeView) async throws -> Bool {
        try await view.read { [connection, node, reason] broker in
            guard node == Nodes.name(of: broker.nodeID, in: broker.topology) else { return true }
            _ = broker.mapLoops { $0.closeConnections(named: connection, reason: reason) }
            return true
        }
    }
}

/// A connection in RabbitMQ's JSON.
package struct ConnectionView: ResponseCodable, Sendable {
    package var name: String
    package var node: String
    package var user: String
    package var vhost: String
    package var type = "network"
    package var `protocol`: String
    package var auth_mechanism = "PLAIN"
    package var ssl = false
    package var state: String
    package var host: String
    package var port: Int
    package var peer_host: String
    package var peer_port: Int
    package var channels: Int
    package var channel_max: Int
    package var frame_max: Int
    /// Seconds between heartbeats.
    package var timeout: Int
    /// Milliseconds since 1970.
    package var connected_at: UInt64 = 0
    package var recv_oct: UInt64
    package var send_oct: UInt64
    package var client_properties: JSON
    package var user_provided_name: String?
    /// A copy of `user`.
    package var user_who_performed_action: String?
    package var mqtt: MQTTClientView?
    /// Only AMQP 1.0 clients have a container ID.
    package var container_id: String?

    package init(_ snapshot: ConnectionSnapshot, node: String) {
        let client = snapshot.client
        user_who_performed_action = client.user
        name = client.connectionName
        self.node = node
        user = client.user
        vhost = client.vhost
        self.protocol = client.protocolName
        state = snapshot.state
        ssl = snapshot.isEncrypted
        auth_mechanism = snapshot.mechanism
        host = snapshot.host
        port = snapshot.port
        peer_host = client.peerHost
        peer_port = client.peerPort
        channels = snapshot.channels
        channel_max = Int(snapshot.channelMax)
        frame_max = Int(snapshot.frameMax)
        timeout = Int(snapshot.heartbeat)
        recv_oct = snapshot.receivedBytes
        send_oct = snapshot.sentBytes
        client_properties = JSON(snapshot.clientProperties)
        mqtt = snapshot.mqtt.map(MQTTClientView.init)
        user_provided_name = client_properties["connection_name"]?.string ?? mqtt?.client_id
        if client.protocolName.hasSuffix("AMQP 1-0") { container_id = client_properties["container_id"]?.string }
    }
}
