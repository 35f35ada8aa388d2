import AMQP
package import Gateway
import Logging
package import Primitives
import Topology

/// One client's connection: frames in, frames out, no socket. Its bytes come through `receive` and leave through the
/// transport when the loop flushes.
package final class ClientConnection: ProtocolAdapter {
    package enum Stage: Sendable {
        /// Waiting for the protocol header.
        case header
        /// From `connection.start` to `connection.open`.
        case handshake
        case open
        /// The client's `connection.close` is answered once its exclusive queues are gone.
        case leaving
        /// Our `connection.close` or `connection.close-ok` is out: only the answer or the end of the socket matters.
        case closing
        case closed
    }

    /// Bytes of output that are written without waiting for the flush: the copy is then still in the cache, and the
    /// client can begin.
    static let spillSize = 128 << 10
    /// Output memory that is kept from flush to flush, in bytes.
    private static let keptOutput = 512 << 10
    /// Time without output after which that memory is given back.
    private static let outputRest = Interval.seconds(2)

    package static let name = "AMQP"
    package var protocolName: String { "AMQP 0-9-1" }

    let gateway: GatewayConnection
    let broker: BrokerLoop
    let transport: any ConnectionTransport
    var endpoints: ConnectionEndpoints { gateway.endpoints }

    package internal(set) var stage = Stage.header
    var handshake: Handshake
    var parser = FrameParser()
    /// The stream can no longer be cut into frames: what still comes is thrown away.
    private var hasLostFraming = false
    var closingSince = Instant.zero
    /// When the client closed the connection or its socket while channels had something to do.
    var leavesSince: Instant?
    /// The socket is gone, and the connection only finishes the publishes that it had read.
    var hasLostSocket = false

    var tuning: ConnectionTuning { didSet { gateway.propertiesRoom = tuning.propertiesRoom } }
    var capabilities: ClientCapabilities { handshake.capabilities }

    private var channels = ChannelTable()

    /// Frames for the client, not yet handed to the transport.
    var output = ByteWriter()
    private var holdsOutputMemory = false
    /// Auto-acknowledged deliveries written to `output` and not settled.
    var autoAcks: [DeliverySource] = []
    /// The client does not read: what is written to it only fills this node's memory.
    private(set) var isBackedUp = false
    /// Consumers whose queues wait for the client to read.
    var narrowed: [DeliverySource] = []
    /// Channels with confirms to write.
    var confirming: [ClientChannel] = []
    /// Bytes from the client that are done with.
    private var receivedBytes: UInt64 = 0
    /// Bytes handed to the transport.
    private(set) var sentBytes: UInt64 = 0
    var unreadAnswers = UnreadAnswers()
    private var lastSent: Instant

    package init(_ gateway: GatewayConnection, transport: any ConnectionTransport) {
        self.gateway = gateway
        broker = gateway.broker
        self.transport = transport
        lastSent = broker.now
        tuning = ConnectionTuning(
            frameMax: broker.configuration.frameMax, channelMax: broker.configuration.channelMax,
            heartbeat: broker.configuration.heartbeatSeconds)
        let mechanisms = broker.configuration.authenticationMechanisms.sorted().filter {
            $0 != .external || gateway.endpoints.isEncrypted
        }
        handshake = Handshake(offer: tuning, mechanisms: mechanisms)
    }

    // MARK: Input

    package func receive(_ buffer: UnsafeRawBufferPointer) -> Int {
        gateway.lastReceived = broker.now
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
                let configuration = broker.configuration
                let cluster = broker.node.topology.clusterName ?? configuration.clusterName
                send(.connectionStart(handshake.start(configuration: configuration, cluster: cluster)), channel: 0)
            }
        }
        do throws(AMQPError) {
            while let frame = try parser.next(buffer, at: &offset) {
                try take(frame, UnsafeRawBufferPointer(rebasing: buffer[frame.payload]))
                if stage == .closed { return buffer.count }
            }
        } catch {
            if error.code == .frameError { hasLostFraming = true }
            fail(error)
            if hasLostFraming || stage == .closed { return buffer.count }
        }
        receivedBytes &+= UInt64(offset)
        return offset
    }

    package func wanted(after rest: UnsafeRawBufferPointer) -> Int {
        guard stage != .header else { return max(1, ProtocolHeader.octets.count - rest.count) }
        guard rest.count >= FrameFormat.headerLength else { return FrameFormat.headerLength - rest.count }
        let size = Int(UInt32(bigEndian: rest.loadUnaligned(fromByteOffset: 3, as: UInt32.self)))
        return max(1, min(size, Int(tuning.frameMax)) + FrameFormat.overhead - rest.count)
    }

    private func refuseProtocol(_ buffer: UnsafeRawBufferPointer) {
        broker.logger.warning(
            "connection refused: not an AMQP 0-9-1 protocol header",
            metadata: ["connection": "\(endpoints.name)", "octets": "\(Array(buffer.prefix(8)))"])
        output.write(ProtocolHeader.octets)
        finish()
    }

    @inline(__always)
    private func take(_ frame: Frame, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        if let channel = channels[frame.channel], stage == .open {
            do throws(AMQPError) {
                try channel.receive(frame.type, payload)
            } catch {
                guard error.scope == .channel else { throw error }
                channel.fail(error)
            }
        } else {
            try takeRare(frame, payload)
        }
    }

    private func takeRare(_ frame: Frame, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        if frame.type == .heartbeat || stage == .leaving { return }
        if stage == .closing {
            if frame.channel == 0 && frame.type == .method { try takeWhileClosing(try Method(payload: payload)) }
            return
        }
        if frame.channel == 0 {
            guard frame.type == .method else { throw .unexpectedFrame("content on channel 0") }
            let method = try Method(payload: payload)
            if stage == .open { try takeOpen(method) } else { try takeHandshake(method) }
            return
        }
        guard stage == .open else { throw .channel("frame on channel \(frame.channel) before connection.open") }
        // A late answer to a close of ours that crossed one of the client's.
        if frame.type == .method && MethodID.peek(payload) == ChannelCloseOk.id { return }
        guard frame.type == .method, MethodID.peek(payload) == ChannelOpen.id else {
            throw .channel("expected 'channel.open' on channel \(frame.channel)")
        }
        _ = try ChannelOpen(payload: payload)
        try openChannel(frame.channel)
    }

    private func takeWhileClosing(_ method: Method) throws(AMQPError) {
        switch method {
        case .connectionCloseOk: finish()
        case .connectionClose: confirmClose()
        default: break
        }
    }

    private func takeOpen(_ method: Method) throws(AMQPError) {
        switch method {
        case .connectionClose: leave()
        case .connectionUpdateSecret: try updateSecret()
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
        let opened = try asking(for: ChannelOpen.id) { () throws(Refusal) in try gateway.openChannel(number: number) }
        channels[number] = ClientChannel(opened, connection: self)
        send(.channelOpenOk(ChannelOpenOk()), channel: number)
    }

    /// A channel has ended on both sides: its number may be opened again.
    func forget(_ channel: ClientChannel) {
        guard channels[channel.number] === channel else { return }
        channels[channel.number] = nil
    }

    /// The channels in order of their numbers.
    var openChannels: [ClientChannel] { channels.all }

    // MARK: Output

    /// Appends a method frame.
    func send(_ method: Method, channel: UInt16) {
        let start = output.count
        method.encodeFrame(channel: channel, into: &output)
        noteAnswer(from: start)
        markDirty()
    }

    /// Makes sure that the next flush looks at this connection.
    @inline(__always)
    func markDirty() {
        if !gateway.isDirty { gateway.markDirty() }
    }

    /// Hands everything over to the transport.
    package func flush() {
        if !confirming.isEmpty {
            let start = output.count
            for channel in confirming { channel.writeConfirms() }
            noteAnswer(from: start)
            confirming.removeAll(keepingCapacity: true)
        }
        spill()
        if stage == .closed {
            transport.close()
        } else {
            checkAnswers()
            settleAutoAcks()
            if isBackedUp { noteBacklog() }
            if !isBackedUp && !narrowed.isEmpty { widen() }
        }
    }

    /// Hands the output over to the transport.
    func spill() {
        guard !output.isEmpty else { return }
        if !hasLostSocket { output.withUnsafeBytes { transport.write($0) } }
        noteBacklog()
        sentBytes &+= UInt64(output.count)
        if output.count > ClientConnection.keptOutput { output = ByteWriter() } else { output.removeAll() }
        holdsOutputMemory = true
        lastSent = broker.now
    }

    /// The socket keeps up again: the next flush settles what it took.
    package func becameWritable() {
        if !autoAcks.isEmpty || isBackedUp || gateway.isBehindOnAnswers { markDirty() }
    }

    /// Bytes for the client that its socket has not taken.
    var waitingBytes: Int { transport.isWritable ? 0 : transport.waitingBytes + output.count }

    private func noteBacklog() {
        isBackedUp = !transport.isWritable && transport.waitingBytes >= broker.configuration.backlogLimit
    }

    /// Pauses a consumer that has delivered to this backed-up connection. If the backlog has doubled nevertheless, all
    /// consumers are paused: each of many could otherwise add one large message.
    func pauseDeliveries(after source: DeliverySource) {
        guard !source.isPaused, source.session?.canPause == true else { return }
        guard waitingBytes >= 2 * broker.configuration.backlogLimit else { return source.pause() }
        for channel in openChannels {
            for consumer in channel.consumersInOrder { consumer.pause() }
        }
    }

    private func widen() {
        let sources = narrowed
        narrowed = []
        for source in sources { source.widen() }
    }

    /// The socket keeps up: what it took is settled.
    package func settleAutoAcks() {
        guard !autoAcks.isEmpty && transport.isWritable && !hasLostSocket else { return }
        var settling: [DeliverySource] = []
        swap(&settling, &autoAcks)
        for source in settling { source.settleWritten() }
        settling.removeAll(keepingCapacity: true)
        if autoAcks.isEmpty { swap(&settling, &autoAcks) }
    }

    // MARK: What the gateway says

    package func setReading(_ isOn: Bool) {
        if !isOn || stage != .closed { transport.setReading(isOn) }
    }

    package func alarmChanged(to reason: String?) {
        guard stage == .open && capabilities.connectionBlocked else { return }
        send(
            reason.map { .connectionBlocked(ConnectionBlocked(reason: $0)) }
                ?? .connectionUnblocked(ConnectionUnblocked()), channel: 0)
    }

    /// A right that was taken away ends what it was needed for.
    package func permissionsChanged() {
        for channel in openChannels { channel.cancelForbiddenConsumers() }
    }

    package func describe(_ snapshot: inout ConnectionSnapshot) {
        if stage == .leaving || stage == .closing || stage == .closed { snapshot.state = "closing" }
        snapshot.channels = channels.count
        (snapshot.frameMax, snapshot.channelMax, snapshot.heartbeat) = (
            tuning.frameMax, tuning.channelMax, tuning.heartbeat
        )
        (snapshot.receivedBytes, snapshot.sentBytes) = (receivedBytes, sentBytes)
    }

    // MARK: Ending

    /// Gives everything back that the connection holds, and goes on to a stage behind `open`.
    ///
    /// - Parameter done: called when its exclusive queues are gone.
    func tearDown(to next: Stage, isOrderly: Bool = false, done: @escaping () -> Void = {}) {
        for channel in openChannels { channel.end(isOrderly: isOrderly) }
        channels.removeAll()
        autoAcks.removeAll()
        narrowed.removeAll()
        confirming.removeAll()
        stage = next
        gateway.close(done: done)
    }

    // MARK: Time

    /// Heartbeats and time limits. Called about twice a second.
    package func tick(now: Instant) {
        switch stage {
        case .header, .handshake:
            guard now - gateway.connectedAt > broker.configuration.handshakeTimeout else { return }
            broker.logger.warning("handshake timeout", metadata: ["connection": "\(endpoints.name)"])
            finish()
        case .leaving:
            if now - closingSince > broker.configuration.closeTimeout { confirmClose() }
        case .closing:
            if now - closingSince > broker.configuration.closeTimeout { finish() }
        case .open:
            channels.forEach { $0.tick(now: now) }
            expireAnswers(now: now)
            guard stage == .open else { return }
            if leavesSince != nil { return leave() }
            if holdsOutputMemory && output.isEmpty && now - lastSent > ClientConnection.outputRest {
                holdsOutputMemory = false
                output = ByteWriter()
            }
            beat(now: now)
        case .closed: break
        }
    }

    private func beat(now: Instant) {
        guard tuning.heartbeat > 0 else { return }
        let half = Interval.milliseconds(UInt64(tuning.heartbeat) * 500)
        if now - lastSent >= half {
            output.writeHeartbeat()
            markDirty()
        }
        // While we do not read, silence says nothing.
        if gateway.readingHolds > 0 { gateway.lastReceived = now }
        guard now - gateway.lastReceived > half * 4 else { return }
        broker.logger.warning(
            "missed heartbeats from client",
            metadata: ["connection": "\(endpoints.name)", "timeout": "\(tuning.heartbeat)s"])
        finish()
    }
}
