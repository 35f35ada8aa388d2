import AMQP
import Glibc
import Primitives
import Topology

/// Runs one scenario of so many messages, for a tool that counts instructions or allocations: the difference between
/// two counts of messages is what one message costs.
@main struct Cost {
    /// A load.
    struct Scenario {
        var queues = 1
        var window = 1_000
        var size = 1_024
        /// Where the clients are: at the leader, or at followers of it.
        var publisher = 0
        var consumer = 0
        var prefetch: UInt16 = 2_000
    }

    static let scenarios: [String: Scenario] = [
        "window-1000": Scenario(),
        "small": Scenario(size: 16),
        "followers": Scenario(window: 100, publisher: 1, consumer: 2),
        "ten-queues": Scenario(queues: 10, window: 100),
        "one-by-one": Scenario(window: 1),
        "worker": Scenario(size: 200, prefetch: 1),
    ]

    static func main() {
        // The costs are those of a server, which evaluates no assertions.
        checksInvariants = false
        let arguments = CommandLine.arguments
        do {
            if arguments.count > 1, let mode = GrowthMode(rawValue: arguments[1]) {
                return try mode.run(Array(arguments.dropFirst(2)))
            }
            guard arguments.count == 4, let count = Int(arguments[2]) else {
                print("usage: cost SCENARIO MESSAGES DIRECTORY")
                print("       cost growth-rows | growth-count DIRECTORY ROW... | growth-time DIRECTORY ROW...")
                exit(2)
            }
            if let core = PureCore(rawValue: arguments[1]) {
                try core.run(count)
            } else if arguments[1] == "rpc" {
                try call(count, directory: arguments[3])
            } else if let scenario = scenarios[arguments[1]] {
                try run(scenario, count: count, directory: arguments[3])
            } else {
                throw CostFailure("no scenario '\(arguments[1])'")
            }
        } catch {
            print("cost: \(error)")
            exit(1)
        }
    }

    /// Makes one call at a time through a durable queue, to a server on another node.
    private static func call(_ count: Int, directory: String) throws {
        let cluster = try CostCluster(directory: directory)
        let (near, far) = (cluster[NodeID(1)], cluster[NodeID(2)])
        let admin = try CostClient(of: cluster, at: near)
        try admin.ask(.queueDeclare(QueueDeclare(queue: "requests", durable: true)), "queue.declare-ok")
        try admin.ask(.queueDeclare(QueueDeclare(queue: "replies", autoDelete: true)), "queue.declare-ok")
        try cluster.run("the queues to be known") { far.topology.queue("replies", vhost: "/") != nil }
        let requests = try CostPublisher(of: cluster, at: near, to: "requests", window: 2, size: 200)
        let replies = try CostPublisher(of: cluster, at: far, to: "replies", window: 2, size: 200)
        let server = try CostConsumer(of: cluster, at: far, from: "requests", prefetch: 1)
        let caller = try CostConsumer(of: cluster, at: near, from: "replies", prefetch: 0)
        try cluster.run("all replies") {
            try replies.publish(upTo: server.received)
            try server.acknowledge()
            try caller.acknowledge()
            try requests.publish(upTo: min(count, caller.received + 1))
            return caller.received == count
        }
        print("\(count) calls")
    }

    private static func run(_ scenario: Scenario, count: Int, directory: String) throws {
        let cluster = try CostCluster(directory: directory)
        let names = (1...scenario.queues).map { "queue\($0)" }
        let admin = try CostClient(of: cluster, at: cluster[NodeID(1)])
        var publishers: [CostPublisher] = []
        var consumers: [CostConsumer] = []
        for name in names {
            try admin.ask(.queueDeclare(QueueDeclare(queue: name, durable: true)), "queue.declare-ok")
            guard let group = cluster[NodeID(1)].topology.queue(name, vhost: "/")?.group else {
                throw CostFailure("no queue \(name)")
            }
            let publishing = try cluster.node(scenario.publisher, of: group)
            let consuming = try cluster.node(scenario.consumer, of: group)
            publishers.append(
                try CostPublisher(
                    of: cluster, at: publishing, to: name, window: scenario.window, size: scenario.size))
            consumers.append(try CostConsumer(of: cluster, at: consuming, from: name, prefetch: scenario.prefetch))
        }
        let share = count / scenario.queues
        try cluster.run("all messages") {
            for publisher in publishers { try publisher.publish(upTo: share) }
            for consumer in consumers { try consumer.acknowledge() }
            return publishers.allSatisfy { $0.confirmed == share } && consumers.allSatisfy { $0.received == share }
        }
        print("\(share * scenario.queues) messages")
    }
}
