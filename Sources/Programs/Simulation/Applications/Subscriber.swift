import AMQP
import Primitives
import Replication
import Topology

/// A client with an exclusive or auto-delete queue on a fanout exchange. When its node dies, it declares the same queue
/// through another node, and the name must be free.
final class Subscriber {
    static let exchange = "amq.fanout"

    private struct Subscription {
        let inbox: Inbox
        let queue: GroupID
        let boundAt: LogIndex
    }

    private unowned let tenant: Tenant
    private unowned let ledger: DeliveryLedger
    private let number: Int
    /// Part of the queue's name. It changes when the client leaves, because the old name stays locked for a moment.
    private var generation = 0
    private var connection: SimulatedConnection?
    /// Retained, because its connection refers to it.
    private(set) var process: SimulatedProcess?
    private var subscription: Subscription?
    private var simulation: Simulation { tenant.simulation }

    init(_ number: Int, _ tenant: Tenant, _ ledger: DeliveryLedger) {
        self.number = number
        self.tenant = tenant
        self.ledger = ledger
    }

    var name: String { "subscriber-\(number)-\(generation)" }
    var isSubscribed: Bool { subscription.map { !$0.inbox.isLost() } ?? false }

    /// The subscriber's inbox, if the publisher's node knows its binding.
    func inbox(seenFrom publisher: SimulatedProcess) -> Inbox? {
        subscription.flatMap { isSubscribed && publisher.broker.oldestApplied >= $0.boundAt ? $0.inbox : nil }
    }

    func leave() {
        guard let process, process.isAlive, let connection = connection.take() else { return }
        (subscription, self.process) = (nil, nil)
        generation += 1
        process.loop(after: .zero) { connection.leave() }
    }

    func subscribe(through process: SimulatedProcess) {
        // The cluster deletes the queue of a node that was silent for too long.
        if let subscription, tenant.topology.queue(group: subscription.queue) == nil { leave() }
        guard self.process?.isAlive != true, let connection = tenant.connect(to: process) else { return }
        let (name, isRedeclared) = (name, self.process != nil)
        (self.connection, self.process, subscription) = (connection, process, nil)
        simulation.trace.log("\(name) is declared through \(process.node)")
        let channel = connection.openChannel()
        let inbox = Inbox(name)
        var newestByPublisher: [UInt64: UInt64] = [:]
        channel.onMethod = { [unowned self, weak connection] incoming in
            guard connection != nil, connection === self.connection else { return }
            if case .channelClose(let close) = incoming.method, close.replyCode == ReplyCode.resourceLocked.rawValue {
                let placement = tenant.queue(name).map { "\($0.placement)" } ?? "gone"
                simulation.fail(
                    "exclusive queues are freed", "\(process.node) says that \(name) is locked; it is \(placement)")
            }
            guard case .basicDeliver(let delivery) = incoming.method else { return leave() }
            guard let stamp = ledger.received(incoming.body, in: inbox, isRedelivered: delivery.redelivered),
                delivery.exchange == Self.exchange
            else { return }
            simulation.coverage.add(.broadcastMessage)
            let previous = newestByPublisher.updateValue(stamp.number, forKey: stamp.publisher) ?? 0
            if previous > stamp.number && !inbox.mayGetTwice(stamp.message) {
                simulation.fail("FIFO", "\(name) got message \(stamp.number) after \(previous)")
            }
        }
        let isExclusive = number.isMultiple(of: 2)
        channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, exclusive: isExclusive, autoDelete: !isExclusive)))
        {
            [unowned self, unowned process] _ in
            checkOwner(of: name, process)
        }
        channel.sendRequest(.queueBind(QueueBind(queue: name, exchange: Self.exchange)))
        // A temporary queue makes the delayed exchange keep a copy of each message.
        if number.isMultiple(of: 3) {
            channel.sendRequest(
                .queueBind(QueueBind(queue: name, exchange: DelayedMessages.exchange, routingKey: DelayedMessages.key)))
        }
        channel.sendRequest(.basicConsume(BasicConsume(queue: name, consumerTag: name, noAck: true))) {
            [unowned self, weak connection] _ in
            guard connection != nil, connection === self.connection else { return }
            if isRedeclared { simulation.coverage.add(.retakenQueue) }
            recordSubscription(inbox)
        }
    }

    /// Checks that the declaration has created a new queue, instead of returning the one that died with its node.
    private func checkOwner(of name: String, _ process: SimulatedProcess) {
        guard case .transient(let owner, let incarnation, _)? = tenant.queue(name)?.placement,
            owner != process.node || incarnation != process.shard.incarnation
        else { return }
        simulation.fail("exclusive queues are freed", "\(process.node) has declared \(name), which died with \(owner)")
    }

    private func recordSubscription(_ inbox: Inbox) {
        guard let queue = tenant.queue(name)?.group else { return leave() }
        subscription = Subscription(inbox: inbox, queue: queue, boundAt: tenant.topology.lastApplied)
        inbox.isLost = { [unowned self, unowned inbox] in
            subscription?.inbox !== inbox || process?.isAlive != true || tenant.topology.queue(group: queue) == nil
        }
        inbox.mayGetTwice = { [unowned tenant] _ in tenant.replayedQueues.contains(queue) }
    }
}
