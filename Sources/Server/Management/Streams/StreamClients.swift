import Gateway
import GatewayHost
import Hummingbird
import Topology

/// `/api/stream/connections`, `/api/stream/consumers` and `/api/stream/publishers`: the clients of the stream protocol
/// on all nodes, as RabbitMQ's stream management plugin lists them.
struct StreamClients {
    let view: NodeView

    private var clients: Clients { Clients(view: view) }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("stream/connections") { _, context in try await connections(context.principal, ClientFilter()) }
        group.get("stream/connections/:vhost") { _, context in
            try await connections(context.principal, try await filter(context))
        }
        group.get("stream/connections/:vhost/:name") { request, context in
            try await view.sampled(.connection, for: request) { _ in try await connection(context) }
        }
        group.delete("stream/connections/:vhost/:name") { request, context in
            try await clients.close(try await connection(context), request, for: context.principal)
            return Response(status: .noContent)
        }
        group.get("stream/connections/:vhost/:name/consumers") { _, context in
            let match = try await connection(context)
            return try await consumers(context.principal, ClientFilter(connection: match.name, vhost: match.vhost))
        }
        group.get("stream/connections/:vhost/:name/publishers") { _, context in
            let match = try await connection(context)
            return try await publishers(context.principal, ClientFilter(connection: match.name, vhost: match.vhost))
        }
        group.get("stream/consumers") { _, context in try await consumers(context.principal, ClientFilter()) }
        group.get("stream/consumers/:vhost") { _, context in
            try await consumers(context.principal, try await filter(context))
        }
        group.get("stream/publishers") { _, context in try await publishers(context.principal, ClientFilter()) }
        group.get("stream/publishers/:vhost") { _, context in
            try await publishers(context.principal, try await filter(context))
        }
        group.get("stream/publishers/:vhost/:name") { _, context in
            let record = try await view.queue(context)
            let stream = ConsumerView.Queue(name: record.name, vhost: record.vhost)
            return try await publishers(context.principal, ClientFilter(vhost: record.vhost)).filter {
                $0.queue == stream
            }
        }
    }

    private func filter(_ context: ManagementContext) async throws -> ClientFilter {
        ClientFilter(vhost: try await view.virtualHost(context).name)
    }

    private func connections(_ principal: Principal, _ filter: ClientFilter) async throws -> [ConnectionView] {
        try await clients.connections(principal, filter).filter { $0.protocol == "stream" }
    }

    private func connection(_ context: ManagementContext) async throws -> ConnectionView {
        var filter = try await filter(context)
        filter.connection = try context.part("name")
        guard let match = try await connections(context.principal, filter).first else { throw HTTPError(.notFound) }
        return match
    }

    private func consumers(_ principal: Principal, _ filter: ClientFilter) async throws -> [StreamConsumerView] {
        try await clients.consumers(principal, filter).compactMap { StreamConsumerView($0) }
    }

    private func publishers(_ principal: Principal, _ filter: ClientFilter) async throws -> [StreamPublisherView] {
        guard let filter = principal.restricting(filter) else { return [] }
        return try await view.askAllNodes(StreamPublishersRequest(filter: filter)).flatMap { $0 }
    }
}

struct StreamConnectionDetails: Codable, Sendable {
    var name: String
    var node: String
    var user: String?
    var peer_host: String?
    var peer_port: Int?
}

/// A subscription of the stream protocol in RabbitMQ's JSON.
private struct StreamConsumerView: ResponseEncodable, Sendable {
    var queue: ConsumerView.Queue
    var connection_details: StreamConnectionDetails
    var subscription_id: UInt8
    var credits: Int
    var consumed: UInt64
    /// The offset of the last message sent to the consumer.
    var offset: UInt64
    var offset_lag: UInt64
    var active: Bool
    var activity_status: String
    var properties: [String: String]

    /// Returns nil for a consumer that does not use the stream protocol.
    init?(_ consumer: ConsumerView) {
        guard let stream = consumer.stream, let id = stream.subscription_id else { return nil }
        let channel = consumer.channel_details
        queue = consumer.queue
        connection_details = StreamConnectionDetails(
            name: channel.connection_name, node: channel.node, user: channel.user, peer_host: channel.peer_host,
            peer_port: channel.peer_port)
        subscription_id = id
        credits = stream.credits ?? 0
        consumed = stream.consumed
        offset = max(stream.next_offset, 1) - 1
        offset_lag = stream.offset_lag
        active = consumer.active
        activity_status = consumer.activity_status
        properties = stream.properties ?? [:]
    }
}

/// A publisher of the stream protocol in RabbitMQ's JSON.
struct StreamPublisherView: ResponseCodable, Sendable {
    var queue: ConsumerView.Queue
    var connection_details: StreamConnectionDetails
    var publisher_id: UInt8
    var reference: String
    var published: UInt64
    var confirmed: UInt64
    var errored: UInt64

    init(_ snapshot: StreamPublisherSnapshot, node: String) {
        let client = snapshot.client
        queue = ConsumerView.Queue(name: snapshot.stream, vhost: client.vhost)
        connection_details = StreamConnectionDetails(
            name: client.connectionName, node: node, user: client.user, peer_host: client.peerHost,
            peer_port: client.peerPort)
        publisher_id = snapshot.id
        reference = snapshot.reference
        published = snapshot.published
        confirmed = snapshot.confirmed
        errored = snapshot.errored
    }
}

struct StreamPublishersRequest: NodeRequest {
    static let name = "stream-publishers"

    var filter: ClientFilter

    func answer(_ view: NodeView) async throws -> [StreamPublisherView] {
        try await view.read(at: { $0.streamPublisherSnapshots(filter) }) { broker, publishers in
            let node = Nodes.name(of: broker.nodeID, in: broker.topology)
            return publishers.map { StreamPublisherView($0, node: node) }
        }
    }
}
