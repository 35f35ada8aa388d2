import AMQP
import Primitives

/// The consumer of a durable queue of the `Tenant`. It acknowledges at once, and moves when its node fails.
final class QueueReader {
    let inbox: Inbox
    var onDelivery: (MessageStamp, ReceivedMethod, SimulatedChannel) -> Void = { _, _, _ in }
    private weak var channel: SimulatedChannel?

    init(_ queue: String) { inbox = Inbox(queue) }

    func declaration(_ arguments: FieldTable = [:]) -> Method {
        var arguments = arguments
        arguments["x-delivery-limit"] = .int64(-1)
        return .queueDeclare(QueueDeclare(queue: inbox.name, durable: true, arguments: arguments))
    }

    func binding(to exchange: String, key: String = "", arguments: FieldTable = [:]) -> Method {
        .queueBind(QueueBind(queue: inbox.name, exchange: exchange, routingKey: key, arguments: arguments))
    }

    func subscribe(through process: SimulatedProcess, _ tenant: Tenant, _ ledger: DeliveryLedger) {
        guard channel?.isOpen != true, let channel = tenant.connect(to: process)?.openChannel() else { return }
        self.channel = channel
        channel.onMethod = { [unowned self, unowned channel] incoming in
            guard case .basicDeliver(let delivery) = incoming.method,
                let stamp = ledger.received(incoming.body, in: inbox, isRedelivered: delivery.redelivered)
            else { return }
            onDelivery(stamp, incoming, channel)
            channel.send(.basicAck(BasicAck(deliveryTag: delivery.deliveryTag)))
        }
        channel.sendRequest(.basicQos(BasicQos(prefetchCount: 16)))
        channel.sendRequest(.basicConsume(BasicConsume(queue: inbox.name, consumerTag: inbox.name)))
    }
}
