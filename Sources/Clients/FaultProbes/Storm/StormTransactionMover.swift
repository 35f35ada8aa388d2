import AMQP
import AMQPClient
import Bench
import Primitives

/// Moves the messages of one queue to another in transactions, some of which it rolls back first. After a lost
/// connection it moves to the next node. It lives on its event loop.
final class StormTransactionMover: @unchecked Sendable {
    /// The `type` property of messages that may have been moved before.
    private static let repeatedType = "repeated"
    private static let prefetch: UInt16 = 50
    private static let rollbackOneIn: UInt64 = 10

    private let firstMoveRoute: PublishRoute
    private let repeatedRoute: PublishRoute
    private var random: SeededRandom
    let client: LoadClient

    private var batch: [Message] = []
    private var isInProgress = false

    init(from source: String, to target: String, among clients: StormClients) throws(ClientError) {
        var properties = BasicProperties()
        properties.deliveryMode = 2
        firstMoveRoute = try PublishRoute(routingKey: target, properties: properties)
        properties.type = Self.repeatedType
        repeatedRoute = try PublishRoute(routingKey: target, properties: properties)
        random = SeededRandom(seed: clients.options.seed)
        client = LoadClient(clients.plan("carrier", first: 1), of: clients.load)
        client.onReady = { [self] in
            guard let channel = client.channel else { return }
            channel.call(.txSelect(TxSelect()), expecting: TxSelectOk.id) { _ in }
            channel.qos(prefetchCount: Self.prefetch) { _ in }
            channel.consume(
                source, options: ConsumeOptions(), deliver: { [self] in batch.append(Message($0)) },
                cancelled: { [self] in client.drop("the server cancelled the consumer") }, completion: { _ in })
        }
        client.onLoss = { [self] _ in (batch, isInProgress) = ([], false) }
        client.onTick = { [self] in moveBatch() }
    }

    static func isRepeated(_ arrival: Arrival) -> Bool {
        arrival.properties.flatMap { try? BasicProperties(decoding: $0) }?.type == repeatedType
    }

    private func moveBatch() {
        guard !isInProgress, !batch.isEmpty, let channel = client.channel, channel.isOpen else { return }
        let messages = batch
        batch = []
        isInProgress = true
        write(messages, on: channel)
        if random.oneIn(Self.rollbackOneIn) {
            channel.call(.txRollback(TxRollback()), expecting: TxRollbackOk.id) { _ in }
            write(messages, on: channel)
        }
        channel.call(.txCommit(TxCommit()), expecting: TxCommitOk.id) { [self] _ in
            if channel === client.channel { isInProgress = false }
        }
        channel.flush()
    }

    private func write(_ messages: [Message], on channel: AMQPChannel) {
        for message in messages {
            message.body.withUnsafeBytes { body in
                _ = channel.publish(message.redelivered ? repeatedRoute : firstMoveRoute, body: body)
            }
            channel.ack(message.deliveryTag)
        }
    }
}
