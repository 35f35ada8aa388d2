import AMQP
import Primitives
import QuorumQueue
import Replication
import Topology

/// A work queue and a retry queue that dead-letter to each other. Both have a length limit and refuse what exceeds it.
///
/// A worker rejects every message until the faults end. The final phase then requires that both queues drain.
enum RetryCycle {
    private static let work = "work"
    private static let retry = "retry"
    private static let limit: Int64 = 3
    /// The number of messages that the worker rejects at once. It exceeds both limits plus the dead letters in flight.
    private static let batchSize = 32
    /// The most dead letters that a queue has in flight in seeds with a cycle. They do not count towards its length
    /// limit, so the default would hide a deadlock.
    static let deadLetterWindow: UInt32 = 8

    static let deadLetterTargets = [work: retry, retry: work]

    static func contains(_ queue: String) -> Bool { queue == work || queue == retry }

    /// Declares the queues, or lets the worker reject a batch of messages, through any node.
    static func nextStep(_ simulation: Simulation) {
        guard let process = simulation.process(simulation.anyNode), simulation.random.oneIn(12) else { return }
        process.loop(after: .zero) { [unowned simulation, unowned process] in
            guard !simulation.isDraining, let channel = process.clients.openChannel() else { return }
            let topology = process.shard.topology
            if let queue = topology.queue(work), topology.queue(retry) != nil {
                rejectBatch(at: queue, channel, simulation.queueChecker)
            } else {
                declare(retry, target: work, lifetime: 20, channel)
                declare(work, target: retry, lifetime: nil, channel)
                channel.close {}
            }
        }
    }

    private static func declare(_ name: String, target: String, lifetime: Int64?, _ channel: SimulatedChannel) {
        var arguments = QueueProfile.plain.arguments
        arguments["x-max-length"] = .int64(limit)
        arguments["x-overflow"] = .string("reject-publish")
        arguments["x-dead-letter-exchange"] = .string("")
        arguments["x-dead-letter-routing-key"] = .string(target)
        if let lifetime { arguments["x-message-ttl"] = .int64(lifetime) }
        channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments)))
    }

    /// Alternates publishes and gets, to stay within the length limit, and then rejects all the messages.
    private static func rejectBatch(at queue: QueueRecord, _ channel: SimulatedChannel, _ checker: QueueChecker) {
        let publisher = checker.newPublisher(of: queue.group)
        for _ in 0..<batchSize {
            channel.publish(BasicPublish(routingKey: work), checker.newMessage(publisher, PublishOptions()))
            channel.sendRequest(.basicGet(BasicGet(queue: work)))
        }
        channel.send(.basicNack(BasicNack(deliveryTag: 0, multiple: true, requeue: false)))
        channel.close {}
    }
}

extension Simulation {
    /// The mean time between two steps of the `RetryCycle`; nil in seeds without one.
    var retryCycle: Interval? { plant == nil || plant == .refusedLetterSettled ? plan.policies : nil }
}
