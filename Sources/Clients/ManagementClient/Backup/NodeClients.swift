import ManagementFormat

/// One client per node. Node names and addresses are cached.
struct NodeClients {
    private let client: ManagementClient
    private var clients: [String: ManagementClient] = [:]
    /// A silent node may have lost leadership, in which case the new leader answers sooner.
    private static let silenceLimit = Duration.seconds(30)

    init(_ client: ManagementClient) { self.client = client }

    /// Clears the cache after a failed request, because the node's address may have changed.
    mutating func clearCache() { clients = [:] }

    /// A client of the node that leads a queue; nil when the queue was deleted.
    mutating func leader(of queue: QualifiedQueue) async throws(ManagementFailure) -> ManagementClient? {
        let state: JSON
        do {
            state = try await client.get(queue.path, query: Queries.current)
        } catch .refused(status: 404, _) {
            return nil
        }
        guard let leader = QueueSummary(json: state).leader else {
            throw .refused(status: 503, reason: "queue '\(queue.name)' has no leader")
        }
        if clients.isEmpty { try await findNodes() }
        guard let node = clients[leader] else { throw .malformed("node \(leader) has no address") }
        return node
    }

    /// Prefers the addresses that the user gave. A node's advertised address may be behind a proxy or use another
    /// protocol.
    private mutating func findNodes() async throws(ManagementFailure) {
        for node in try await client.listNodes() {
            clients[node.name] = await client.client(for: node.management_address, silenceLimit: Self.silenceLimit)
        }
        for givenClient in await client.clients(silenceLimit: NodeClients.silenceLimit) {
            if let name = try? await givenClient.overview().node { clients[name] = givenClient }
        }
    }
}
