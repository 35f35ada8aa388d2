import AMQP10
import Gateway
import Primitives

final class FrameWriter {
    /// The largest scratch buffer that is kept from one message to the next.
    private static let maxRetainedScratchSize = 256 << 10

    private let gatewayConnection: GatewayConnection
    let output: ConnectionOutput
    var frameLimit = AMQP10Frame.minimumMaximumSize
    /// Holds one encoded message, or the broker's properties of one.
    var scratch = ByteWriter()
    /// Whether `scratch` has been used since the last tick.
    private var isScratchInUse = false

    init(_ gatewayConnection: GatewayConnection) {
        self.gatewayConnection = gatewayConnection
        output = gatewayConnection.output
    }

    func send(_ header: AMQP10ProtocolHeader) {
        output.bytes.write(header.bytes)
        // Over a WebSocket, a protocol header is a message of its own.
        output.endPart()
        gatewayConnection.markDirty()
    }

    func send(_ frame: SASLFrame) {
        output.bytes.write(AMQP10Frame.sasl(frame))
        output.endPart()
        gatewayConnection.markDirty()
    }

    func send(_ performative: Performative, on channel: UInt16) {
        let start = output.bytes.count
        output.bytes.write(AMQP10Frame.performative(performative, channel: channel))
        output.noteReply(from: start)
        gatewayConnection.markDirty()
    }

    func fits(_ performative: Performative) -> Bool {
        var frame = ByteWriter()
        frame.write(AMQP10Frame.performative(performative, channel: 0))
        return frame.count <= frameLimit
    }

    @inline(__always)
    func resetScratch() {
        if scratch.count > FrameWriter.maxRetainedScratchSize { scratch = ByteWriter() } else { scratch.removeAll() }
        isScratchInUse = true
    }

    /// Releases the scratch buffer of an idle connection.
    ///
    /// - Returns: whether the buffer is still held.
    func releaseIdleMemory() -> Bool {
        defer { isScratchInUse = false }
        if !isScratchInUse { scratch = ByteWriter() }
        return isScratchInUse
    }
}
