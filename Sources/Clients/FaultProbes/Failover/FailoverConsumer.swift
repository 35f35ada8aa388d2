import AMQPClient
import Bench
import MQTT
import NIOCore
import Primitives

/// Consumes a queue or a topic with one acknowledgement for each message, or reads a stream. It lives on its event
/// loop.
final class FailoverConsumer: @unchecked Sendable {
    private let board: TrialState
    let client: any ProbeClient

    private(set) var isReady = false
    /// The time of the last delivery, or of the start of the subscription.
    private var lastHeard = Instant.zero
    private(set) var connections = 0

    /// - Parameter isReplay: rereads all messages after the trial; these deliveries are checked but not timed.
    init(
        board: TrialState, addresses: [ClientSettings], options: FailoverOptions, isReplay: Bool = false,
        eventLoop: any EventLoop
    ) {
        self.board = board
        let retry = FailoverPublisher.retryMilliseconds
        switch options.target {
        case .queue:
            let amqp = AMQPProbeClient(addresses: addresses, retryMilliseconds: retry, eventLoop: eventLoop)
            client = amqp
            amqp.onOpen = { self.consume(on: $0, of: amqp, prefetch: options.prefetch) }
        case .stream:
            let amqp = AMQPProbeClient(addresses: addresses, retryMilliseconds: retry, eventLoop: eventLoop)
            client = amqp
            follow(StreamReader(stream: board.queue, probeClient: amqp, prefetch: options.prefetch), isReplay: isReplay)
        case .streamProtocol:
            let native = StreamProbeClient(addresses: addresses, retryMilliseconds: retry, eventLoop: eventLoop)
            client = native
            follow(StreamReader(stream: board.queue, probeClient: native), isReplay: isReplay)
        case .mqtt:
            let mqtt = MQTTProbeClient(
                clientID: isReplay ? board.offlineSession : "\(board.queue)-subscriber", addresses: addresses,
                prefetch: options.prefetch,
                retryMilliseconds: retry, eventLoop: eventLoop)
            client = mqtt
            if isReplay {
                mqtt.client.continueSession()
                mqtt.client.onMessage = { board.ledger.replay(board.body.read($0.payload)) }
            } else {
                subscribe(on: mqtt)
            }
        }
        client.onLoss = { self.isReady = false }
        if options.clients == .leader {
            client.onTick = { self.watch(timeout: Interval(inSeconds: options.silenceTimeout)) }
        }
    }

    private func consume(on channel: AMQPChannel, of client: AMQPProbeClient, prefetch: UInt16) {
        client.consume(board.queue, prefetch: prefetch) { delivery in
            let now = Instant.now()
            self.lastHeard = now
            self.board.ledger.deliver(self.board.body.read(delivery.body), redelivered: delivery.redelivered, at: now)
            channel.ack(delivery.deliveryTag)
        } started: {
            self.started()
        }
    }

    /// Subscribes only on the first connection, to check that the session keeps the subscription.
    private func subscribe(on client: MQTTProbeClient) {
        client.onOpen = { [unowned client] in
            guard self.connections == 0 else { return self.started() }
            client.client.subscribe([self.board.queue], then: self.started)
        }
        client.client.onMessage = { message in
            let now = Instant.now()
            self.lastHeard = now
            self.board.ledger.deliver(self.board.body.read(message.payload), redelivered: false, at: now)
        }
    }

    private func follow(_ reader: StreamReader, isReplay: Bool) {
        reader.onStart = { self.started() }
        reader.onMessage = { offset, body in
            let now = Instant.now()
            self.lastHeard = now
            self.board.ledger.read(self.board.body.read(body), offset: offset, isReplay: isReplay, at: now)
        }
    }

    private func started() {
        isReady = true
        connections += 1
        lastHeard = .now()
    }

    /// Drops the connection if nothing arrives on it although messages are being published.
    private func watch(timeout: Interval) {
        if !board.isFlowing {
            lastHeard = .now()
        } else if isReady && Instant.now() - lastHeard > timeout {
            client.drop("no delivery for \(timeout.text) ms")
        }
    }
}
