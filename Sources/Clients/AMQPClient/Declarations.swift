package import AMQP

/// The exchanges, queues and bindings that a client has declared and not deleted. Recovery declares them again.
package struct Declarations {
    private var exchanges: [String: ExchangeDeclare] = [:]
    private var queues: [String: QueueDeclare] = [:]
    private var queueBindings: Set<QueueBind> = []
    private var exchangeBindings: Set<ExchangeBind> = []

    package init() {}

    /// The declarations in dependency order: exchanges and queues before their bindings.
    package var methods: [Method] {
        exchanges.values.map(Method.exchangeDeclare) + queues.values.map(Method.queueDeclare)
            + exchangeBindings.map(Method.exchangeBind) + queueBindings.map(Method.queueBind)
    }

    package mutating func record(_ method: Method) {
        switch method {
        case .exchangeDeclare(let declare) where !declare.passive: exchanges[declare.exchange] = declare
        case .queueDeclare(let declare) where !declare.passive: queues[declare.queue] = declare
        case .queueBind(let bind): queueBindings.insert(bind)
        case .exchangeBind(let bind): exchangeBindings.insert(bind)
        case .queueDelete(let delete): forget(queue: delete.queue)
        case .exchangeDelete(let delete): forget(exchange: delete.exchange)
        case .queueUnbind(let old):
            queueBindings.remove(
                QueueBind(
                    queue: old.queue, exchange: old.exchange, routingKey: old.routingKey, arguments: old.arguments))
            forgetIfAutoDeleted(from: old.exchange)
        case .exchangeUnbind(let old):
            exchangeBindings.remove(
                ExchangeBind(
                    destination: old.destination, source: old.source, routingKey: old.routingKey,
                    arguments: old.arguments))
            forgetIfAutoDeleted(from: old.source)
        default: break
        }
    }

    /// Call when the client's last consumer of a queue has ended. An auto-delete queue is then not declared again.
    package mutating func abandon(queue: String) {
        if queues[queue]?.autoDelete == true { forget(queue: queue) }
    }

    private mutating func forget(queue: String) {
        queues[queue] = nil
        let removedBindings = queueBindings.filter { $0.queue == queue }
        queueBindings.subtract(removedBindings)
        for binding in removedBindings { forgetIfAutoDeleted(from: binding.exchange) }
    }

    private mutating func forget(exchange: String) {
        exchanges[exchange] = nil
        queueBindings = queueBindings.filter { $0.exchange != exchange }
        let removedBindings = exchangeBindings.filter { $0.source == exchange || $0.destination == exchange }
        exchangeBindings.subtract(removedBindings)
        for binding in removedBindings { forgetIfAutoDeleted(from: binding.source) }
    }

    private mutating func forgetIfAutoDeleted(from exchange: String) {
        guard exchanges[exchange]?.autoDelete == true, !queueBindings.contains(where: { $0.exchange == exchange }),
            !exchangeBindings.contains(where: { $0.source == exchange })
        else { return }
        forget(exchange: exchange)
    }
}
