import AMQP
import Primitives
import QuorumQueue
import Replication
import Topology

/// Checks that a binding change is in effect on every node and event loop once it is answered.
///
/// Each round binds two queues with a new routing key, and unbinds them again. As soon as the second queue's binding or
/// unbinding is answered, a message is published through some node. It has to reach that queue exactly if the queue is
/// bound. The first queue keeps the route from being empty, which would make the broker confirm its metadata first.
/// Some rounds cut a node off before the binding, and publish through that node.
final class BindingRounds: SimulationComponent {
    private static let first = FreshQueues.prefix + "first"
    private static let second = FreshQueues.prefix + "second"
    private static let exchange = "amq.direct"
    /// After this time a node answers a change without waiting for the others.
    private static let answerTimeout = Interval.seconds(1)
    /// After this time a round that has lost its channel or its node is abandoned.
    private static let roundTimeout = Interval.seconds(5)

    unowned let simulation: Simulation
    private var round = 0
    private var nextRound = Instant.zero

    init(_ simulation: Simulation) { self.simulation = simulation }

    func nextStep() {
        guard now >= nextRound, simulation.isUndisturbed, let process = simulation.process(anyNode) else { return }
        process.loop(after: .zero) { [self] in
            guard let channel = process.clients.openChannel() else { return }
            round += 1
            nextRound = now + BindingRounds.roundTimeout
            run(key: "round-\(round)", on: channel)
        }
    }

    private func run(key: String, on channel: SimulatedChannel) {
        let first = BindingRounds.first
        let second = BindingRounds.second
        let exchange = BindingRounds.exchange
        for name in [first, second] where topology.queue(name) == nil {
            channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true)))
        }
        channel.sendRequest(.queueBind(QueueBind(queue: first, exchange: exchange, routingKey: key))) { [self] _ in
            setBinding(true, key: key, on: channel) { [self] in
                setBinding(false, key: key, on: channel) { [self] in
                    channel.sendRequest(.queueUnbind(QueueUnbind(queue: first, exchange: exchange, routingKey: key)))
                    channel.close { [self] in nextRound = .zero }
                }
            }
        }
    }

    /// Binds or unbinds the second queue, and checks the effect before it calls `next`.
    private func setBinding(_ isBound: Bool, key: String, on channel: SimulatedChannel, next: @escaping () -> Void) {
        let queue = BindingRounds.second
        let exchange = BindingRounds.exchange
        let method: Method =
            isBound
            ? .queueBind(QueueBind(queue: queue, exchange: exchange, routingKey: key))
            : .queueUnbind(QueueUnbind(queue: queue, exchange: exchange, routingKey: key))
        let requestedAt = now
        let isolatedNode = isBound ? isolateNode(otherThan: channel.process.node) : nil
        channel.sendRequest(method) { [self] _ in
            let mustHold = isolatedNode != nil || holdsEverywhere(requestedAt: requestedAt)
            guard mustHold, let process = simulation.process(isolatedNode ?? anyNode) else { return next() }
            process.loop(after: .zero) { [self] in
                publish(key: key, through: process, expecting: isBound) {
                    if channel.isOpen { channel.process.loop(after: .zero, next) }
                }
            }
        }
    }

    /// In some rounds, partitions a node for less or more than the rest of its metadata lease, and returns the node.
    private func isolateNode(otherThan bindingNode: NodeID) -> NodeID? {
        let isPlanted = plant == .boundBeforeFence || plant == .staleRouteConfirmed
        guard isPlanted || plant == nil && simulation.size == 5 && round % 8 == 3,
            hasFaults, simulation.isUndisturbed, now >= faults.pausedUntil,
            let node = pick(nodes.filter { $0 != bindingNode })
        else { return nil }
        let hasLongLease = simulation.process(node).map { $0.shard.failureTimeout >= .seconds(1) } ?? false
        let shortPartitionMilliseconds: UInt64 = hasLongLease ? 1_000 : 270
        faults.cutOff([node], for: .milliseconds(random.oneIn(2) ? shortPartitionMilliseconds : 3_500))
        return node
    }

    /// Whether a reply that arrives now must hold on all nodes. It need not if a node was unreachable or slow.
    private func holdsEverywhere(requestedAt: Instant) -> Bool {
        now - requestedAt < BindingRounds.answerTimeout && simulation.isUndisturbed
            && nodes.allSatisfy { a in nodes.allSatisfy { b in a >= b || network.isStable(a, b, since: requestedAt) } }
    }

    private func publish(
        key: String, through process: SimulatedProcess, expecting isBound: Bool, next: @escaping () -> Void
    ) {
        let checker = queueChecker
        guard let first = checker.topology.queue(BindingRounds.first)?.group,
            let second = checker.topology.queue(BindingRounds.second)?.group,
            let channel = process.clients.openChannel()
        else { return next() }
        let stamp = checker.newMessage(checker.newPublisher(of: first), PublishOptions(), andTo: [second])
        let client = SimulatedAMQPClient(channel)
        client.onEvent = { [self, unowned channel] event in
            guard case .answered(_, let isStored) = event else { return }
            if isStored { check(stamp, in: second, expecting: isBound, through: channel.process.node) }
            channel.isAwaitingConfirms = false
            channel.close {}
            next()
        }
        channel.isAwaitingConfirms = true
        client.publish(OutgoingMessage(stamp, exchange: BindingRounds.exchange, routingKey: key))
    }

    /// Checks a confirmed message against the second queue's log. That queue's copy has the next message number.
    private func check(_ stamp: MessageStamp, in queue: GroupID, expecting isBound: Bool, through node: NodeID) {
        simulation.coverage.add(.publishAfterAnswer)
        let isStored = queueChecker.models[queue]?.outcomes[stamp.message + 1] != nil
        guard isStored != isBound else { return }
        let event = isBound ? "missed \(queue) after bind-ok" : "reached \(queue) after unbind-ok"
        fail("answers hold", "message \(stamp.message), published through \(node), \(event)")
    }
}
