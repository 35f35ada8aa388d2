import AMQP
import Gateway
import QuorumQueue
import Topology

extension ClientChannel {
    func resolveQueueName(_ name: String, method: MethodID) throws(AMQPError) -> String {
        guard gatewayChannel.access.normalizedName(queue: name).isEmpty else { return name }
        guard !lastDeclaredQueue.isEmpty else {
            throw AMQPError(.notFound, "no previously declared queue", method: method)
        }
        return lastDeclaredQueue
    }

    func queueDeclare(_ declare: QueueDeclare) throws(AMQPError) {
        if declare.queue.hasPrefix(ReplyAddress.queue) { return declareReplies(declare) }
        let name = declare.passive ? try resolveQueueName(declare.queue, method: QueueDeclare.id) : declare.queue
        let request = QueueRequest(
            name, durable: declare.durable, exclusive: declare.exclusive, autoDelete: declare.autoDelete,
            arguments: declare.arguments)
        runOperation(QueueDeclare.id) {
            declare.passive ? $0.findQueue(name, $1) : $0.declare(request, $1)
        } reply: { [self] queue in
            lastDeclaredQueue = queue.record.name
            guard !declare.noWait else { return }
            // The reply repeats the name exactly as requested, because some libraries wait for that name.
            let name =
                gatewayChannel.access.normalizedName(queue: declare.queue) == lastDeclaredQueue
                ? declare.queue : lastDeclaredQueue
            send(
                .queueDeclareOk(
                    QueueDeclareOk(
                        queue: name, messageCount: UInt32(clamping: queue.counts.ready),
                        consumerCount: UInt32(clamping: queue.counts.consumers))))
        }
    }

    func queueBind(_ bind: QueueBind) throws(AMQPError) {
        let binding = try binding(bind.exchange, to: bind.queue, bind.routingKey, bind.arguments, method: QueueBind.id)
        runOperation(QueueBind.id) {
            $0.bind(binding, $1)
        } reply: { [self] in
            if !bind.noWait { send(.queueBindOk(QueueBindOk())) }
        }
    }

    func queueUnbind(_ unbind: QueueUnbind) throws(AMQPError) {
        let binding = try binding(
            unbind.exchange, to: unbind.queue, unbind.routingKey, unbind.arguments, method: QueueUnbind.id)
        runOperation(QueueUnbind.id) {
            $0.unbind(binding, $1)
        } reply: { [self] in
            send(.queueUnbindOk(QueueUnbindOk()))
        }
    }

    private func binding(
        _ exchange: String, to name: String, _ key: String, _ arguments: FieldTable, method: MethodID
    ) throws(AMQPError) -> Binding {
        let queue = try resolveQueueName(name, method: method)
        // If the queue name and the key are both empty, both default to the last declared queue's name.
        return binding(exchange, to: .queue(queue), queue != name && key.isEmpty ? queue : key, arguments)
    }

    func queuePurge(_ purge: QueuePurge) throws(AMQPError) {
        let name = try resolveQueueName(purge.queue, method: QueuePurge.id)
        runOperation(QueuePurge.id) {
            $0.perform(.purge, on: name, $1)
        } reply: { [self] count in
            if !purge.noWait { send(.queuePurgeOk(QueuePurgeOk(messageCount: UInt32(clamping: count)))) }
        }
    }

    func queueDelete(_ delete: QueueDelete) throws(AMQPError) {
        let name = try resolveQueueName(delete.queue, method: QueueDelete.id)
        let conditions = SealConditions(ifEmpty: delete.ifEmpty, ifUnused: delete.ifUnused)
        deferredCancels = []
        runOperation(QueueDelete.id) {
            $0.deleteQueue(name, conditions, $1)
        } reply: { [self] ready in
            // As in RabbitMQ, deleting a queue that does not exist succeeds.
            if !delete.noWait { send(.queueDeleteOk(QueueDeleteOk(messageCount: UInt32(clamping: ready ?? 0)))) }
            for tag in deferredCancels.take() ?? [] { notifyCancel(tag) }
        }
    }
}
