import AMQP
import AMQPClient
import Bench
import NIOCore
import Primitives

/// The nodes as who changes metadata reaches them: by short connections, each to one of them.
struct StormNodes: Sendable {
    private static let connectTimeout: Int64 = 1_000
    /// A node that is cut off answers late or never.
    private static let connectionLimit = TimeAmount.seconds(5)

    /// In the order of their numbers.
    let addresses: [ClientSettings]
    let eventLoop: any EventLoop

    /// Connects to a node, from 1, for as long as `work` takes.
    ///
    /// - Parameter virtualHost: the address's own unless told.
    /// - Throws: `ClientError`, and what `work` throws.
    func withConnection<Value: Sendable>(
        _ node: Int, in virtualHost: String? = nil, _ work: @Sendable (StormConnection) async throws -> Value
    ) async throws -> Value {
        var address = addresses[node - 1]
        if let virtualHost { address.virtualHost = virtualHost }
        let connection = try await AMQPConnection.connect(
            address.named("storm metadata", connectTimeoutMilliseconds: Self.connectTimeout), on: eventLoop)
        let end = eventLoop.scheduleTask(in: Self.connectionLimit) { connection.abort() }
        // Nobody waits for the farewell.
        defer { eventLoop.execute { connection.close { end.cancel() } } }
        return try await work(
            StormConnection(node: node, address: address, nodes: self, channel: connection.openChannel()))
    }
}

/// A connection to one node, with a channel.
struct StormConnection: Sendable {
    /// The node's number, from 1.
    let node: Int
    let address: ClientSettings
    let nodes: StormNodes
    let channel: AMQPChannel

    /// Returns when the node knows of all changes of metadata that were confirmed before: it has made one itself. The
    /// queue goes with the connection.
    func catchUp() async throws { try await channel.declareQueue("", durable: false, exclusive: true) }

    /// Declares a durable queue that all nodes have.
    func declare(_ queue: String) async throws {
        try await channel.declareQueue(queue, arguments: ["x-queue-type": "quorum"])
    }

    /// Publishes small messages that are to come back if no queue takes them, and has one after the other confirmed.
    ///
    /// - Returns: how many did not come back.
    func publish(_ count: Int, to exchange: String = "", key: String) async throws -> Int {
        let returned = Tally()
        await channel.connection.onLoop { _ in
            self.channel.onReturn = { _, _ in returned.count += 1 }
        }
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

    /// Messages in a queue that cannot be empty.
    ///
    /// - Throws: `InconclusiveAnswer` if the count is 0, which a node also reports when the queue times out.
    func count(_ queue: String) async throws -> UInt64 {
        let count = try await channel.declareQueue(queue, passive: true).messageCount
        guard count > 0 else { throw InconclusiveAnswer("'\(queue)' is empty or unavailable") }
        return UInt64(count)
    }

    /// It lives on the event loop.
    private final class Tally: @unchecked Sendable { var count = 0 }
}

/// An answer that decides nothing, so that it is asked for again.
struct InconclusiveAnswer: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}
