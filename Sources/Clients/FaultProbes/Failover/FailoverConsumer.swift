import AMQPClient
import Bench
import MQTT
import NIOCore
import Primitives

/// Consumes a queue or a topic with one acknowledgement for each message, or reads a stream. It lives on its event
/// loop.
final class FailoverConsumer: @unchecked Sendable {
    private let state: TrialState
    let client: any ProbeClient

    private(set) var isReady = false
    private var lastDeliveryTime = Instant.zero
    private(set) var connections = 0

    /// - Parameter isReplay: rereads all messages after the trial; these deliveries are checked but not timed.
    init(
        state: TrialState, addresses: [ClientSettings], options: FailoverOptions, isReplay: Bool = false,
        eventLoop: any EventLoop
    ) {
        self.state = state
        let retry = FailoverPublisher.retryMilliseconds
        switch options.target {
        case .queue:
            let amqp = AMQPProbeClient(addresses: addresses, retryMilliseconds: retry, eventLoop: eventLoop)
            client = amqp
            amqp.onOpen = { self.consume(on: $0, of: amqp, prefetch: options.prefetch) }
        case .stream:
            let amqp = AMQPProbeClient(addresses: addresses, retryMilliseconds: retry, eventLoop: eventLoop)
            client = amqp
            follow(StreamReader(stream: state.queue, probeClient: amqp, prefetch: options.prefetch), isReplay: isReplay)
        case .streamProtocol:
            let streamClient = StreamProbeClient(addresses: addresses, retryMilliseconds: retry, eventLoop: eventLoop)
            client = streamClient
            follow(StreamReader(stream: state.queue, probeClient: streamClient), isReplay: isReplay)
        case .mqtt:
            let mqtt = MQTTProbeClient(
                clientID: isReplay ? state.offlineSession : "\(state.queue)-subscriber", addresses: addresses,
                prefetch: options.prefetch,
                retryMilliseconds: retry, eventLoop: eventLoop)
            client = mqtt
            if isReplay {
                mqtt.client.continueSession()
                mqtt.client.onMessage = { state.ledger.replay(state.body.read($0.payload)) }
            } else {
                subscribe(on: mqtt)
            }
        }
        client.onConnectionLoss = { self.isReady = false }
        if options.clients == .leader {
            client.onTick = { self.dropIfSilent(timeout: Interval(inSeconds: options.silenceTimeout)) }
        }
    }

    private func consume(on channel: AMQPChannel, of client: AMQPProbeClient, prefetch: UInt16) {
        client.consume(state.queue, prefetch: prefetch) { delivery in
            let now = Instant.now()
            self.lastDeliveryTime = now
            self.state.ledger.deliver(self.state.body.read(delivery.body), redelivered: delivery.redelivered, at: now)
            channel.ack(delivery.deliveryTag)
        } started: {
            self.markSubscribed()
        }
    }

    /// Subscribes only on the first connection, to check that the session keeps the subscription.
    private func subscribe(on client: MQTTProbeClient) {
        client.onOpen = { [unowned client] in
            guard self.connections == 0 else { return self.markSubscribed() }
            client.client.subscribe([self.state.queue], then: self.markSubscribed)
        }
        client.client.onMessage = { message in
            let now = Instant.now()
            self.lastDeliveryTime = now
            self.state.ledger.deliver(self.state.body.read(message.payload), redelivered: false, at: now)
        }
    }

    private func follow(_ reader: StreamReader, isReplay: Bool) {
        reader.onStart = { self.markSubscribed() }
        reader.onMessage = { offset, body in
            let now = Instant.now()
            self.lastDeliveryTime = now
            self.state.ledger.read(self.state.body.read(body), offset: offset, isReplay: isReplay, at: now)
        }
    }

    private func markSubscribed() {
        isReady = true
        connections += 1
        lastDeliveryTime = .now()
    }

    /// Drops the connection if nothing arrives on it although messages are being published.
    private func dropIfSilent(timeout: Interval) {
        if !state.isPublishing {
            lastDeliveryTime = .now()
        } else if isReady && Instant.now() - lastDeliveryTime > timeout {
            client.drop("no delivery for \(timeout.text) ms")
        }
    }
}
