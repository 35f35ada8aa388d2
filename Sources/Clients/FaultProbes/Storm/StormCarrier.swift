import AMQP
import AMQPClient
import NIOCore
import Primitives

/// Carries the messages of a queue to another one in transactions, some of which it rolls back first. When its
/// connection is lost it connects to the next node. It lives on its event loop.
final class StormCarrier: @unchecked Sendable {
    /// The type of messages that may have been carried before.
    private static let repeated = "repeated"
    private static let prefetch: UInt16 = 50
    /// One transaction in so many is rolled back, and made again.
    private static let undoneOneIn: UInt64 = 10

    private let first: PublishRoute
    private let again: PublishRoute
    private var random: SeededRandom
    let link: ClientLink

    /// Deliveries for the next transaction.
    private var load: [Message] = []
    private var isUnderWay = false

    init(from source: String, to target: String, options: StormOptions, eventLoop: any EventLoop) throws(ClientError) {
        var properties = BasicProperties()
        properties.deliveryMode = 2
        first = try PublishRoute(routingKey: target, properties: properties)
        properties.type = Self.repeated
        again = try PublishRoute(routingKey: target, properties: properties)
        random = SeededRandom(seed: options.seed)
        link = ClientLink(storm: options.addresses, first: 1, name: "storm carrier", eventLoop: eventLoop)
        link.onOpen = { channel in
            channel.call(.txSelect(TxSelect()), expecting: TxSelectOk.id, then: self.link.then())
            self.link.consume(source, prefetch: Self.prefetch, deliver: { self.load.append(Message($0)) })
        }
        link.onLoss = {
            self.load = []
            self.isUnderWay = false
        }
        link.onTick = { self.carry() }
    }

    /// Whether a delivery says that its message may have come before.
    static func isRepeated(_ delivery: Delivery) -> Bool {
        (try? BasicProperties(decoding: delivery.properties))?.type == repeated
    }

    private func carry() {
        guard !isUnderWay, !load.isEmpty, let channel = link.channel, channel.isOpen else { return }
        let messages = load
        load = []
        isUnderWay = true
        write(messages, on: channel)
        if random.oneIn(Self.undoneOneIn) {
            channel.call(.txRollback(TxRollback()), expecting: TxRollbackOk.id, then: link.then())
            write(messages, on: channel)
        }
        channel.call(.txCommit(TxCommit()), expecting: TxCommitOk.id, then: link.then { self.isUnderWay = false })
        channel.flush()
    }

    private func write(_ messages: [Message], on channel: AMQPChannel) {
        for message in messages {
            message.body.withUnsafeBytes { body in
                _ = channel.publish(message.redelivered ? again : first, body: body)
            }
            channel.ack(message.deliveryTag)
        }
    }
}
