import AMQP
import AMQPClient
import ManagementClient
import ManagementFormat

/// A virtual host with a durable queue. A deletion that is applied twice destroys the recreated host and its messages.
struct StormVirtualHost: StormMetadataObject {
    private static let queue = "kept"
    private static let messages = 10

    let host: String
    let management: ClusterObserver

    var name: String { "virtual host \(host)" }

    func prepare(_ client: StormConnection) async throws {}

    func state(after step: StormStep) -> String {
        switch step {
        case .make(let number): "number \(number)"
        case .unmake: "gone"
        }
    }

    func perform(_ step: StormStep, _ client: StormConnection) async throws {
        switch step {
        case .make:
            try await management.client(client.node).put(
                ["vhosts", host], ["description": .string(state(after: step))])
        case .unmake: try await management.client(client.node).delete(["vhosts", host])
        }
    }

    func readState(_ client: StormConnection) async throws -> String {
        try await management.client(client.node).getIfPresent(["vhosts", host])?["description"]?.string
            ?? state(after: .unmake)
    }

    func fill(_ client: StormConnection, after step: StormStep) async throws -> UInt64 {
        // The creator gets permissions automatically, unless the reply to the creation was lost.
        try await management.client(client.node).put(
            ["permissions", host, client.address.user], ["configure": ".*", "write": ".*", "read": ".*"])
        return try await client.nodes.withConnection(client.node, in: host) { client in
            try await client.declare(Self.queue)
            return UInt64(try await client.publish(Self.messages, key: Self.queue))
        }
    }

    func count(_ client: StormConnection) async throws -> UInt64 {
        do {
            return try await client.nodes.withConnection(client.node, in: host) { try await $0.count(Self.queue) }
        } catch ClientError.refused(let reason) where reason.code == ReplyCode.notAllowed.rawValue {
            return 0
        } catch ClientError.channelClosed(let reason) where reason.code == ReplyCode.notFound.rawValue {
            return 0
        }
    }

    func remove(_ client: StormConnection) async throws {
        guard try await readState(client) != state(after: .unmake) else { return }
        try await management.client(client.node).delete(["vhosts", host])
    }
}
