import AMQP
import Primitives

// Rows whose size is a number of messages or consumers, or the size of a body.
extension GrowthRow {
    static var messages: [GrowthRow] { consuming + waiting }

    private static var consuming: [GrowthRow] {
        [
            GrowthRow("many-consumers", 1_000, reduced: 200) { bench, size in
                let (client, consumer) = (try publisher(bench), try subscribe(bench, consumers: size, prefetch: 20))
                return {
                    try fill(client, count: 20 * size)
                    try consumer.awaitDeliveries(20 * size)
                    acknowledge(1...20 * size, by: consumer)
                    try consumer.ask(.basicQos(BasicQos()))
                }
            },
            GrowthRow("acknowledge-each", 100_000, reduced: 5_000) { bench, size in
                let consumer = try hold(size, bench, consumers: 2)
                return {
                    acknowledge(1...size, by: consumer)
                    try consumer.ask(.basicQos(BasicQos()))
                }
            },
            GrowthRow("nack-all", 40_000, reduced: 4_000) { bench, size in
                let consumer = try hold(size, bench, consumers: 2)
                return {
                    consumer.send(.basicNack(BasicNack(deliveryTag: UInt64(size), multiple: true, requeue: true)))
                    try consumer.awaitDeliveries(2 * size)
                }
            },
            GrowthRow("consumers-end", 1_000, reduced: 100) { bench, size in
                let consumer = try hold(100 * size, bench, consumers: size, prefetch: 100)
                return {
                    consumer.disconnect()
                    try bench.awaitReady(100 * size, in: "q")
                }
            },
            GrowthRow("slow-consumer", 2_000, reduced: 400) { bench, size in
                try fill(try publisher(bench), count: size, body: body(GrowthBench.slowBodySize))
                let consumer = try bench.connect()
                return {
                    consumer.isSlow = true
                    try consumer.ask(.basicConsume(BasicConsume(queue: "q")))
                    for tag in 1...size {
                        try consumer.awaitDeliveries(tag)
                        try bench.pass(.milliseconds(5))
                        // The frames around a body take less than 256 bytes.
                        consumer.read(GrowthBench.slowBodySize + 256)
                        acknowledge(tag...tag, by: consumer)
                    }
                }
            },
            GrowthRow("drain-queues", 160, reduced: 10) { bench, size in
                let (client, large) = (try publisher(bench), body(1_200_000))
                for name in names(size) {
                    try client.ask(declare(name))
                    client.publish(key: name, body: large)
                    try client.awaitConfirms()
                }
                return { for name in names(size) { try client.ask(.basicGet(BasicGet(queue: name, noAck: true))) } }
            },
            GrowthRow("large-body", 16 << 20, reduced: 2 << 20) { bench, size in
                let (client, consumer, large) = (try publisher(bench), try subscribe(bench, consumers: 1), body(size))
                return {
                    for tag in 1...3 {
                        try fill(client, count: 1, body: large)
                        try consumer.awaitDeliveries(tag)
                        acknowledge(tag...tag, by: consumer)
                    }
                }
            },
        ]
    }

    private static var waiting: [GrowthRow] {
        [
            GrowthRow("publish-delayed", 100_000, reduced: 3_000) { bench, size in
                let client = try publisher(bench)
                return { try fill(client, count: size, properties: delayed) }
            },
            GrowthRow("delayed-come-due", 100_000, reduced: 3_000) { bench, size in
                try fill(try publisher(bench), count: size, properties: delayed)
                return {
                    try bench.pass(.seconds(6))
                    try bench.awaitReady(size, in: "q")
                }
            },
            GrowthRow("priorities", 100_000, reduced: 3_000) { bench, size in
                let client = try publisher(bench, ["x-queue-type": "quorum"])
                return {
                    try fill(client, count: size) { $0.priority = UInt8($1 % 10) }
                    let consumer = try subscribe(bench, consumers: 2, prefetch: .max)
                    try consumer.awaitDeliveries(size)
                    consumer.send(.basicAck(BasicAck(deliveryTag: UInt64(size), multiple: true)))
                }
            },
            GrowthRow("purge", 1_000_000, reduced: 5_000) { bench, size in
                let client = try publisher(bench)
                try fill(client, count: size)
                return { try client.ask(.queuePurge(QueuePurge(queue: "q"))) }
            },
            // Each of so many queues has 512 dead letters for one queue that is full.
            GrowthRow("refused-dead-letters", 100, reduced: 10) { bench, size in
                let limit: FieldTable = ["x-max-length": .int64(1), "x-overflow": .string("reject-publish")]
                try fill(try publisher(bench, limit), count: 1)
                let client = try bindFanout(
                    bench, queues: size,
                    [
                        "x-message-ttl": .int64(1_000), "x-dead-letter-exchange": .string(""),
                        "x-dead-letter-routing-key": .string("q"),
                    ])
                try client.ask(.confirmSelect(ConfirmSelect()))
                for _ in 0..<512 { client.publish(exchange: "amq.fanout", key: "", body: body(1)) }
                try client.awaitConfirms()
                return { try bench.pass(.seconds(3)) }
            },
        ]
    }

    /// Delays messages by five to six seconds, in no order.
    private static func delayed(_ properties: inout BasicProperties, _ number: Int) {
        properties.headers = ["x-delay": .int64(Int64(5_000 + number * 617 % 1_000))]
    }

    /// Publishes messages to the queue `q`, and waits for their confirms.
    private static func fill(
        _ client: GrowthClient, count: Int, body: Bytes = GrowthRow.body(),
        properties set: (inout BasicProperties, Int) -> Void = { _, _ in }
    ) throws {
        var properties = BasicProperties()
        for number in 0..<count {
            set(&properties, number)
            client.publish(key: "q", properties: properties, body: body)
        }
        try client.awaitConfirms()
    }

    /// Returns a client whose one channel has consumers of the queue `q`.
    private static func subscribe(_ bench: GrowthBench, consumers: Int, prefetch: UInt16 = 0) throws -> GrowthClient {
        let client = try bench.connect()
        try client.ask(.basicQos(BasicQos(prefetchCount: prefetch)))
        try client.ask((0..<consumers).map { _ in .basicConsume(BasicConsume(queue: "q")) })
        return client
    }

    /// Returns a client whose consumers hold messages. These differ in expiration, so the queue cannot merge them.
    private static func hold(
        _ count: Int, _ bench: GrowthBench, consumers: Int, prefetch: UInt16 = .max
    ) throws -> GrowthClient {
        let (client, consumer) = (try publisher(bench), try subscribe(bench, consumers: consumers, prefetch: prefetch))
        try fill(client, count: count) { $0.expiration = "\(3_600_000 + $1)" }
        try consumer.awaitDeliveries(count)
        return consumer
    }

    private static func acknowledge(_ tags: ClosedRange<Int>, by consumer: GrowthClient) {
        for tag in tags { consumer.send(.basicAck(BasicAck(deliveryTag: UInt64(tag)))) }
    }
}
