import MQTT
import MQTTServer
import Primitives

/// One connection of a simulated MQTT client. It cuts its packets at arbitrary bytes, and parses the broker's.
final class SimulatedMQTTConnection {
    let socket: SimulatedSocket
    let version: MQTTVersion
    let openedAt: Instant
    var isAccepted = false
    /// Whether the client has abandoned the connection. The broker may not know that.
    private(set) var isAbandoned = false
    var onPacket: (Packet) throws(MQTTError) -> Void = { _ in }
    /// Called when the broker has closed the socket and the client has read all of it.
    var onClose: () -> Void = {}
    private var input: [UInt8] = []
    private var random: SeededRandom

    var process: SimulatedProcess { socket.process }

    init?(_ socket: SimulatedSocket, _ version: MQTTVersion, seed: UInt64) {
        self.socket = socket
        self.version = version
        openedAt = socket.process.now
        random = SeededRandom(seed: seed)
        guard socket.connect(to: MQTTConnection.self, port: 1_883) != nil else { return nil }
        socket.onRead = { [weak self] in self?.read($0) }
        socket.onClose = { [weak self, unowned socket] in
            socket.process.loop(after: .milliseconds(1)) { [weak self] in
                self?.socket.read()
                if self?.isAbandoned == false { self?.onClose() }
            }
        }
    }

    func send(_ write: (inout ByteWriter) -> Void) {
        guard !isAbandoned else { return }
        var writer = ByteWriter()
        write(&writer)
        let packet = writer.take()
        let splitOffset = random.oneIn(4) ? Int(random.next(below: UInt64(packet.count))) : 0
        for part in [packet[0..<splitOffset], packet[splitOffset..<packet.count]] {
            socket.output.write(part)
            socket.flush()
        }
    }

    /// - Parameter closes: false if the broker hears nothing, as when a device loses its network.
    func giveUp(closes: Bool) {
        isAbandoned = true
        onPacket = { _ in }
        onClose = {}
        guard closes else { return }
        // The broker may be in the middle of writing to this socket.
        process.loop(after: .zero) { [socket] in
            socket.disconnect()
            socket.process.setNeedsFlush()
        }
    }

    private func read(_ bytes: UnsafeRawBufferPointer) {
        guard !isAbandoned else { return }
        let buffer = Bytes(input + bytes)
        var offset = 0
        do throws(MQTTError) {
            try buffer.withUnsafeBytes { buffer throws(MQTTError) in
                while !isAbandoned, let size = try Packet.size(in: UnsafeRawBufferPointer(rebasing: buffer[offset...])),
                    size <= buffer.count - offset
                {
                    offset += size
                    try onPacket(try Packet(UnsafeRawBufferPointer(rebasing: buffer[offset - size..<offset])))
                }
            }
        } catch {
            process.simulation.fail("MQTT packets", "\(process.node) sent an invalid packet: \(error.text)")
        }
        input = buffer[offset..<buffer.count].toArray()
    }
}
