import AMQP
import AMQPClient
import Bench
import NIOCore
import Primitives

/// Consumes a storm's dead letters and records their reasons in the ledger. It lives on its event loop.
final class DeadLetterConsumer: @unchecked Sendable {
    private static let prefetch: UInt16 = 200

    private let board: StormState
    let client: AMQPProbeClient

    init(board: StormState, options: StormOptions, eventLoop: any EventLoop) {
        self.board = board
        client = AMQPProbeClient(storm: options.addresses, first: 0, name: "storm dead letters", eventLoop: eventLoop)
        client.onOpen = { self.consume(on: $0) }
    }

    private func consume(on channel: AMQPChannel) {
        client.consume(board.deadLetters, prefetch: Self.prefetch) { delivery in
            self.noteDeadLetter(Message(delivery))
            channel.ack(delivery.deliveryTag)
        }
    }

    private func noteDeadLetter(_ message: Message) {
        let stamp = message.body.withUnsafeBytes { body in
            board.bodies.first { $0.size == body.count }?.read(body)
        }
        // The newest `x-death` entry comes first.
        var death = FieldTable()
        if case .array(let deaths)? = message.properties.headers?["x-death"], case .table(let newest)? = deaths.first {
            death = newest
        }
        let queue = death["queue"]?.text
        board.ledger.noteDeadLetter(
            stamp, queue: board.queues.firstIndex { $0.name == queue }, reason: death["reason"]?.text ?? "nothing",
            at: .now())
    }
}
