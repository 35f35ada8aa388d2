import AMQPClient
import Bench
import NIOCore
import Primitives

/// Consumes with manual acks, each message on its own. It lives on its event loop.
final class FailoverConsumer: @unchecked Sendable {
    private let board: TrialBoard
    let link: ClientLink

    /// It consumes.
    private(set) var isReady = false
    /// The last delivery, or the consumer's start.
    private var lastHeard = Instant.zero
    /// Connections on which it consumed.
    private(set) var connections = 0

    init(board: TrialBoard, addresses: [ClientSettings], options: FailoverOptions, eventLoop: any EventLoop) {
        self.board = board
        link = ClientLink(
            addresses: addresses, retryMilliseconds: FailoverPublisher.retryMilliseconds, eventLoop: eventLoop)
        link.onOpen = { self.consume(on: $0, prefetch: options.prefetch) }
        link.onLoss = { self.isReady = false }
        if options.clients == .leader { link.onTick = { self.watch(patience: Interval(inSeconds: options.patience)) } }
    }

    private func consume(on channel: AMQPChannel, prefetch: UInt16) {
        link.consume(board.queue, prefetch: prefetch) { delivery in
            let now = Instant.now()
            self.lastHeard = now
            self.board.ledger.deliver(self.board.body.read(delivery.body), redelivered: delivery.redelivered, at: now)
            channel.ack(delivery.deliveryTag)
        } started: {
            self.isReady = true
            self.connections += 1
            self.lastHeard = .now()
        }
    }

    /// Gives the connection up when nothing comes on it although messages are sent.
    private func watch(patience: Interval) {
        if !board.isFlowing {
            lastHeard = .now()
        } else if isReady && Instant.now() - lastHeard > patience {
            link.drop("no delivery for \(patience.text) ms")
        }
    }
}
