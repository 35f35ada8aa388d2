import AMQP
package import AMQPClient
import Bench
import NIOCore
package import Primitives

/// The queue of a ``CheckedLoad``, and the nodes through which it is reached.
package struct LoadQueue: Sendable {
    /// A node that has lost its majority accepts connections, but may not answer.
    private static let timeout = TimeAmount.seconds(5)

    /// How long a temporary queue outlives its last consumer.
    package static let expiry = Interval.seconds(600)

    let name: String
    let addresses: [ClientSettings]
    private let isTemporary: Bool

    /// - Parameter isTemporary: the broker deletes the queue if the load is killed.
    package init(_ name: String, addresses: [ClientSettings], isTemporary: Bool = false) {
        self.name = name
        self.addresses = addresses
        self.isTemporary = isTemporary
    }

    private var arguments: FieldTable {
        guard isTemporary else { return ["x-queue-type": .string("quorum")] }
        // Raise the delivery limit: each lost connection counts against it, and the default would drop held messages.
        // Place the leader at the first address, so that the clients start on other nodes.
        return [
            "x-queue-type": .string("quorum"), "x-expires": .int32(Int32(Self.expiry.inMilliseconds)),
            "x-delivery-limit": .int32(1_000_000), "x-queue-leader-locator": .string("client-local"),
        ]
    }

    /// - Parameter first: the index of the first address to try.
    func client(_ role: String, first: Int, shape: LoadShape, eventLoop: any EventLoop) -> AMQPProbeClient {
        var rotated = AMQPProbeClient.rotated(addresses, first: first, name: "\(isTemporary ? name : "load") \(role)")
        for index in rotated.indices {
            rotated[index].connectTimeoutMilliseconds = max(1_000, Int64(shape.silenceTimeout.inMilliseconds) / 2)
        }
        return AMQPProbeClient(addresses: rotated, retryMilliseconds: shape.retryMilliseconds, eventLoop: eventLoop)
    }

    func route() throws -> PublishRoute {
        var properties = BasicProperties()
        properties.deliveryMode = 2
        return try PublishRoute(routingKey: name, mandatory: isTemporary, properties: properties)
    }

    package func declare() async throws { try await perform { try await $0.declareQueue(name, arguments: arguments) } }

    func delete() async throws { try await perform { try await $0.deleteQueue(name) } }

    /// Uses the first address through which the operation succeeds.
    private func perform(_ operation: (AMQPChannel) async throws -> Void) async throws {
        var failure: any Error = ClientError.closed
        for address in addresses {
            do {
                return try await withConnection(to: address, name: "load declaration") {
                    try await operation($0.openChannel())
                }
            } catch {
                failure = error
            }
        }
        throw failure
    }

    /// Publishes through the first node right after `cut` isolates it, and disconnects without waiting for confirms. A
    /// load ignores these messages.
    ///
    /// An isolated leader steps down after the failure timeout, so all slow steps come before the cut. One of them is a
    /// confirmed publish, which opens the node's session with the queue.
    package func publishUnconfirmed(_ count: Int, after cut: () throws -> Void) async throws {
        guard let address = addresses.first else { throw ClientError.closed }
        let route = try route()
        try await withConnection(to: address, name: "isolated publisher") { connection in
            let channel = try await connection.openChannel()
            try await channel.confirmSelect()
            _ = try await channel.publishConfirmed(route, body: Bytes("before the isolation"))
            try cut()
            for number in 0..<count {
                Bytes("unconfirmed message \(number + 1)").withUnsafeBytes { _ = channel.publish(route, body: $0) }
                // The round trip shows that the node has read the message, so the next one gets its own log entry.
                _ = try await connection.openChannel()
            }
            connection.abort()
        }
    }

    private func withConnection(
        to address: ClientSettings, name: String, _ body: (AMQPConnection) async throws -> Void
    ) async throws {
        let connection = try await AMQPConnection.connect(address.named(name, connectTimeoutMilliseconds: 3_000))
        let deadline = connection.eventLoop.scheduleTask(in: LoadQueue.timeout) { connection.abort() }
        try await body(connection)
        await connection.close()
        deadline.cancel()
    }
}
