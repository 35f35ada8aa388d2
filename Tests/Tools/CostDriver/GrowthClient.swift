import AMQP
import AMQPServer
import Gateway
import Primitives

/// A client that sends without waiting, through a socket from which the node reads as much per turn as a server does.
/// It only counts what it receives.
final class GrowthClient: ConnectionTransport {
    /// The most that a server reads from a socket at once.
    private static let readSize = 256 << 10

    private unowned let bench: GrowthBench
    private var connection: ClientConnection?
    private let channels: UInt16
    /// What was sent and is not in `socket` yet.
    private var outgoing = ByteWriter()
    /// What the node reads next.
    private var socket = Bytes()
    private var isPolled = false
    /// What is still to come of a body frame.
    private var missingBytes = 0
    private var isReading = true
    private var unanswered = 0
    private var published = 0
    private var confirmed = 0
    private(set) var deliveries = 0
    /// Whether what the node writes stays in the socket until `read` takes it.
    var isSlow = false
    private(set) var waitingBytes = 0

    /// Sends the handshake, and opens the channels. Channel 1 is for publishing.
    init(_ bench: GrowthBench, channels: UInt16) {
        self.bench = bench
        self.channels = channels
        let endpoints = ConnectionEndpoints(
            peerHost: "127.0.0.1", peerPort: 40_000, host: "127.0.0.1", port: 5_672, origin: .loopback)
        connection = bench.node.gateway.accept(ClientConnection.self, transport: self, endpoints: endpoints)
        outgoing.write(ProtocolHeader.octets)
        unanswered = 1
        let login = ConnectionStartOk(clientProperties: [:], mechanism: "PLAIN", response: Bytes("\0guest\0guest"))
        request(.connectionStartOk(login), channel: 0)
        send(.connectionTuneOk(ConnectionTuneOk(channelMax: channels, frameMax: 131_072, heartbeat: 0)), channel: 0)
        request(.connectionOpen(ConnectionOpen(virtualHost: "/")), channel: 0)
        for channel in 1...channels { request(.channelOpen(ChannelOpen()), channel: channel) }
    }

    // MARK: Sending

    /// Sends a method that has no answer.
    func send(_ method: Method, channel: UInt16 = 1) {
        method.encodeFrame(channel: channel, into: &outgoing)
        if !isPolled { bench.poll(self) }
        isPolled = true
    }

    /// Sends a method whose answer `awaitAnswers` waits for.
    func request(_ method: Method, channel: UInt16 = 1) {
        unanswered += 1
        send(method, channel: channel)
    }

    func awaitAnswers() throws { try bench.run("answers") { unanswered == 0 } }

    /// Sends the methods on all channels in turn, and waits for their answers.
    func ask(_ methods: [Method]) throws {
        for (number, method) in methods.enumerated() { request(method, channel: UInt16(number % Int(channels) + 1)) }
        try awaitAnswers()
    }

    func ask(_ method: Method) throws { try ask([method]) }

    func publish(exchange: String = "", key: String, properties: BasicProperties = BasicProperties(), body: Bytes) {
        published += 1
        send(.basicPublish(BasicPublish(exchange: exchange, routingKey: key)))
        properties.encoded().withUnsafeBytes { properties in
            body.withUnsafeBytes {
                outgoing.writeContent(channel: 1, properties: properties, body: $0, frameMax: 131_072)
            }
        }
    }

    /// Waits for the confirm of the last message, which needs a channel in confirm mode.
    func awaitConfirms() throws { try bench.run("confirms") { confirmed == published } }

    func awaitDeliveries(_ count: Int) throws { try bench.run("\(count) deliveries") { deliveries >= count } }

    /// Drops the connection without a word.
    func disconnect() {
        bench.execute { [self] in connection.take()?.disconnected() }
    }

    /// Lets the node read once. Returns whether more is waiting.
    func feed() -> Bool {
        if socket.isEmpty { socket = outgoing.take() }
        if isReading, let connection {
            let taken = socket[0..<min(socket.count, GrowthClient.readSize)].withUnsafeBytes { connection.receive($0) }
            socket = socket[taken..<socket.count]
        }
        isPolled = connection != nil && !(socket.isEmpty && outgoing.isEmpty)
        return isPolled
    }

    // MARK: Receiving

    /// Takes bytes from the socket of a slow client.
    func read(_ count: Int) {
        let wasWritable = isWritable
        waitingBytes -= min(count, waitingBytes)
        if isWritable && !wasWritable { bench.execute { [self] in connection?.becameWritable() } }
    }

    var isWritable: Bool { waitingBytes < GrowthBench.slowBodySize }

    func write(_ bytes: UnsafeRawBufferPointer) {
        if isSlow { waitingBytes += bytes.count }
        let rest = UnsafeRawBufferPointer(rebasing: bytes.dropFirst(missingBytes))
        missingBytes -= min(missingBytes, bytes.count)
        let start = rest.forEachMethod(heard)
        guard start < rest.count else { return }
        // A large body is written in slices.
        guard rest.count - start >= FrameFormat.headerLength, rest[start] == FrameType.body.rawValue else {
            bench.lastError = "the broker wrote half a frame"
            return
        }
        let size = Int(rest.loadUnaligned(fromByteOffset: start + 3, as: UInt32.self).bigEndian)
        missingBytes = start + size + FrameFormat.overhead - rest.count
    }

    private func heard(_ payload: UnsafeRawBufferPointer) {
        if payload.isDelivery {
            deliveries += 1
            return
        }
        switch try? Method(payload: payload) {
        case .basicAck(let ack)?: confirmed = max(confirmed, Int(ack.deliveryTag))
        case .channelClose(let close)?: bench.lastError = close.replyText
        case .connectionClose(let close)?: bench.lastError = close.replyText
        case .basicNack?: bench.lastError = "the broker refused a message"
        case nil: bench.lastError = "the broker wrote no method"
        default: unanswered -= 1
        }
    }

    func setReading(_ isOn: Bool) { isReading = isOn }

    func close() {
        if connection != nil { bench.lastError = bench.lastError ?? "the broker closed a connection" }
    }
}
