import AMQP
import Primitives
import QuorumQueue
import Replication
import Topology

/// Three failing applications. No other client uses their queues until the final phase.
///
/// - Two services share a delay queue, and the queue of one is full. The other must still get its dead letters.
/// - An ordered consumer refuses an event until the queue backs off.
/// - A worker runs all its tasks at once, and crashes on a task that is not the oldest.
///
/// `QueueModel` has the invariants for the last two.
enum FailingServices {
    private static let prefix = "service-"
    private static let delayQueue = prefix + "delay"
    private static let fullQueue = prefix + "full"
    private static let healthyQueue = prefix + "healthy"
    private static let eventsQueue = prefix + "events"
    private static let tasksQueue = prefix + "tasks"
    /// The size of a batch, which exceeds the dead-letter window. Its last message is the healthy or the poison one.
    private static let batchSize = UInt64(RetryCycle.deadLetterWindow) + 2

    private static let arguments: KeyValuePairs<String, FieldTable> = [
        fullQueue: ["x-max-length": .int64(2), "x-overflow": "reject-publish", "x-delivery-limit": .int64(-1)],
        healthyQueue: ["x-delivery-limit": .int64(-1)],
        eventsQueue: ["x-queue-type": "quorum"],
        tasksQueue: ["x-queue-type": "quorum", "x-delivery-limit": .int64(2)],
        delayQueue: ["x-message-ttl": .int64(20), "x-dead-letter-exchange": ""],
    ]

    static let deadLetterTargets = [fullQueue, healthyQueue]

    static func contains(_ queue: String) -> Bool { queue.hasPrefix(prefix) }

    static func target(of stamp: MessageStamp) -> String { stamp.number == batchSize ? healthyQueue : fullQueue }

    /// Declares the queues, or runs one of the applications, through any node.
    static func nextStep(_ simulation: Simulation) {
        guard let process = simulation.process(simulation.anyNode), simulation.random.oneIn(4) else { return }
        process.loop(after: .zero) { [unowned simulation, unowned process] in
            guard !simulation.isDraining, let channel = process.clients.openChannel() else { return }
            let topology = process.shard.topology
            let name = [delayQueue, eventsQueue, tasksQueue, tasksQueue][Int(simulation.random.next(below: 4))]
            guard let queue = topology.queue(name),
                !topology.bindings(destination: .queue(delayQueue), vhost: "/").isEmpty
            else { return declare(channel) }
            if simulation.queueChecker.models[queue.group]?.unconsumedCount ?? 0 < (name == delayQueue ? 60 : 1) {
                publish(to: queue, channel, simulation.queueChecker)
            }
            if name == delayQueue { channel.close {} } else { consume(name, channel, simulation) }
        }
    }

    /// Describes a dead letter that waits although its own target is not full.
    static func delayedDeadLetter(_ simulation: Simulation) -> String? {
        guard let queue = simulation.topology.queue(delayQueue),
            let model = simulation.queueChecker.models[queue.group]
        else { return nil }
        let stuckMessages = model.live.values.filter { $0.stamp.number == batchSize && $0.death != nil }.map(
            \.stamp.message)
        if stuckMessages.isEmpty {
            simulation.coverage.add(.blockedDeadLetter, UInt64(model.machine.contents.blockedLetters.count))
        }
        return stuckMessages.min().map { "message \($0) is still in \(queue.group), which holds \(model.description)" }
    }

    private static func declare(_ channel: SimulatedChannel) {
        for (name, arguments) in arguments {
            channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments)))
        }
        channel.sendRequest(.queueBind(QueueBind(queue: delayQueue, exchange: "amq.fanout", routingKey: "")))
        channel.close {}
    }

    private static func publish(to queue: QueueRecord, _ channel: SimulatedChannel, _ checker: QueueChecker) {
        let publisher = checker.newPublisher(of: queue.group)
        for number in 1...batchSize {
            let publish =
                queue.name == delayQueue
                ? BasicPublish(exchange: "amq.fanout", routingKey: number == batchSize ? healthyQueue : fullQueue)
                : BasicPublish(routingKey: queue.name)
            channel.publish(publish, checker.newMessage(publisher, PublishOptions()))
        }
    }

    private static func consume(_ queue: String, _ channel: SimulatedChannel, _ simulation: Simulation) {
        channel.onMethod = { [unowned channel, unowned simulation] incoming in
            guard case .basicDeliver(let delivery) = incoming.method, let stamp = MessageStamp(incoming.body)
            else { return }
            let failures = incoming.headers?["x-delivery-count"]?.integer ?? 0
            if queue == tasksQueue && stamp.number == batchSize {
                if failures > 0 { simulation.coverage.add(.poisonMessage) }
                channel.close {}
            } else if queue == eventsQueue && stamp.number == 1 && failures <= 10 {
                if failures == 10 { simulation.coverage.add(.backOff) }
                channel.send(.basicNack(BasicNack(deliveryTag: delivery.deliveryTag, multiple: false, requeue: true)))
            } else {
                channel.process.loop(after: .milliseconds(20)) { [weak channel] in
                    channel?.send(.basicAck(BasicAck(deliveryTag: delivery.deliveryTag, multiple: false)))
                }
            }
        }
        channel.sendRequest(.basicQos(BasicQos(prefetchCount: queue == eventsQueue ? 1 : UInt16(batchSize))))
        channel.sendRequest(.basicConsume(BasicConsume(queue: queue, consumerTag: queue)))
        channel.process.loop(after: .milliseconds(500)) { [weak channel] in channel?.close {} }
    }
}
