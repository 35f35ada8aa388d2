package import ManagementClient
import ManagementFormat
import Topology

/// The addresses and credentials of RabbitMQ's management API.
package struct SourceLogin: Sendable {
    /// At least one address.
    var nodes: [NodeAddress]
    var user: String
    var password: String
    var trust: ServerTrust

    package init(nodes: [NodeAddress], user: String, password: String, trust: ServerTrust) {
        self.nodes = nodes
        self.user = user
        self.password = password
        self.trust = trust
    }

    func client(for nodes: [NodeAddress], timeout: Duration = .seconds(60)) -> ManagementClient {
        ManagementClient(nodes: nodes, user: user, password: password, trust: trust, silenceLimit: timeout)
    }
}

/// The only access to RabbitMQ's management API. It sends only GET requests.
struct SourceBroker: Sendable {
    private let client: ManagementClient
    let overview: JSON
    let derivedAddresses: [SourceAddress]
    let derivedStreamAddresses: [StreamAddress]
    /// Without the plugin, no client stores offsets in a stream.
    let hasStreamPlugin: Bool

    /// Also discovers the cluster's other nodes, so that the migration survives the loss of the given node.
    init(_ login: SourceLogin) async throws(ManagementFailure) {
        let first = login.client(for: login.nodes)
        overview = try await SourceBroker.get(["overview"], from: first)
        guard overview["product_name"] != "Warren" else {
            throw .refused(status: 400, reason: "--from names a Warren cluster; use shovels to move its messages")
        }
        let management = await first.addresses[0]
        let listeners = Listeners(overview: overview)
        derivedAddresses = listeners.amqpAddresses(
            management: management, user: login.user, password: login.password, verifiesPeer: login.trust != .anybody)
        derivedStreamAddresses = listeners.streamAddresses(management: management)
        hasStreamPlugin = listeners.has("stream") || listeners.has("stream/ssl")
        var nodes = [management] + login.nodes
        for (node, address) in listeners.managementAddresses(beside: management) where !nodes.contains(address) {
            // Check the node's name, because another broker at a derived address would report its own queues.
            let answer = try? await login.client(for: [address], timeout: .seconds(3)).get(["overview"])
            if answer?["node"]?.string == node { nodes.append(address) }
        }
        client = login.client(for: nodes.withoutDuplicates)
    }

    private static func get(
        _ path: [String], query: String = "", from client: ManagementClient
    ) async throws(ManagementFailure) -> JSON {
        do {
            return try await client.get(path, query: query)
        } catch .refused(let status, let reason) {
            let advice = status == 401 ? "; check the user and the password, and that the user is an administrator" : ""
            let request = "GET /api/" + path.joined(separator: "/")
            throw .refused(status: status, reason: "RabbitMQ answers \(request) with \(status) \(reason)\(advice)")
        }
    }

    private func list(_ name: String, query: String = "") async throws(ManagementFailure) -> [JSON] {
        // Treating a malformed response as an empty list would make RabbitMQ look drained.
        guard let items = try await SourceBroker.get([name], query: query, from: client).array else {
            throw .malformed("RabbitMQ's \(name) are not a list")
        }
        return items
    }

    func snapshot() async throws(ManagementFailure) -> ClusterSnapshot {
        var snapshot = ClusterSnapshot(overview: overview)
        // Read the queues first, so that the definitions include the virtual host and the bindings of each.
        snapshot.queues = try await queues()
        snapshot.definitions = try await SourceBroker.get(["definitions"], from: client)
        snapshot.vhosts = try await vhosts()
        snapshot.nodes = try await list("nodes", query: "columns=name,running,enabled_plugins")
        snapshot.connections = try await connections()
        let columns = "columns=vhost,name,type,durable,auto_delete,internal,arguments"
        let internalExchanges = try await list("exchanges", query: columns).filter {
            $0["internal"] == true && !$0.string("name").hasPrefix("amq.")
        }
        if !internalExchanges.isEmpty {
            snapshot.addInternal(exchanges: internalExchanges, bindings: try await list("bindings"))
        }
        return snapshot
    }

    func queues() async throws(ManagementFailure) -> [QueueSnapshot] {
        var queues = try await list("queues", query: QueueSnapshot.query).map(QueueSnapshot.init)
        let lengths = queues.filter { $0.exclusion == nil }.map(\.messages)
        guard lengths.contains(nil) || lengths.allSatisfy({ $0 == 0 }) else { return queues }
        // Ask the queues directly. Statistics are missing for new queues, can be turned off, and on a busy broker can
        // lag by more than the quiet period, which would make RabbitMQ look drained.
        let totals = try await list("queues", query: "disable_stats=true&enable_queue_totals=true")
        let counts = Dictionary(totals.map(QueueSnapshot.init).map { ($0.id, $0.messages) }) { first, _ in first }
        for index in queues.indices where queues[index].messages ?? 0 == 0 {
            queues[index].messages = (counts[queues[index].id] ?? nil) ?? queues[index].messages
        }
        return queues
    }

    /// Lists the stored offsets and the publisher sequences of a stream; nil if RabbitMQ does not offer that.
    func names(in stream: QueueName) async throws(ManagementFailure) -> StreamTracking? {
        guard hasStreamPlugin else { return nil }
        do {
            return StreamTracking(tracking: try await client.get(["stream", stream.vhost, stream.name, "tracking"]))
        } catch .refused(let status, _) where status != 503 {
            return nil
        }
    }

    func vhosts() async throws(ManagementFailure) -> [JSON] { try await list("vhosts") }

    func connections() async throws(ManagementFailure) -> [ClientConnection] {
        try await list("connections", query: ClientConnection.query).map(ClientConnection.init)
    }
}

/// Reads and changes the Warren cluster.
struct TargetBroker: Sendable {
    let client: ManagementClient
    let overview: JSON

    /// Rejects any broker but Warren. The two are easily confused, because they have the same default port.
    init(_ client: ManagementClient) async throws(ManagementFailure) {
        self.client = client
        overview = try await client.get(["overview"])
        guard overview["product_name"] == "Warren" else {
            throw .refused(status: 400, reason: "--node must name the Warren cluster, and --from RabbitMQ")
        }
    }

    func snapshot() async throws(ManagementFailure) -> ClusterSnapshot {
        let definitions = try await client.definitions(of: nil, isCurrent: true)
        return ClusterSnapshot(overview: overview, definitions: definitions, queues: try await queues())
    }

    func queues() async throws(ManagementFailure) -> [QueueSnapshot] {
        try await (client.get(["queues"], query: QueueSnapshot.query).array ?? []).map(QueueSnapshot.init)
    }

    func shovels() async throws(ManagementFailure) -> [MigrationShovel] {
        let parameters = try await client.get(["parameters", "shovel"]).array ?? []
        return MigrationShovel.all(parameters: parameters, statuses: try await client.get(["shovels"]).array ?? [])
    }

    func dryRunImport(_ document: JSON) async throws(ManagementFailure) -> DefinitionsReport {
        try await client.post(["warren", "definitions", "check"], document).decoded()
    }

    func putShovel(for queue: QueueName, _ value: JSON) async throws(ManagementFailure) {
        try await client.put(MigrationShovel.path(for: queue), ["value": value])
    }

    /// A shovel that is already gone is not an error.
    func deleteShovel(for queue: QueueName) async throws(ManagementFailure) {
        do {
            try await client.delete(MigrationShovel.path(for: queue))
        } catch .refused(status: 404, _) {
            return
        }
    }
}
