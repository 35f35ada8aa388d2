import AMQP
import Gateway
import QuorumQueue
import Topology

extension ClientChannel {
    /// Resolves an empty queue name to the queue that was declared last on this channel.
    func expand(_ name: String, method: MethodID) throws(AMQPError) -> String {
        guard gatewayChannel.access.plain(queue: name).isEmpty else { return name }
        guard !recentQueue.isEmpty else { throw AMQPError(.notFound, "no previously declared queue", method: method) }
        return recentQueue
    }

    func queueDeclare(_ declare: QueueDeclare) throws(AMQPError) {
        if declare.queue.hasPrefix(ReplyAddress.queue) { return declareReplies(declare) }
        let name = declare.passive ? try expand(declare.queue, method: QueueDeclare.id) : declare.queue
        let request = QueueRequest(
            name, durable: declare.durable, exclusive: declare.exclusive, autoDelete: declare.autoDelete,
            arguments: declare.arguments)
        ask(QueueDeclare.id) {
            declare.passive ? $0.findQueue(name, $1) : $0.declare(request, $1)
        } reply: { [self] queue in
            recentQueue = queue.record.name
            guard !declare.noWait else { return }
            // The reply repeats the name exactly as requested, because some libraries wait for that name.
            let name = gatewayChannel.access.plain(queue: declare.queue) == recentQueue ? declare.queue : recentQueue
            send(
                .queueDeclareOk(
                    QueueDeclareOk(
                        queue: name, messageCount: UInt32(clamping: queue.counts.ready),
                        consumerCount: UInt32(clamping: queue.counts.consumers))))
        }
    }

    func queueBind(_ bind: QueueBind) throws(AMQPError) {
        let binding = try binding(bind.exchange, to: bind.queue, bind.routingKey, bind.arguments, method: QueueBind.id)
        ask(QueueBind.id) {
            $0.bind(binding, $1)
        } reply: { [self] in
            if !bind.noWait { send(.queueBindOk(QueueBindOk())) }
        }
    }

    func queueUnbind(_ unbind: QueueUnbind) throws(AMQPError) {
        let binding = try binding(
            unbind.exchange, to: unbind.queue, unbind.routingKey, unbind.arguments, method: QueueUnbind.id)
        ask(QueueUnbind.id) {
            $0.unbind(binding, $1)
        } reply: { [self] in
            send(.queueUnbindOk(QueueUnbindOk()))
        }
    }

    private func binding(
        _ exchange: String, to name: String, _ key: String, _ arguments: FieldTable, method: MethodID
    ) throws(AMQPError) -> Binding {
        let queue = try expand(name, method: method)
        // If the queue name and the key are both empty, both default to the last declared queue's name.
        return binding(exchange, to: .queue(queue), queue != name && key.isEmpty ? queue : key, arguments)
    }

    func queuePurge(_ purge: QueuePurge) throws(AMQPError) {
        let name = try expand(purge.queue, method: QueuePurge.id)
        ask(QueuePurge.id) {
            $0.perform(.purge, on: name, $1)
        } reply: { [self] count in
            if !purge.noWait { send(.queuePurgeOk(QueuePurgeOk(messageCount: UInt32(clamping: count)))) }
        }
    }

    func queueDelete(_ delete: QueueDelete) throws(AMQPError) {
        let name = try expand(delete.queue, method: QueueDelete.id)
        let conditions = SealConditions(ifEmpty: delete.ifEmpty, ifUnused: delete.ifUnused)
        deferredCancels = []
        ask(QueueDelete.id) {
            $0.deleteQueue(name, conditions, $1)
        } reply: { [self] ready in
            // As in RabbitMQ, deleting a queue that does not exist succeeds.
            if !delete.noWait { send(.queueDeleteOk(QueueDeleteOk(messageCount: UInt32(clamping: ready ?? 0)))) }
            for tag in deferredCancels.take() ?? [] { notifyCancel(tag) }
        }
    }
}
