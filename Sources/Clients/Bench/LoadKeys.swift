import AMQP
import AMQPClient
import Primitives

/// The routing keys of a load that needs order per key. One queue groups its messages by key. Several queues partition
/// the keys with a consistent hash exchange and single active consumers, which also works with RabbitMQ.
struct LoadKeys: Sendable {
    let count: Int
    let queues: [String]

    var exchange: String { queues[0] }

    var queueArguments: FieldTable {
        queues.count == 1 ? ["x-group-by": .string("routing-key")] : ["x-single-active-consumer": .bool(true)]
    }

    /// Returns a message's key, which is pseudo-random so that consumers can derive it from the stamp.
    static func key(of send: Send, among count: Int) -> Int {
        var random = SeededRandom(seed: UInt64(send.connection) << 40 ^ send.sequence)
        return Int(random.next(below: UInt64(count)))
    }

    /// Declares the exchange and binds the queues. The broker deletes the exchange with the last of them.
    func bind(at address: ClientSettings) async throws {
        try await QueueSet.perform("bind the queues", at: [address]) { channel in
            let type = queues.count == 1 ? "fanout" : "x-consistent-hash"
            try await channel.declareExchange(exchange, type: type, autoDelete: true)
            for queue in queues { try await channel.bindQueue(queue, exchange: exchange, routingKey: "1") }
        }
    }

    func routes(isPersistent: Bool) throws -> [PublishRoute] {
        var properties = BasicProperties()
        properties.deliveryMode = isPersistent ? 2 : 1
        return try (0..<count).map {
            try PublishRoute(exchange: exchange, routingKey: "key-\($0)", properties: properties)
        }
    }
}
