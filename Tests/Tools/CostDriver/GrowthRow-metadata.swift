import AMQP
import Primitives
import Topology

// Rows whose size is a number of queues.
extension GrowthRow {
    static var metadata: [GrowthRow] { exclusiveQueues + definitions }

    private static var exclusiveQueues: [GrowthRow] {
        [
            GrowthRow("exclusive-declare-delete", 10_000, reduced: 300) { bench, size in
                let client = try ownExclusiveQueues(bench, count: size)
                return {
                    for name in names(size / 10, prefix: "other") {
                        try client.ask(declareExclusive(name))
                        try client.ask(.queueDelete(QueueDelete(queue: name)))
                    }
                }
            },
            GrowthRow("exclusive-come-and-go", 10_000, reduced: 300) { bench, size in
                let owner = try ownExclusiveQueues(bench, count: size)
                return {
                    for name in names(size / 10, prefix: "other") {
                        let client = try bench.connect()
                        try client.ask(declareExclusive(name))
                        client.disconnect()
                        try bench.awaitDeletion(of: [name])
                    }
                    withExtendedLifetime(owner) {}
                }
            },
            GrowthRow("exclusive-owner-leaves", 10_000, reduced: 300) { bench, size in
                let client = try ownExclusiveQueues(bench, count: size)
                return {
                    client.disconnect()
                    try bench.awaitDeletion(of: names(size))
                }
            },
            GrowthRow("exclusive-clients-leave", 1_000, reduced: 200) { bench, size in
                let clients = try names(size).map { name in
                    let client = try bench.connect()
                    client.request(declareExclusive(name))
                    return client
                }
                for client in clients { try client.awaitAnswers() }
                return {
                    for client in clients { client.disconnect() }
                    try bench.awaitDeletion(of: names(size))
                }
            },
        ]
    }

    private static var definitions: [GrowthRow] {
        [
            GrowthRow("declare-and-bind", 10_000, reduced: 200) { bench, size in
                { _ = try bindFanout(bench, queues: size) }
            },
            GrowthRow("declare-balanced", 2_000, reduced: 300) { bench, size in
                let client = try bench.connect(channels: 100)
                let methods = names(size).map { declare($0, ["x-queue-leader-locator": .string("balanced")]) }
                return { try client.ask(methods) }
            },
            GrowthRow("one-policy", 10_000, reduced: 200) { try setPolicies(1, $0, queues: $1) },
            GrowthRow("hundred-policies", 1_000, reduced: 20) { try setPolicies(100, $0, queues: $1) },
        ]
    }

    private static func declareExclusive(_ name: String) -> Method {
        .queueDeclare(QueueDeclare(queue: name, exclusive: true))
    }

    private static func ownExclusiveQueues(_ bench: GrowthBench, count: Int) throws -> GrowthClient {
        let client = try bench.connect(channels: 100)
        try client.ask(names(count).map(declareExclusive))
        return client
    }

    /// Sets policies of which only the one with the lowest priority matches the queues.
    private static func setPolicies(_ count: Int, _ bench: GrowthBench, queues: Int) throws -> Work {
        try bench.connect(channels: 100).ask(names(queues).map { declare($0) })
        let commands = (0..<count).map { number -> TopologyCommand in
            let policy = PolicyRecord(
                kind: .user, vhost: "/", name: "policy\(number)", pattern: number == 0 ? "^q" : "^other\(number)",
                scope: .queues, definition: ["dead-letter-exchange": .string("amq.direct")], priority: Int64(number))
            return .putPolicy(policy)
        }
        return { try bench.propose(commands) }
    }
}
