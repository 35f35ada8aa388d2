import AMQP
import Primitives
import QuorumQueue
import Replication
import Topology

/// Declares and binds queues through one node, immediately publishes to them through any node, and deletes them. Some
/// deletions use `if-empty`.
final class FreshQueues {
    static let prefix = "fresh-"
    private static let limit = 4

    private unowned let simulation: Simulation
    /// The queues whose declaration and binding were confirmed to a client.
    private var names: [String] = []
    private var number = 0

    init(_ simulation: Simulation) { self.simulation = simulation }

    static func contains(_ queue: QueueRecord) -> Bool { queue.name.hasPrefix(prefix) }

    func nextStep() {
        guard let process = simulation.process(simulation.anyNode) else { return }
        process.loop(after: .zero) { [unowned self] in
            guard let channel = process.clients.openChannel() else { return }
            switch simulation.random.next(below: 10) {
            case 0..<3 where names.count < FreshQueues.limit: declare(channel, process)
            case 3..<5 where !names.isEmpty: delete(randomName, channel)
            default:
                guard !names.isEmpty else { return channel.close {} }
                publish(to: randomName, channel)
            }
        }
    }

    private var randomName: String { simulation.random.pick(from: names) }

    private func declare(_ channel: SimulatedChannel, _ process: SimulatedProcess) {
        number += 1
        let name = "\(FreshQueues.prefix)\(number)"
        channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true))) { [unowned self] _ in
            guard simulation.random.oneIn(3) else { return bind(name, channel) }
            // Nodes that are cut off meanwhile will still know the deleted queue under this name.
            process.loop(after: simulation.randomTime(.milliseconds(1), .seconds(1))) { [unowned self] in
                replace(name, channel)
            }
        }
    }

    private func replace(_ name: String, _ channel: SimulatedChannel) {
        guard let old = simulation.topology.queue(name)?.group else { return }
        simulation.trace.log("\(name), \(old), is to be replaced")
        simulation.queueChecker.deleted(old)
        channel.sendRequest(.queueDelete(QueueDelete(queue: name)))
        channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true))) { [unowned self] _ in
            simulation.coverage.add(.replacedQueue)
            bind(name, channel)
        }
    }

    private func bind(_ name: String, _ channel: SimulatedChannel) {
        channel.sendRequest(.queueBind(QueueBind(queue: name, exchange: "amq.direct", routingKey: name))) {
            [unowned self] _ in
            names.append(name)
            channel.close {}
        }
    }

    private func publish(to name: String, _ channel: SimulatedChannel) {
        let checker = simulation.queueChecker
        // The queue may have been deleted by a client that never got the answer.
        guard let group = checker.topology.queue(name)?.group else { return channel.close {} }
        simulation.coverage.add(.freshPublish)
        if simulation.random.oneIn(3) { channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, passive: true))) }
        let client = SimulatedAMQPClient(channel)
        client.onEvent = { [unowned client] event in
            switch event {
            case .returned: checker.returned(of: group)
            case .closed(let reason, let text) where reason != .unavailable:
                checker.failUnlessDeleted(group, "a publisher of \(name) lost its channel: \(text)")
            case .answered(let messages, let isStored):
                if isStored { for message in messages { checker.confirmed(message) } }
                guard client.unconfirmed.isEmpty else { return }
                channel.isAwaitingConfirms = false
                channel.close {}
            default: break
            }
        }
        channel.isAwaitingConfirms = true
        let publisher = checker.newPublisher(of: group)
        for _ in 0..<1 + simulation.random.next(below: 4) {
            let stamp = checker.newMessage(publisher, PublishOptions())
            let exchange = simulation.random.oneIn(2) ? "amq.direct" : ""
            var message = OutgoingMessage(stamp, exchange: exchange, routingKey: name)
            message.isMandatory = simulation.random.oneIn(2)
            client.publish(message)
        }
    }

    private func delete(_ name: String, _ channel: SimulatedChannel) {
        let checker = simulation.queueChecker
        guard let group = checker.topology.queue(name)?.group else { return channel.close {} }
        let isConditional = !simulation.random.oneIn(3)
        simulation.trace.log("\(name), \(group), is to be deleted" + (isConditional ? " if it is empty" : ""))
        if isConditional {
            checker.beginDeletion(of: group)
        } else {
            names.removeAll { $0 == name }
            checker.deleted(group)
        }
        channel.onMethod = { incoming in
            if case .channelClose(let close) = incoming.method, close.replyCode == ReplyCode.preconditionFailed.rawValue
            {
                self.simulation.trace.log("\(name) is kept: \(close.replyText)")
                checker.recordDeletionRefused(group)
            }
        }
        channel.sendRequest(.queueDelete(QueueDelete(queue: name, ifEmpty: isConditional))) { [unowned self] _ in
            names.removeAll { $0 == name }
            simulation.trace.log("\(name) is deleted")
            checker.checkGone(group, name)
            if isConditional {
                checker.checkDeletion(of: group)
                simulation.coverage.add(.conditionalDeletion)
            }
            checker.deleted(group)
            channel.close {}
        }
    }
}
