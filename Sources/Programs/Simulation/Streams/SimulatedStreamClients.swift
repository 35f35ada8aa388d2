import AMQP
import Primitives
import StreamProtocol
import StreamServer

/// One connection of a `StreamApplication`. It subscribes or declares its publisher when it is created.
protocol SimulatedStreamClient: AnyObject {
    /// False once the broker has refused or ended what the application needs.
    var isOpen: Bool { get }

    func publish(_ messages: [(number: UInt64, body: Bytes)])
    /// Closes the connection. The application gets no further events.
    func close()
}

final class SimulatedAMQPStreamClient: SimulatedStreamClient {
    private let channel: SimulatedChannel
    private unowned let application: StreamApplication
    private var numbersByTag: [UInt64: UInt64] = [:]
    private var lastTag: UInt64 = 0
    private var isCancelled = false

    init(_ channel: SimulatedChannel, _ application: StreamApplication) {
        self.channel = channel
        self.application = application
        channel.onMethod = { [weak self] in self?.receive($0) }
        guard application.role == .consumer else {
            channel.sendRequest(.confirmSelect(ConfirmSelect()))
            return
        }
        channel.sendRequest(.basicQos(BasicQos(prefetchCount: 50)))
        let arguments: FieldTable = ["x-stream-offset": .int64(Int64(application.nextOffset))]
        channel.sendRequest(
            .basicConsume(BasicConsume(queue: application.stream, consumerTag: "c", arguments: arguments)))
    }

    var isOpen: Bool { channel.isOpen && !isCancelled }

    func publish(_ messages: [(number: UInt64, body: Bytes)]) {
        for (number, body) in messages {
            lastTag += 1
            numbersByTag[lastTag] = number
            body.withUnsafeBytes {
                channel.publish(BasicPublish(routingKey: application.stream), BasicProperties(), $0)
            }
        }
    }

    func close() {
        channel.onMethod = { _ in }
        if channel.process.isAlive { channel.close {} }
    }

    private func receive(_ incoming: ReceivedMethod) {
        switch incoming.method {
        case .basicAck(let ack):
            for tag in numbersByTag.keys.sorted() where tag == ack.deliveryTag || ack.multiple && tag < ack.deliveryTag
            {
                if let number = numbersByTag.removeValue(forKey: tag) { application.confirmed(number) }
            }
        case .basicDeliver(let delivery):
            let offset = incoming.headers?["x-stream-offset"]?.integer.map { UInt64(clamping: $0) }
            application.received(incoming.body, at: offset ?? .max - 1)
            channel.send(.basicAck(BasicAck(deliveryTag: delivery.deliveryTag, multiple: false)))
        default: isCancelled = true
        }
    }
}

final class SimulatedStreamProtocolClient: SimulatedStreamClient {
    private let socket: SimulatedSocket
    private unowned let application: StreamApplication
    private var input = ByteWriter()
    /// Messages that wait for the publisher's declaration; nil after it.
    private var messagesBeforeDeclare: [(number: UInt64, body: Bytes)]? = []
    private var hasFailed = false

    init?(_ socket: SimulatedSocket, _ application: StreamApplication) {
        self.socket = socket
        self.application = application
        socket.onRead = { [weak self] in self?.decode($0) }
        guard socket.connect(to: StreamConnection.self, port: 5_552) != nil else { return nil }
        send(.request(correlation: 0, .peerProperties([])))
        send(.request(correlation: 0, .saslHandshake))
        send(.request(correlation: 0, .saslAuthenticate(mechanism: "PLAIN", data: Bytes("\0guest\0guest"))))
    }

    var isOpen: Bool { socket.isConnected && !hasFailed }

    private func send(_ frame: StreamClientFrame) {
        frame.encode(into: &socket.output)
        socket.flush()
    }

    func publish(_ messages: [(number: UInt64, body: Bytes)]) {
        guard messagesBeforeDeclare == nil else { return messagesBeforeDeclare?.append(contentsOf: messages) ?? () }
        for start in stride(from: 0, to: messages.count, by: 8) {
            let frame = messages[start...].prefix(8)
            socket.output.writeStreamPublish(publisher: 0, count: frame.count) { writer in
                for (number, body) in frame {
                    writer.writeStreamMessage(id: number) {
                        // One data section.
                        $0.write([0x00, 0x53, 0x75, 0xB0] as [UInt8])
                        $0.writeBigEndian(UInt32(body.count))
                        $0.write(body)
                    }
                }
            }
        }
        socket.flush()
    }

    func close() {
        socket.onRead = { _ in }
        socket.disconnect()
    }

    private func decode(_ bytes: UnsafeRawBufferPointer) {
        input.write(bytes)
        let received = input.take()
        received.withUnsafeBytes { buffer in
            var offset = 0
            do throws(DecodingFailure) {
                while let frame = try StreamFrame(in: buffer, at: offset) {
                    try receive(frame)
                    offset += frame.size
                }
            } catch {
                socket.process.simulation.fail("frames", "\(socket.process.node) wrote an invalid frame: \(error)")
            }
            input.write(received[offset..<received.count])
        }
    }

    private func receive(_ frame: StreamFrame) throws(DecodingFailure) {
        switch frame.key {
        case .publishConfirm:
            let confirms = try StreamConfirmFrame(frame)
            for index in 0..<confirms.count { application.confirmed(confirms[index]) }
        case .deliver:
            let chunk = try StreamDeliverFrame(frame)
            guard CRC32.checksum(chunk.data) == chunk.header.checksum else { throw .invalid("chunk checksum") }
            for (offset, message) in zip(
                chunk.header.firstOffset..., StreamModel.messages(in: Bytes(copying: chunk.data)))
            {
                application.received(message, at: offset)
            }
            send(.credit(subscription: 0, chunks: 1))
        default: receive(try StreamServerFrame(frame))
        }
    }

    private func receive(_ frame: StreamServerFrame) {
        switch frame {
        case .tune:
            send(.tune(frameMax: 0, heartbeat: 0))
            send(.request(correlation: 0, .open(virtualHost: "/")))
        case .response(let response) where response.code == .ok:
            if response.key == .open { declareOrSubscribe() }
            if response.key == .declarePublisher, let messages = messagesBeforeDeclare.take() { publish(messages) }
        case .consumerUpdate(let correlation, _, let isActive):
            application.isActiveMember = isActive
            send(.consumerUpdated(correlation: correlation, .ok, .offset(application.nextOffset)))
        case .heartbeat, .creditError: break
        default: hasFailed = true
        }
    }

    private func declareOrSubscribe() {
        let stream = application.stream
        guard application.role != .publisher else {
            return send(
                .request(correlation: 0, .declarePublisher(id: 0, reference: application.reference, stream: stream)))
        }
        let group = [StreamProperty("single-active-consumer", "true"), StreamProperty("name", "group")]
        send(
            .request(
                correlation: 0,
                .subscribe(
                    id: 0, stream: stream, .offset(application.nextOffset), credit: 10,
                    properties: application.role == .groupMember ? group : [])))
    }
}
