import AMQP
package import Gateway
import Logging
package import Primitives
import Topology

package final class ClientConnection: ProtocolAdapter {
    package enum Stage: Sendable {
        /// Waiting for the protocol header.
        case header
        /// From `connection.start` to `connection.open`.
        case handshake
        case open
        /// The client's `connection.close` is answered once it has taken effect.
        case leaving
        /// The broker has sent `connection.close` or `connection.close-ok`, and awaits the reply or a disconnect.
        case closing
        case closed
    }

    package static let clientProtocol = ClientProtocol.amqp091
    package var protocolName: String { "AMQP 0-9-1" }

    package let gatewayConnection: GatewayConnection
    let gateway: GatewayLoop
    let output: ConnectionOutput
    var endpoints: ConnectionEndpoints { gatewayConnection.endpoints }

    package internal(set) var stage = Stage.header
    var handshake: Handshake
    var parser = FrameParser()
    /// The input can no longer be split into frames, so the rest is discarded.
    private var hasLostFraming = false
    var closingSince = Instant.zero
    /// When the client closed the connection or its socket while channels had pending work.
    var clientClosedAt: Instant?

    var tuning: ConnectionTuning { didSet { gatewayConnection.propertiesLimit = tuning.propertiesLimit } }
    var capabilities: ClientCapabilities { handshake.capabilities }

    private var channels = ChannelTable()
    /// The channels whose `channel.close-ok` waits for their queues, by number.
    private var closingChannels: [UInt16: ClientChannel] = [:]

    var confirming: [ClientChannel] = []

    package init(_ gatewayConnection: GatewayConnection) {
        self.gatewayConnection = gatewayConnection
        gateway = gatewayConnection.gateway
        output = gatewayConnection.output
        tuning = ConnectionTuning(
            frameMax: gateway.configuration.frameMax, channelMax: gateway.configuration.channelMax,
            heartbeat: gateway.configuration.heartbeatSeconds)
        let mechanisms = gateway.configuration.logins.mechanisms.sorted().filter {
            $0 != .external || gatewayConnection.endpoints.isEncrypted
        }
        handshake = Handshake(offer: tuning, mechanisms: mechanisms)
    }

    // MARK: Input

    package static func recognizes(_ firstBytes: UnsafeRawBufferPointer) -> Bool? {
        switch ProtocolHeader.match(firstBytes) {
        case .incomplete: nil
        case .refused: false
        case .accepted: true
        }
    }

    package func consume(_ buffer: UnsafeRawBufferPointer) -> Int {
        if hasLostFraming || stage == .closed { return buffer.count }
        var offset = 0
        if stage == .header {
            switch ProtocolHeader.match(buffer) {
            case .incomplete: return 0
            case .refused:
                refuseProtocol(buffer)
                return buffer.count
            case .accepted:
                offset = ProtocolHeader.octets.count
                stage = .handshake
                let configuration = gateway.configuration
                parser.maximumFrameSize = max(parser.maximumFrameSize, configuration.logins.frameSize)
                let start = handshake.start(
                    configuration: configuration,
                    cluster: gateway.node.topology.announcedName(configured: configuration.clusterName),
                    federationName: gateway.node.topology.federationName(configured: configuration.clusterName))
                send(.connectionStart(start), channel: 0)
            }
        }
        do throws(AMQPError) {
            while let frame = try parser.next(buffer, at: &offset) {
                try handle(frame, UnsafeRawBufferPointer(rebasing: buffer[frame.payload]))
                if stage == .closed { return buffer.count }
            }
        } catch {
            if error.code == .frameError { hasLostFraming = true }
            fail(error)
            if hasLostFraming || stage == .closed { return buffer.count }
        }
        return offset
    }

    package func wanted(after rest: UnsafeRawBufferPointer) -> Int {
        guard stage != .header else { return max(1, ProtocolHeader.octets.count - rest.count) }
        guard rest.count >= FrameFormat.headerLength else { return FrameFormat.headerLength - rest.count }
        let size = Int(UInt32(bigEndian: rest.loadUnaligned(fromByteOffset: 3, as: UInt32.self)))
        return max(1, min(size, Int(tuning.frameMax)) + FrameFormat.overhead - rest.count)
    }

    private func refuseProtocol(_ buffer: UnsafeRawBufferPointer) {
        gatewayConnection.logForeignProtocol(expected: "an AMQP 0-9-1 protocol header", buffer)
        output.bytes.write(ProtocolHeader.octets)
        finish()
    }

    @inline(__always)
    private func handle(_ frame: Frame, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        if let channel = channels[frame.channel], stage == .open {
            do throws(AMQPError) {
                try channel.receive(frame.type, payload)
            } catch {
                guard error.scope == .channel else { throw error }
                channel.fail(error)
            }
        } else {
            try handleSlowPath(frame, payload)
        }
    }

    private func handleSlowPath(_ frame: Frame, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        if frame.type == .heartbeat || stage == .leaving { return }
        if stage == .closing {
            if frame.channel == 0 && frame.type == .method { try handleWhileClosing(try Method(payload: payload)) }
            return
        }
        if frame.channel == 0 {
            guard frame.type == .method else { throw .unexpectedFrame("content on channel 0") }
            let method = try Method(payload: payload)
            if stage == .open { try handleWhileOpen(method) } else { try handleHandshake(method) }
            return
        }
        guard stage == .open else { throw .channel("frame on channel \(frame.channel) before connection.open") }
        // A late reply to the broker's `channel.close`, after both sides closed the channel at the same time.
        if frame.type == .method && MethodID.peek(payload) == ChannelCloseOk.id { return }
        guard frame.type == .method, MethodID.peek(payload) == ChannelOpen.id else {
            // Other threads of a client may go on using a channel until they learn that it is closed.
            guard closingChannels[frame.channel] == nil else { return }
            throw .channel("expected 'channel.open' on channel \(frame.channel)")
        }
        _ = try ChannelOpen(payload: payload)
        // A client that does not wait for `close-ok` still expects it before `open-ok`.
        if let closing = closingChannels[frame.channel] { sendCloseOk(of: closing) }
        try openChannel(frame.channel)
    }

    private func handleWhileClosing(_ method: Method) throws(AMQPError) {
        switch method {
        case .connectionCloseOk: finish()
        case .connectionClose: confirmClose()
        default: break
        }
    }

    private func handleWhileOpen(_ method: Method) throws(AMQPError) {
        switch method {
        case .connectionClose: handleClientClose()
        case .connectionUpdateSecret(let update): updateSecret(update)
        case .connectionBlocked, .connectionUnblocked, .connectionCloseOk: break
        default:
            throw AMQPError(.channelError, "unexpected method on channel 0", method: method.id)
        }
    }

    // MARK: Channels

    private func openChannel(_ number: UInt16) throws(AMQPError) {
        guard channels.count < Int(tuning.channelMax) else {
            throw AMQPError(
                .notAllowed,
                "number of channels opened (\(channels.count)) has reached the negotiated channel_max "
                    + "(\(tuning.channelMax))", method: ChannelOpen.id)
        }
        let opened = try mappingRefusal(for: ChannelOpen.id) { () throws(Refusal) in
            try gatewayConnection.openChannel(number: number)
        }
        channels[number] = ClientChannel(opened, connection: self)
        send(.channelOpenOk(ChannelOpenOk()), channel: number)
    }

    /// Frees the number of a channel that both sides have closed.
    func forget(_ channel: ClientChannel) {
        guard channels[channel.number] === channel else { return }
        channels[channel.number] = nil
    }

    /// Answers the client's close of a channel that has ended, once the end has taken effect in the queues.
    func confirmClose(of channel: ClientChannel) {
        forget(channel)
        closingChannels[channel.number] = channel
        channel.gatewayChannel.closing.whenDone { [self] in sendCloseOk(of: channel) }
    }

    private func sendCloseOk(of channel: ClientChannel) {
        guard closingChannels[channel.number] === channel else { return }
        closingChannels[channel.number] = nil
        if stage == .open || stage == .leaving { send(.channelCloseOk(ChannelCloseOk()), channel: channel.number) }
    }

    var openChannels: [ClientChannel] { channels.all }

    // MARK: Output

    func send(_ method: Method, channel: UInt16) {
        let start = output.bytes.count
        method.encodeFrame(channel: channel, into: &output.bytes)
        output.noteReply(from: start)
        markDirty()
    }

    @inline(__always)
    func markDirty() { if !gatewayConnection.isDirty { gatewayConnection.markDirty() } }

    // MARK: Calls from the gateway

    package func flush() {
        guard !confirming.isEmpty else { return }
        let start = output.bytes.count
        for channel in confirming { channel.writeConfirms() }
        output.noteReply(from: start)
        confirming.removeAll(keepingCapacity: true)
    }

    package func resume() { for channel in openChannels { channel.replay() } }

    package func writeHeartbeat() { output.bytes.writeHeartbeat() }

    /// AMQP closes the socket without a closing handshake in all of these cases.
    package func timedOut(_ timeout: ConnectionTimeout) { finish() }

    package func alarmChanged(to reason: String?) {
        guard stage == .open && capabilities.connectionBlocked else { return }
        send(
            reason.map { .connectionBlocked(ConnectionBlocked(reason: $0)) }
                ?? .connectionUnblocked(ConnectionUnblocked()), channel: 0)
    }

    package func describe(_ snapshot: inout ConnectionSnapshot) {
        snapshot.channels = channels.count
        snapshot.frameMax = tuning.frameMax
        snapshot.channelMax = tuning.channelMax
        snapshot.heartbeat = tuning.heartbeat
    }

    // MARK: Ending

    /// Releases everything that the connection holds, and enters a stage after `open`.
    ///
    /// - Parameter done: called when its exclusive queues are gone.
    func tearDown(to next: Stage, isOrderly: Bool = false, done: @escaping () -> Void = {}) {
        for channel in openChannels { channel.end(isOrderly: isOrderly) }
        channels.removeAll()
        confirming.removeAll()
        stage = next
        gatewayConnection.close(done: done)
    }

    // MARK: Time

    package func tick(now: Instant) -> Bool {
        switch stage {
        case .header, .handshake, .closed: return false
        case .leaving: if now - closingSince > gateway.configuration.closeTimeout { confirmClose() }
        case .closing: if now - closingSince > gateway.configuration.closeTimeout { finish() }
        case .open:
            var isBusy = false
            channels.forEach { if $0.tick(now: now) { isBusy = true } }
            guard stage == .open, clientClosedAt != nil else { return isBusy }
            handleClientClose()
        }
        return true
    }
}
