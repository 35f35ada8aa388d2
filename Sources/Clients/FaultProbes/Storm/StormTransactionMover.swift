import AMQP
import AMQPClient
import NIOCore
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
    let client: AMQPProbeClient

    private var batch: [Message] = []
    private var isInProgress = false

    init(from source: String, to target: String, options: StormOptions, eventLoop: any EventLoop) throws(ClientError) {
        var properties = BasicProperties()
        properties.deliveryMode = 2
        firstMoveRoute = try PublishRoute(routingKey: target, properties: properties)
        properties.type = Self.repeatedType
        repeatedRoute = try PublishRoute(routingKey: target, properties: properties)
        random = SeededRandom(seed: options.seed)
        client = AMQPProbeClient(storm: options.addresses, first: 1, name: "storm carrier", eventLoop: eventLoop)
        client.onOpen = { channel in
            channel.call(.txSelect(TxSelect()), expecting: TxSelectOk.id, then: self.client.then())
            self.client.consume(source, prefetch: Self.prefetch, deliver: { self.batch.append(Message($0)) })
        }
        client.onConnectionLoss = {
            self.batch = []
            self.isInProgress = false
        }
        client.onTick = { self.moveBatch() }
    }

    static func isRepeated(_ delivery: Delivery) -> Bool {
        (try? BasicProperties(decoding: delivery.properties))?.type == repeatedType
    }

    private func moveBatch() {
        guard !isInProgress, !batch.isEmpty, let channel = client.channel, channel.isOpen else { return }
        let messages = batch
        batch = []
        isInProgress = true
        write(messages, on: channel)
        if random.oneIn(Self.rollbackOneIn) {
            channel.call(.txRollback(TxRollback()), expecting: TxRollbackOk.id, then: client.then())
            write(messages, on: channel)
        }
        channel.call(.txCommit(TxCommit()), expecting: TxCommitOk.id, then: client.then { self.isInProgress = false })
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
