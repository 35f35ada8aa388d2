import AMQP
import AMQPClient
import Bench
import NIOCore
import Primitives

/// Consumes a storm's dead letters and records their reasons in the ledger. It lives on its event loop.
final class DeadLetterConsumer: @unchecked Sendable {
    private static let prefetch: UInt16 = 200

    private let state: StormState
    let client: AMQPProbeClient

    init(state: StormState, options: StormOptions, eventLoop: any EventLoop) {
        self.state = state
        client = AMQPProbeClient(storm: options.addresses, first: 0, name: "storm dead letters", eventLoop: eventLoop)
        client.onOpen = { self.consume(on: $0) }
    }

    private func consume(on channel: AMQPChannel) {
        client.consume(state.deadLetters, prefetch: Self.prefetch) { delivery in
            self.recordDeadLetter(Message(delivery))
            channel.ack(delivery.deliveryTag)
        }
    }

    private func recordDeadLetter(_ message: Message) {
        let stamp = message.body.withUnsafeBytes { body in state.bodies.first { $0.size == body.count }?.read(body) }
        // The newest `x-death` entry comes first.
        var death = FieldTable()
        if case .array(let deaths)? = message.properties.headers?["x-death"], case .table(let newest)? = deaths.first {
            death = newest
        }
        let queue = death["queue"]?.text
        state.ledger.recordDeadLetter(
            stamp, queue: state.queues.firstIndex { $0.name == queue }, reason: death["reason"]?.text ?? "nothing",
            at: .now())
    }
}
