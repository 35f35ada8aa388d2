import AMQP
import AMQPServer
import Gateway
import Primitives

/// A client's connection to the broker of a process, without a socket: it speaks frames, and hears what the broker
/// wrote a moment later.
final class SimulatedConnection: ConnectionTransport {
    unowned let process: SimulatedProcess
    private var connection: ClientConnection?
    private var channels: [SimulatedChannel] = []
    private var lastChannel: UInt16 = 0
    /// The broker does not read: this waits.
    private var outgoing = ByteWriter()
    private var isRead = true
    private var incoming = ByteWriter()
    private var isHearing = false
    private let parser = FrameParser(maximumFrameSize: 0)

    /// How long the client takes to read.
    private let delay: Interval
    /// Bytes that the client has not read at which the broker is told to wait.
    private static let window = 1 << 10
    private static let channelLimit: UInt16 = 1_000

    /// Connects to the virtual host `/` on one of the process's loops, as the user that every new cluster has.
    init(_ process: SimulatedProcess, on loop: BrokerLoop, delay: Interval) {
        self.process = process
        self.delay = delay
        let endpoints = ConnectionEndpoints(
            peerHost: "127.0.0.1", peerPort: 40_000, host: "127.0.0.1", port: 5_672, isLoopback: true)
        connection = loop.accept(ClientConnection.self, transport: self, endpoints: endpoints)
        let capabilities: FieldTable = ["consumer_cancel_notify": .bool(true)]
        outgoing.write(ProtocolHeader.octets)
        send(
            .connectionStartOk(
                ConnectionStartOk(
                    clientProperties: ["capabilities": .table(capabilities)], mechanism: "PLAIN",
                    response: Bytes("\0guest\0guest"))))
        send(.connectionTuneOk(ConnectionTuneOk(channelMax: 2_047, frameMax: 131_072, heartbeat: 0)))
        send(.connectionOpen(ConnectionOpen(virtualHost: "/")))
    }

    /// Whether it takes more channels.
    var isOpen: Bool { connection != nil && lastChannel < SimulatedConnection.channelLimit }
    var isUnused: Bool { channels.isEmpty && hasReadAll }
    /// Nobody waits for confirms but a queue's users.
    var isConfirmed: Bool { !channels.contains(where: \.isAwaitingConfirms) }
    /// The broker does not read what was said.
    var isHeldUp: Bool { !isRead && !outgoing.isEmpty }
    /// Nothing waits to be heard.
    var hasReadAll: Bool { incoming.isEmpty }

    /// The client ends its socket.
    func leave() {
        for channel in channels { channel.end() }
        connection?.disconnected()
        connection = nil
    }

    func openChannel() -> SimulatedChannel {
        lastChannel += 1
        let channel = SimulatedChannel(self, number: lastChannel)
        channels.append(channel)
        channel.ask(.channelOpen(ChannelOpen())) { _ in }
        return channel
    }

    func forget(_ channel: SimulatedChannel) { channels.removeAll { $0 === channel } }

    // MARK: Speaking

    func send(_ method: Method, channel: UInt16 = 0) {
        method.encodeFrame(channel: channel, into: &outgoing)
        speak()
    }

    func publish(
        _ publish: BasicPublish, _ properties: BasicProperties, _ body: UnsafeRawBufferPointer, channel: UInt16
    ) {
        Method.basicPublish(publish).encodeFrame(channel: channel, into: &outgoing)
        properties.encoded().withUnsafeBytes {
            outgoing.writeContent(channel: channel, properties: $0, body: body, frameMax: 131_072)
        }
        speak()
    }

    private func speak() {
        guard isRead, let connection, !outgoing.isEmpty else { return }
        let bytes = outgoing.take()
        let taken = bytes.withUnsafeBytes { connection.receive($0) }
        if taken != bytes.count {
            process.simulation.fail("frames", "\(process.node) did not consume a complete frame")
        }
        process.setNeedsFlush()
    }

    // MARK: Hearing

    private func hearSoon() {
        guard !isHearing else { return }
        isHearing = true
        // At the end everything has to get through, one message at a time where that is the prefetch.
        let pause = process.simulation.isDraining ? min(delay, .milliseconds(1)) : delay
        process.loop(after: pause) { [weak self] in self?.hear() }
    }

    /// Reads all that was written: what has left a process reaches its clients also when it ends.
    func hear() {
        isHearing = false
        let wasWritable = isWritable
        let bytes = incoming.take()
        bytes.withUnsafeBytes { buffer in
            var offset = 0
            do throws(AMQPError) {
                while let frame = try parser.next(buffer, at: &offset) {
                    try take(frame, UnsafeRawBufferPointer(rebasing: buffer[frame.payload]))
                }
            } catch {
                process.simulation.fail("frames", "\(process.node) wrote an invalid frame: \(error.replyText)")
            }
            if offset != buffer.count { process.simulation.fail("frames", "\(process.node) wrote half a frame") }
        }
        if !wasWritable { connection?.becameWritable() }
    }

    private func take(_ frame: Frame, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        if frame.channel > 0 {
            // One that was closed hears no more.
            try channels.first { $0.number == frame.channel }?.take(frame.type, payload)
        } else if frame.type == .method, case .connectionClose(let close) = try Method(payload: payload) {
            process.simulation.fail("frames", "\(process.node) closed a connection: \(close.replyText)")
        }
    }

    // MARK: ConnectionTransport

    func write(_ bytes: UnsafeRawBufferPointer) {
        incoming.write(bytes)
        hearSoon()
    }

    var waitingBytes: Int { incoming.count }
    var isWritable: Bool { incoming.count < SimulatedConnection.window }

    func setReading(_ isOn: Bool) {
        isRead = isOn
        guard isOn else { return }
        process.loop(after: .microseconds(10)) { [weak self] in self?.speak() }
    }

    func close() {
        guard let connection else { return }
        self.connection = nil
        process.loop(after: .zero) { connection.disconnected() }
        for channel in channels { channel.end() }
        channels = []
    }
}
