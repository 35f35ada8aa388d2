import AMQPClient
import Bench
import NIOCore

/// A consumer that takes a number of messages and never acknowledges them. It lives on its event loop, and does not
/// connect again once it has lost its connection.
final class MessageHolder: @unchecked Sendable {
    let client: AMQPProbeClient
    private let capacity: UInt16
    private var count = 0

    init(state: TrialState, count capacity: UInt16, address: ClientSettings, eventLoop: any EventLoop) {
        self.capacity = capacity
        client = AMQPProbeClient(
            addresses: [address], retryMilliseconds: FailoverPublisher.retryMilliseconds, eventLoop: eventLoop)
        client.onOpen = { [self] _ in
            client.consume(state.queue, prefetch: capacity) { [self] delivery in
                count += 1
                state.ledger.hold(state.body.read(delivery.body))
            }
        }
        client.onConnectionLoss = { [self] in eventLoop.execute { self.client.close() } }
    }

    /// Whether the consumer has received all its messages or has lost its connection.
    var isFull: Bool { count >= capacity || client.isClosed }
}
