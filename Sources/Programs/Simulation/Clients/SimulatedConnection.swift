import AMQP
import AMQPServer
import Primitives

/// The client's end of an AMQP 0-9-1 connection: encodes and decodes frames, and passes them to its channels.
final class SimulatedConnection {
    let socket: SimulatedSocket
    let vhost: String
    private(set) var isBlocked = false
    var process: SimulatedProcess { socket.process }
    private var channels: [SimulatedChannel] = []
    private var lastChannel: UInt16 = 0
    private let parser = FrameParser(maximumFrameSize: 0)

    private static let channelLimit: UInt16 = 1_000

    init(_ socket: SimulatedSocket, vhost: String = "/") {
        self.vhost = vhost
        self.socket = socket
        socket.onRead = { [weak self] in self?.decode($0) }
        socket.onClose = { [weak self] in self?.endChannels() }
        socket.connect(to: ClientConnection.self, port: 5_672)
        let capabilities: FieldTable = ["consumer_cancel_notify": .bool(true), "connection.blocked": .bool(true)]
        socket.output.write(ProtocolHeader.octets)
        send(
            .connectionStartOk(
                ConnectionStartOk(
                    clientProperties: ["capabilities": .table(capabilities)], mechanism: "PLAIN",
                    response: Bytes("\0guest\0guest"))))
        send(.connectionTuneOk(ConnectionTuneOk(channelMax: 2_047, frameMax: 131_072, heartbeat: 0)))
        send(.connectionOpen(ConnectionOpen(virtualHost: vhost)))
    }

    var isOpen: Bool { socket.isConnected && lastChannel < SimulatedConnection.channelLimit }
    var isUnused: Bool { channels.isEmpty && socket.hasReadAll }
    /// Whether no channel waits for confirms, apart from those of a `QueueWorkload`.
    var isConfirmed: Bool { !channels.contains(where: \.isAwaitingConfirms) }

    func leave() {
        endChannels()
        socket.disconnect()
    }

    private func endChannels() { for channel in channels { channel.end() } }

    func openChannel() -> SimulatedChannel {
        lastChannel += 1
        let channel = SimulatedChannel(self, number: lastChannel)
        channels.append(channel)
        channel.sendRequest(.channelOpen(ChannelOpen()))
        return channel
    }

    func forget(_ channel: SimulatedChannel) { channels.removeAll { $0 === channel } }

    // MARK: Sending

    func send(_ method: Method, channel: UInt16 = 0) {
        method.encodeFrame(channel: channel, into: &socket.output)
        socket.flush()
    }

    func publish(
        _ publish: BasicPublish, _ properties: BasicProperties, _ body: UnsafeRawBufferPointer, channel: UInt16
    ) {
        Method.basicPublish(publish).encodeFrame(channel: channel, into: &socket.output)
        properties.encoded().withUnsafeBytes {
            socket.output.writeContent(channel: channel, properties: $0, body: body, frameMax: 131_072)
        }
        socket.flush()
    }

    // MARK: Receiving

    private func decode(_ buffer: UnsafeRawBufferPointer) {
        var offset = 0
        do throws(AMQPError) {
            while let frame = try parser.next(buffer, at: &offset) {
                try receive(frame, UnsafeRawBufferPointer(rebasing: buffer[frame.payload]))
            }
        } catch {
            process.simulation.fail("frames", "\(process.node) wrote an invalid frame: \(error.replyText)")
        }
        if offset != buffer.count { process.simulation.fail("frames", "\(process.node) wrote half a frame") }
    }

    private func receive(_ frame: Frame, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        if frame.channel > 0 {
            try channels.first { $0.number == frame.channel }?.receive(frame.type, payload)
        } else if frame.type == .method {
            switch try Method(payload: payload) {
            case .connectionBlocked: isBlocked = true
            case .connectionUnblocked: isBlocked = false
            case .connectionClose(let close):
                process.simulation.fail("frames", "\(process.node) closed a connection: \(close.replyText)")
            default: break
            }
        }
    }
}
