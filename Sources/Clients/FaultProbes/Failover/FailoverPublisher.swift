import AMQP
import AMQPClient
import Bench
import NIOCore
import Primitives

/// Publishes in an open loop: each message is sent when it is due. It lives on its event loop. After a lost connection
/// it moves to the next address and resends unconfirmed messages in order.
final class FailoverPublisher: @unchecked Sendable {
    private struct Pending {
        let sequence: UInt64
        let sentAt: Instant
        var isSettled = false
    }

    private enum Sender {
        case amqp(AMQPChannel)
        case stream(StreamClient)
        case mqtt(MQTTClient, topic: Bytes)

        var isWritable: Bool {
            switch self {
            case .amqp(let channel): channel.isOpen && channel.connection.isWritable
            case .stream(let client): client.isWritable
            case .mqtt(let client, _): client.isWritable
            }
        }

        func flush() {
            switch self {
            case .amqp(let channel): channel.flush()
            case .stream(let client): client.flush()
            case .mqtt(let client, _): client.flush()
            }
        }
    }

    static let retryMilliseconds: Int64 = 5

    private let eventLoop: any EventLoop
    private let state: TrialState
    private let route: PublishRoute
    private let interval: Interval
    /// The number of messages that are sent at once at the start.
    private let initialBurst: UInt64
    private let maximumUnconfirmed: UInt64
    private let timeout: Interval?
    private let buffer: UnsafeMutableRawBufferPointer
    let probeClient: any ProbeClient

    /// The current connection, once it is ready to publish with confirms.
    private var sender: Sender?
    /// The sends on the current connection, starting at confirm number `firstPending`.
    private var pending = Ring<Pending>()
    private var firstPending: UInt64 = 1
    /// Nacked messages and when to send them again.
    private var retries = Ring<(sequence: UInt64, at: Instant)>()
    private var start = Instant.zero
    /// The time of the last confirm, or of the start of the connection.
    private var lastActivity = Instant.zero
    private var isStarted = false
    private var isStopped = false

    private(set) var connections = 0

    init(
        state: TrialState, addresses: [ClientSettings], options: FailoverOptions, initialBurst: UInt64 = 0,
        eventLoop: any EventLoop
    ) throws(ClientError) {
        self.initialBurst = initialBurst
        self.state = state
        self.eventLoop = eventLoop
        var properties = BasicProperties()
        properties.deliveryMode = 2
        route = try PublishRoute(routingKey: state.queue, properties: properties)
        interval = options.interval
        maximumUnconfirmed = UInt64(options.maximumUnconfirmed)
        timeout = options.clients == .leader ? Interval(inSeconds: options.silenceTimeout) : nil
        buffer = state.body.makeBuffer()
        if options.target == .streamProtocol {
            let streamClient = StreamProbeClient(
                addresses: addresses, retryMilliseconds: Self.retryMilliseconds, eventLoop: eventLoop)
            probeClient = streamClient
            streamClient.onOpen = { client in
                client.declarePublisher(0, reference: "failover", stream: state.queue) { self.handleOpen(client) }
            }
        } else if options.target == .mqtt {
            let mqtt = MQTTProbeClient(
                clientID: "\(state.queue)-publisher", addresses: addresses, prefetch: 0,
                retryMilliseconds: Self.retryMilliseconds, eventLoop: eventLoop)
            probeClient = mqtt
            mqtt.onOpen = { [client = mqtt.client] in self.handleOpen(client) }
        } else {
            let amqp = AMQPProbeClient(
                addresses: addresses, retryMilliseconds: Self.retryMilliseconds, eventLoop: eventLoop)
            probeClient = amqp
            amqp.onOpen = { channel in channel.confirmSelect(amqp.then { self.handleOpen(channel, of: amqp) }) }
        }
        probeClient.onConnectionLoss = { self.sender = nil }
    }

    deinit { buffer.deallocate() }

    var isReady: Bool { sender != nil }

    private func handleOpen(_ channel: AMQPChannel, of probeClient: AMQPProbeClient) {
        channel.connection.onWritabilityChanged = { if $0 { self.send() } }
        channel.onConfirm = { if channel === probeClient.channel { self.confirmed($0, positive: $1) } }
        let unconfirmed = (state.ledger.oldestUnconfirmed..<state.ledger.count).filter { !state.ledger.isConfirmed($0) }
        resume(with: .amqp(channel), firstConfirm: 1, resending: unconfirmed)
    }

    /// Resumes on a stream connection. The publishing ID is always the sequence number plus one, so that the broker can
    /// deduplicate resent messages.
    private func handleOpen(_ client: StreamClient) {
        client.onWritable = { self.send() }
        client.onConfirms = { self.confirmed($0, positive: $1) }
        let oldest = state.ledger.oldestUnconfirmed
        resume(with: .stream(client), firstConfirm: oldest + 1, resending: Array(oldest..<state.ledger.count))
    }

    /// Resumes on an MQTT connection. The session itself resends unfinished messages, with their original numbers.
    private func handleOpen(_ client: MQTTClient) {
        client.onWritable = { self.send() }
        client.onConfirms = { self.confirmed($0, positive: $1) }
        sender = .mqtt(client, topic: Bytes(state.queue))
        lastActivity = .now()
        connections += 1
        send()
    }

    private func resume(with sender: Sender, firstConfirm: UInt64, resending sequences: [UInt64]) {
        self.sender = sender
        lastActivity = .now()
        connections += 1
        pending.removeAll()
        firstPending = firstConfirm
        retries.removeAll()
        for sequence in sequences {
            state.ledger.resend(sequence, behind: false)
            write(sequence, to: sender)
        }
        send()
    }

    func startTraffic() {
        precondition(!isStarted)
        isStarted = true
        state.isPublishing = true
        start = .now()
        lastActivity = start
        tick()
    }

    private func tick() {
        guard !probeClient.isClosed else { return }
        send()
        let now = Instant.now()
        if let timeout, sender != nil, state.ledger.unconfirmedCount > 0, now - lastActivity > timeout {
            probeClient.drop("no confirm for \(timeout.text) ms")
        }
        let due = dueTime(state.ledger.count)
        let next = due > now ? due : now + interval
        eventLoop.scheduleTask(deadline: .uptimeNanoseconds(next.nanoseconds)) { self.tick() }
    }

    private func dueTime(_ sequence: UInt64) -> Instant { start + interval * (sequence - min(sequence, initialBurst)) }

    private func send() {
        guard isStarted, !probeClient.isClosed, let sender, sender.isWritable else { return }
        let now = Instant.now()
        while let retry = retries.first, retry.at <= now, sender.isWritable {
            retries.popFirst()
            guard !state.ledger.isConfirmed(retry.sequence) else { continue }
            state.ledger.resend(retry.sequence, behind: retry.sequence + 1 < state.ledger.count)
            write(retry.sequence, to: sender)
        }
        while !isStopped && state.ledger.unconfirmedCount < maximumUnconfirmed {
            let due = dueTime(state.ledger.count)
            let now = Instant.now()
            guard due <= now, sender.isWritable else { break }
            write(state.ledger.publish(due: due, at: now), to: sender)
        }
        sender.flush()
    }

    private func write(_ sequence: UInt64, to sender: Sender) {
        state.body.stamp(state.ledger.stamp(of: sequence), into: buffer)
        switch sender {
        case .amqp(let channel):
            let number = channel.publish(route, body: UnsafeRawBufferPointer(buffer))
            // A channel that has just closed assigns no number. The next connection resends the message.
            guard number == firstPending + UInt64(pending.count) else { return }
        case .stream(let client): client.publish(UnsafeRawBufferPointer(buffer), publisher: 0, id: sequence + 1)
        case .mqtt(let client, let topic): client.publish(UnsafeRawBufferPointer(buffer), to: topic)
        }
        pending.append(Pending(sequence: sequence, sentAt: .now()))
    }

    private func confirmed(_ run: ClosedRange<UInt64>, positive: Bool) {
        let now = Instant.now()
        lastActivity = now
        for number in run where number >= firstPending && number - firstPending < UInt64(pending.count) {
            let index = Int(number - firstPending)
            let message = pending[index]
            pending[index].isSettled = true
            if positive {
                state.ledger.confirm(message.sequence, sentAt: message.sentAt, at: now)
            } else {
                state.ledger.nack(message.sequence)
                retries.append((message.sequence, now + .milliseconds(5)))
            }
        }
        while let first = pending.first, first.isSettled {
            pending.popFirst()
            firstPending += 1
        }
        if state.ledger.count < initialBurst { send() }
    }

    /// Stops publishing new messages. Unconfirmed ones are still resent.
    func stop() {
        isStopped = true
        state.isPublishing = false
    }
}
