import AMQP
import Primitives

// Rows whose size is a number of bindings, or of queues that an exchange copies messages to.
extension GrowthRow {
    static var routing: [GrowthRow] {
        bindingRows("topic") + bindingRows("headers") + [
            GrowthRow("fanout", 1_000, reduced: 100) { try fanOut($0, queues: $1, messages: 300, body: body(100)) },
            GrowthRow("fanout-transaction", 1_000, reduced: 100) { bench, size in
                let client = try bindFanout(bench, queues: size)
                try client.ask(.txSelect(TxSelect()))
                for _ in 0..<300 { client.publish(exchange: "amq.fanout", key: "", body: body(100)) }
                try bench.pass(.milliseconds(100))
                return { try client.ask(.txCommit(TxCommit())) }
            },
            GrowthRow("fanout-8-mib", 100, reduced: 10) {
                try fanOut($0, queues: $1, messages: 1, body: body(8 << 20))
            },
        ]
    }

    /// The rows for `amq.topic` or `amq.headers`. All bindings lead to one queue, and each message matches one of them.
    private static func bindingRows(_ type: String) -> [GrowthRow] {
        let exchange = "amq.\(type)"
        func bindings(_ count: Int) -> [Method] {
            (0..<count).map { number in
                let arguments: FieldTable = ["x-match": .string("all"), "id": .int64(Int64(number))]
                return .queueBind(
                    type == "topic"
                        ? QueueBind(queue: "q", exchange: exchange, routingKey: "orders.\(number).*")
                        : QueueBind(queue: "q", exchange: exchange, arguments: arguments))
            }
        }
        return [
            GrowthRow("bind-\(type)", 10_000, reduced: 300) { bench, size in
                let (client, methods) = (try publisher(bench, channels: 100), bindings(size))
                return { try client.ask(methods) }
            },
            GrowthRow("publish-\(type)", 10_000, reduced: 300) { bench, size in
                let client = try publisher(bench, channels: 100)
                try client.ask(bindings(size))
                return {
                    var properties = BasicProperties()
                    for number in 0..<size {
                        if type == "headers" { properties.headers = ["id": .int64(Int64(number))] }
                        let key = "orders.\(number).new"
                        client.publish(exchange: exchange, key: key, properties: properties, body: body())
                    }
                    try client.awaitConfirms()
                    try bench.awaitReady(size, in: "q")
                }
            },
            GrowthRow("delete-bound-\(type)", 10_000, reduced: 300) { bench, size in
                let client = try publisher(bench, channels: 100)
                try client.ask(bindings(size))
                return { try client.ask(.queueDelete(QueueDelete(queue: "q"))) }
            },
        ]
    }

    /// Returns a client that has declared queues and bound them to `amq.fanout`.
    static func bindFanout(_ bench: GrowthBench, queues: Int, _ arguments: FieldTable = [:]) throws -> GrowthClient {
        let client = try bench.connect(channels: 100)
        try client.ask(names(queues).map { declare($0, arguments) })
        try client.ask(names(queues).map { .queueBind(QueueBind(queue: $0, exchange: "amq.fanout")) })
        return client
    }

    private static func fanOut(_ bench: GrowthBench, queues: Int, messages: Int, body: Bytes) throws -> Work {
        let client = try bindFanout(bench, queues: queues)
        try client.ask(.confirmSelect(ConfirmSelect()))
        return {
            for _ in 0..<messages { client.publish(exchange: "amq.fanout", key: "", body: body) }
            try client.awaitConfirms()
        }
    }
}
