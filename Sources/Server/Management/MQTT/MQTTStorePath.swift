import Gateway
import GatewayHost
import Hummingbird
import MQTTServer
import MQTTStore
import NIOCore
import NodeRuntime
import Topology

/// Reads and changes the MQTT store of one virtual host. Any node can do so, because its gateway asks the leader.
struct MQTTStorePath: Sendable {
    let view: NodeView
    let vhost: String

    init(_ view: NodeView, vhost: String) {
        self.view = view
        self.vhost = vhost
    }

    /// - Throws: 404 if the virtual host of the request's path does not exist.
    init(_ view: NodeView, _ context: ManagementContext) async throws {
        self.init(view, vhost: try await view.virtualHost(context).name)
    }

    func ask(_ query: MQTTStoreQuery) async throws -> MQTTStoreAnswer {
        let answer = try await askWithoutMetadataSync(query)
        guard answer == .noStore, try await record() != nil else { return answer }
        return try await askWithoutMetadataSync(query)
    }

    /// Queries without syncing the metadata, so a newly created MQTT store may be reported as missing.
    func askWithoutMetadataSync(_ query: MQTTStoreQuery, within limit: TimeAmount? = nil) async throws
        -> MQTTStoreAnswer
    {
        try await withRouter(within: limit) { router, done in router.ask(query, in: vhost, done) }
    }

    /// Submits commands, creating the MQTT store if necessary.
    func submit(_ commands: [MQTTStoreCommand]) async throws -> [MQTTStoreOutcome] {
        try await withRouter { router, done in
            router.submit(commands, in: vhost, done)
        }
    }

    /// The store's record in the cluster's current metadata; nil if the virtual host has no store.
    func record() async throws -> QueueRecord? {
        if let localRecord = try await view.read({ $0.topology.mqttStore(vhost: vhost) }) { return localRecord }
        try await view.refresh()
        return try await view.read { $0.topology.mqttStore(vhost: vhost) }
    }

    /// - Parameter start: returns false if the store is congested.
    private func withRouter<Value: Sendable>(
        within limit: TimeAmount? = nil, _ start: @escaping @Sendable (MQTTRouter, @escaping (Value) -> Void) -> Bool
    ) async throws -> Value {
        let unavailable = HTTPError(
            .serviceUnavailable, message: "the MQTT store of virtual host '\(vhost)' is overloaded or has no leader")
        do {
            return try await view.ask(within: limit) { broker, done in
                guard let router = broker.loop?.bridge as? MQTTRouter, start(router, { done(.success($0)) }) else {
                    throw unavailable
                }
            }
        } catch is NodeView.Timeout {
            throw unavailable
        }
    }
}
