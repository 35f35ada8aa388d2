import AMQP
import Primitives
import QuorumQueue
import Topology

/// A client that moves messages between queues in transactions: it publishes a copy and acknowledges the original.
final class QueueMover {
    private unowned let pool: ClientPool
    private let channel: SimulatedChannel
    private let target: QueueRecord
    private let publisher: UInt64
    private var simulation: Simulation { pool.simulation }
    private var checker: QueueChecker { simulation.queueChecker }

    private var pendingDeliveries: [(tag: UInt64, message: UInt64)] = []
    private var isCommitting = false
    private var copies: [UInt64] = []
    private var originals: [UInt64] = []

    init(_ pool: ClientPool, _ channel: SimulatedChannel, from source: QueueRecord, to target: QueueRecord) {
        self.pool = pool
        self.channel = channel
        self.target = target
        publisher = pool.simulation.queueChecker.newPublisher(of: target.group)
        channel.onMethod = { [unowned self] in handle($0, source) }
        channel.sendRequest(.txSelect(TxSelect()))
        channel.sendRequest(.basicQos(BasicQos(prefetchCount: 16)))
        channel.sendRequest(.basicConsume(BasicConsume(queue: source.name, consumerTag: "mover")))
    }

    var isOpen: Bool { channel.isOpen }
    var isSettled: Bool { channel.isSettled && pendingDeliveries.isEmpty }

    private func handle(_ incoming: ReceivedMethod, _ source: QueueRecord) {
        switch incoming.method {
        case .basicDeliver(let deliver):
            let consumer = SimulatedConsumer("mover", prefetch: 16)
            checker.delivered(
                source.group, by: pool.process, consumer, isRedelivered: deliver.redelivered, incoming.body)
            guard let stamp = MessageStamp(incoming.body),
                let message = checker.message(stamp, in: source.group, getsDeadLetters: false)
            else { return }
            pendingDeliveries.append((deliver.deliveryTag, message))
            let wait = Interval(nanoseconds: pool.random.next(below: 20_000_000))
            pool.process.loop(after: wait) { [weak self] in self?.move() }
        case .basicCancel: checker.failUnlessDeleted(source.group, "the mover of \(source.name) was cancelled")
        case .channelClose(let close):
            pool.forget(self)
            if close.replyText.contains("partial tx") || close.replyText.contains("has been requeued") {
                return checkFailedCommit(close.replyText, source)
            }
            guard close.replyCode != ReplyCode.internalError.rawValue else { return }
            checker.failUnlessDeleted(source.group, "a mover's channel was closed: \(close.replyText)")
        default: break
        }
    }

    private func checkFailedCommit(_ text: String, _ source: QueueRecord) {
        // A queue gives the messages of an unreachable node to other consumers, and replaces its single active one.
        if text.contains("replaced a consumer") || text.contains("has been requeued"),
            let model = checker.models[source.group],
            model.rules.singleActiveConsumer
                || model.records.reclaimed[pool.process.node]?.isDisjoint(with: originals) == false
        {
            return
        }
        simulation.refusals.refused(copies, by: pool.process, isLeaving: false)
    }

    /// Moves some waiting messages in one transaction, which is sometimes rolled back.
    private func move() {
        guard channel.isOpen, !isCommitting, !pendingDeliveries.isEmpty else { return }
        isCommitting = true
        let count = min(pendingDeliveries.count, Int(1 + pool.random.next(below: 4)))
        let isRollback = !simulation.isDraining && pool.random.oneIn(8)
        copies = []
        originals = pendingDeliveries.prefix(count).map(\.message)
        for (tag, message) in pendingDeliveries.prefix(count) {
            let stamp = checker.newMessage(publisher, PublishOptions())
            copies.append(stamp.message)
            if isRollback {
                checker.recordRolledBack(stamp.message)
            } else {
                checker.copied(message, as: stamp.message)
            }
            channel.publish(BasicPublish(routingKey: target.name), stamp)
            channel.send(.basicAck(BasicAck(deliveryTag: tag)))
        }
        guard !isRollback else {
            return channel.sendRequest(.txRollback(TxRollback())) { [unowned self] _ in
                isCommitting = false
                move()
            }
        }
        pendingDeliveries.removeFirst(count)
        channel.sendRequest(.txCommit(TxCommit())) { [unowned self] _ in
            isCommitting = false
            for copy in copies { checker.confirmed(copy) }
            simulation.coverage.add(.transaction)
            move()
        }
    }
}
