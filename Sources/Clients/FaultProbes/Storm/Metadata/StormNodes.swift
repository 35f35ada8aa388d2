import AMQP
import AMQPClient
import Bench
import Primitives

/// Opens short-lived connections to individual nodes for the metadata workers.
struct StormNodes: Sendable {
    /// The nodes' addresses, starting with node 1.
    let addresses: [ClientSettings]

    /// Connects to a node, numbered from 1, for the duration of `work`.
    ///
    /// - Parameter virtualHost: nil for the one in the node's address.
    /// - Throws: `ClientError`, and what `work` throws.
    func withConnection<Value: Sendable>(
        _ node: Int, in virtualHost: String? = nil, _ work: @Sendable (StormConnection) async throws -> Value
    ) async throws -> Value {
        var address = addresses[node - 1]
        if let virtualHost { address.virtualHost = virtualHost }
        return try await address.named("storm metadata", connectTimeoutMilliseconds: 1_000).withChannel(
            timeout: .seconds(5)
        ) {
            try await work(StormConnection(node: node, address: address, nodes: self, channel: $0))
        }
    }
}

/// A connection to one node, with a channel.
struct StormConnection: Sendable {
    /// The node's number, from 1.
    let node: Int
    let address: ClientSettings
    let nodes: StormNodes
    let channel: AMQPChannel

    /// Waits until the node has applied all confirmed metadata changes, by making a change through it. The exclusive
    /// queue is deleted with the connection.
    func catchUp() async throws { try await channel.declareQueue("", durable: false, exclusive: true) }

    func declare(_ queue: String) async throws {
        try await channel.declareQueue(queue, arguments: ["x-queue-type": "quorum"])
    }

    /// Publishes small mandatory messages, waiting for each confirm.
    ///
    /// - Returns: the number of messages that were routed.
    func publish(_ count: Int, to exchange: String = "", key: String) async throws -> Int {
        let returned = Counter()
        await channel.connection.onLoop { _ in self.channel.onReturn = { _, _ in returned.count += 1 } }
        try await channel.confirmSelect()
        var properties = BasicProperties()
        properties.deliveryMode = 2
        let route = try PublishRoute(exchange: exchange, routingKey: key, mandatory: true, properties: properties)
        for _ in 0..<count {
            guard try await channel.publishConfirmed(route, body: Bytes("storm")) else {
                throw InconclusiveAnswer("a message to '\(key)' was refused")
            }
        }
        return await channel.connection.onLoop { _ in count - returned.count }
    }

    /// Returns the message count of a queue that is known not to be empty.
    ///
    /// - Throws: `InconclusiveAnswer` if the count is 0, which a node also reports when the queue times out.
    func count(_ queue: String) async throws -> UInt64 {
        let count = try await channel.declareQueue(queue, passive: true).messageCount
        guard count > 0 else { throw InconclusiveAnswer("'\(queue)' is empty or unavailable") }
        return UInt64(count)
    }

    /// A counter that is used only on the event loop.
    private final class Counter: @unchecked Sendable { var count = 0 }
}

/// Causes the request to be retried.
struct InconclusiveAnswer: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}
