import AMQP
import AMQPServer
import Gateway
import Primitives

/// An AMQP client without a socket. Its frames go directly to its connection, and replies are returned as text.
final class TestClient: ConnectionTransport {
    private let cluster: TestCluster
    private(set) var connection: ClientConnection!
    private var received: [UInt8] = []
    /// Parses the frames that the broker sends.
    private var parser = FrameParser(maximumFrameSize: 0)
    var isWritable = true
    var waitingBytes: Int { received.count }
    private(set) var isReading = true
    private(set) var isClosed = false
    /// Whether an alarm is blocking a publish of this client.
    var isBlocked: Bool { connection.gatewayConnection.isAlarmed }

    let certificateSubject: CertificateSubject?

    init(
        _ cluster: TestCluster, node: Int = 1, loop: Int = 0, isLoopback: Bool = true,
        certificateSubject: CertificateSubject? = nil, isEncrypted: Bool = false
    ) {
        self.cluster = cluster
        self.certificateSubject = certificateSubject
        let endpoints = ConnectionEndpoints(
            peerHost: isLoopback ? "127.0.0.1" : "10.0.0.9", peerPort: 40_000, host: "127.0.0.1", port: 5_672,
            origin: isLoopback ? .loopback : .network(proxy: nil), isEncrypted: isEncrypted)
        connection = cluster[node].gateway(on: loop).accept(
            ClientConnection.self, transport: self, endpoints: endpoints)
    }

    /// A client with an open connection and channel 1.
    static func open(
        _ cluster: TestCluster, node: Int = 1, loop: Int = 0, vhost: String = "/", properties: FieldTable = [:],
        frameMax: UInt32 = 131_072
    ) -> TestClient {
        let client = TestClient(cluster, node: node, loop: loop)
        client.handshake(vhost: vhost, properties: properties, frameMax: frameMax)
        client.send(.channelOpen(ChannelOpen()))
        _ = client.read()
        return client
    }

    func handshake(
        user: String = "guest", password: String = "guest", vhost: String = "/", properties: FieldTable = [:],
        frameMax: UInt32 = 131_072
    ) {
        sendBytes(ProtocolHeader.octets)
        send(
            .connectionStartOk(
                ConnectionStartOk(
                    clientProperties: properties, mechanism: "PLAIN", response: Bytes("\0\(user)\0\(password)"))),
            channel: 0)
        send(.connectionTuneOk(ConnectionTuneOk(channelMax: 2_047, frameMax: frameMax, heartbeat: 60)), channel: 0)
        send(.connectionOpen(ConnectionOpen(virtualHost: vhost)), channel: 0)
        _ = read()
    }

    // MARK: Sending

    func send(_ method: Method, channel: UInt16 = 1) {
        var writer = ByteWriter()
        method.encodeFrame(channel: channel, into: &writer)
        sendBytes(writer.take().toArray())
    }

    func publish(
        _ body: String, exchange: String = "", key: String, mandatory: Bool = false,
        properties: BasicProperties = BasicProperties(), channel: UInt16 = 1, frameMax: UInt32 = 0
    ) {
        var writer = ByteWriter()
        Method.basicPublish(BasicPublish(exchange: exchange, routingKey: key, mandatory: mandatory))
            .encodeFrame(channel: channel, into: &writer)
        let encoded = properties.encoded()
        encoded.withUnsafeBytes { raw in
            Bytes(body).withUnsafeBytes {
                writer.writeContent(channel: channel, properties: raw, body: $0, frameMax: frameMax)
            }
        }
        sendBytes(writer.take().toArray())
    }

    /// Sent bytes that do not form a complete frame yet.
    private var unconsumedBytes: [UInt8] = []

    func sendBytes(_ bytes: [UInt8]) {
        unconsumedBytes += bytes
        let consumed = unconsumedBytes.withUnsafeBytes { connection.receive($0) }
        unconsumedBytes.removeFirst(consumed)
        cluster.run()
    }

    /// Closes the socket without a close handshake.
    func disconnect() {
        connection.disconnected()
        cluster.run()
    }

    // MARK: Receiving

    /// The frames that the broker has sent since the last read: one line per method, followed by its body in brackets.
    func read() -> [String] {
        cluster.run()
        return frames().map(\.text)
    }

    /// The methods that the broker has sent since the last read.
    func readMethods() -> [Method] {
        cluster.run()
        return frames().compactMap(\.method)
    }

    /// The message properties that the broker has sent since the last read.
    func readProperties() -> [BasicProperties] {
        cluster.run()
        return frames().compactMap(\.properties)
    }

    private struct ReceivedFrame {
        var text: String
        var method: Method?
        var properties: BasicProperties?
    }

    private func frames() -> [ReceivedFrame] {
        var parsed: [ReceivedFrame] = []
        if received.starts(with: ProtocolHeader.octets) {
            parsed.append(ReceivedFrame(text: "protocol header"))
            received.removeFirst(8)
        }
        var offset = 0
        received.withUnsafeBytes { buffer in
            while let frame = (try? parser.next(buffer, at: &offset)) ?? nil {
                let payload = UnsafeRawBufferPointer(rebasing: buffer[frame.payload])
                switch frame.type {
                case .method:
                    guard let method = try? Method(payload: payload) else { continue }
                    parsed.append(ReceivedFrame(text: describe(method, frame.channel), method: method))
                case .header:
                    guard let header = try? ContentHeader(payload: payload) else { continue }
                    parsed[parsed.count - 1].properties = try? BasicProperties(decoding: header.properties)
                    parsed[parsed.count - 1].text += " []"
                case .body:
                    parsed[parsed.count - 1].text.removeLast()
                    parsed[parsed.count - 1].text += String(decoding: payload, as: UTF8.self) + "]"
                case .heartbeat: parsed.append(ReceivedFrame(text: "heartbeat"))
                }
            }
        }
        received.removeFirst(offset)
        return parsed
    }

    private func describe(_ method: Method, _ channel: UInt16) -> String {
        let prefix = channel <= 1 ? "" : "#\(channel) "
        switch method {
        case .basicDeliver(let deliver):
            return prefix + "deliver \(deliver.consumerTag) \(deliver.deliveryTag)"
                + (deliver.redelivered ? " again" : "")
        case .basicAck(let ack): return prefix + "ack \(ack.deliveryTag)" + (ack.multiple ? " multiple" : "")
        case .basicNack(let nack): return prefix + "nack \(nack.deliveryTag)" + (nack.multiple ? " multiple" : "")
        case .basicReturn(let ret): return prefix + "return \(ret.replyCode) \(ret.exchange)/\(ret.routingKey)"
        case .basicGetOk(let get):
            return prefix + "get-ok \(get.deliveryTag)" + (get.redelivered ? " again" : "") + " of \(get.messageCount)"
        case .basicGetEmpty: return prefix + "get-empty"
        case .basicConsumeOk(let ok): return prefix + "consume-ok \(ok.consumerTag)"
        case .basicCancelOk(let ok): return prefix + "cancel-ok \(ok.consumerTag)"
        case .basicCancel(let cancel): return prefix + "cancel \(cancel.consumerTag)"
        case .queueDeclareOk(let ok):
            return prefix + "declare-ok \(ok.queue) \(ok.messageCount) \(ok.consumerCount)"
        case .queuePurgeOk(let ok): return prefix + "purge-ok \(ok.messageCount)"
        case .queueDeleteOk(let ok): return prefix + "delete-ok \(ok.messageCount)"
        case .channelClose(let close): return prefix + "channel.close \(close.replyCode) \(close.replyText)"
        case .connectionClose(let close): return "connection.close \(close.replyCode) \(close.replyText)"
        default: return prefix + method.name
        }
    }

    // MARK: ConnectionTransport

    func write(_ bytes: UnsafeRawBufferPointer) { received += Array(bytes) }
    func setReading(_ isOn: Bool) { isReading = isOn }
    func close() {
        isClosed = true
        connection.disconnected()
    }
}
