import AMQP
package import Gateway
import Logging
import MQTT
package import Primitives

/// The MQTT adapter of one client connection. It parses packets and ends the connection. A `Handshake` executes the
/// CONNECT packet, and an `MQTTSession` all later ones.
package final class MQTTConnection: ProtocolAdapter {
    private enum State {
        case connecting
        case open
        case closed
    }

    package static let clientProtocol = ClientProtocol.mqtt
    /// The size from which a packet counts against the node's memory budget for large messages.
    private static let largePacketSize = 256 << 10
    private static let maxReadPause = Interval.milliseconds(200)

    package let gatewayConnection: GatewayConnection
    let output: ConnectionOutput
    private let input: SerialInput
    private var state = State.connecting
    /// Nil until the CONNECT packet has named it.
    private(set) var version: MQTTVersion?
    var session: MQTTSession?
    /// The largest packet that the client may send, in bytes.
    var packetLimit: Int
    /// In seconds.
    var keepAlive: UInt16 = 0
    var userProperties: [Connect.UserProperty] = []
    /// When the pending operation fails. An operation that waits for other clients has no deadline.
    private var deadline = Instant.distantFuture
    /// When reading was suspended because the connection's messages are backed up.
    private var readingPausedAt: Instant?
    private(set) var inputAge: RequestArrival

    package init(_ gatewayConnection: GatewayConnection) {
        self.gatewayConnection = gatewayConnection
        output = gatewayConnection.output
        input = SerialInput(gatewayConnection)
        inputAge = gatewayConnection.gateway.currentArrival
        packetLimit = gatewayConnection.gateway.configuration.mqtt.maxPacketSizeBeforeLogin
        gatewayConnection.deadlines.handshake = gatewayConnection.gateway.configuration.mqtt.loginTimeout
    }

    var isClosed: Bool { state == .closed }

    package var protocolName: String {
        switch version {
        case .v31?: "MQTT 3-1"
        case .v311?: "MQTT 3-1-1"
        case .v5?: "MQTT 5-0"
        case nil: "MQTT"
        }
    }

    // MARK: Input

    package static func recognizes(_ firstBytes: UnsafeRawBufferPointer) -> Bool? {
        firstBytes.first.map { $0 >> 4 == PacketType.connect.rawValue }
    }

    package func consume(_ buffer: UnsafeRawBufferPointer) -> Int {
        inputAge = gatewayConnection.gateway.currentArrival
        input.receive(buffer, parse)
        return buffer.count
    }

    package func resume() {
        input.receive(UnsafeRawBufferPointer(start: nil, count: 0), parse)
        guard output.hasLostSocket else { return }
        guard input.isDrained else {
            // Keep waiting only for a pure publisher that sent DISCONNECT. Others would delay a will, or lose messages.
            let mayKeepWaiting = waitingDisconnect != nil && session?.subscriptions.isEmpty == true
            let mayWaitLong = gatewayConnection.heldInput.isWaiting || session?.awaitsEarlierWill == true
            return mayWaitLong && !mayKeepWaiting ? abandon() : ()
        }
        if state == .open { gatewayConnection.log("client unexpectedly closed its socket", level: .warning) }
        close(publishesWill: true)
    }

    /// Ends the connection of a departed client, and discards its waiting packets except a DISCONNECT.
    private func abandon() {
        if let packet = waitingDisconnect, (try? session?.disconnect(packet)) != nil { return }
        close(publishesWill: true)
    }

    private func parse(_ bytes: UnsafeRawBufferPointer) -> (consumed: Int, nextSize: Int) {
        var offset = 0
        do throws(MQTTError) {
            while input.isReady && offset < bytes.count {
                let rest = UnsafeRawBufferPointer(rebasing: bytes[offset...])
                guard state == .open || MQTTConnection.recognizes(rest) == true else {
                    gatewayConnection.logForeignProtocol(expected: "an MQTT CONNECT packet", rest)
                    close(publishesWill: false)
                    break
                }
                guard let size = try Packet.size(in: rest) else { break }
                try checkPacketSize(size: size)
                guard size <= rest.count else { return (offset, size) }
                input.frameIsComplete()
                if try execute(try Packet(UnsafeRawBufferPointer(rebasing: rest[..<size]))) { offset += size }
            }
        } catch {
            fail(error)
        }
        return (offset, 0)
    }

    private func checkPacketSize(size: Int) throws(MQTTError) {
        guard size <= packetLimit else {
            throw MQTTError(.packetTooLarge, "a packet of \(size) bytes is larger than the limit of \(packetLimit)")
        }
        guard size >= MQTTConnection.largePacketSize, state == .open, input.channel == nil else { return }
        do { input.channel = try gatewayConnection.openChannel() } catch { throw MQTTError(.quotaExceeded, error.text) }
    }

    /// - Returns: false if the packet has started an operation that it depends on, and must be executed again after it.
    private func execute(_ packet: Packet) throws(MQTTError) -> Bool {
        if state == .open, let session { return try session.execute(packet) }
        do {
            version = try Connect.version(of: packet)
        } catch {
            // Clients of all versions understand the refusal of MQTT 3.1.1.
            if error.code == .unsupportedVersion { version = .v311 }
            throw error
        }
        try Handshake(try Connect(packet), self).start()
        return true
    }

    /// A valid DISCONNECT packet that has arrived, but waits behind earlier packets.
    var waitingDisconnect: Disconnect? {
        guard state == .open, let version else { return nil }
        return input.withWaitingBytes { bytes in
            var rest = bytes[...]
            while let size = try? Packet.size(in: UnsafeRawBufferPointer(rebasing: rest)), size <= rest.count,
                let packet = try? Packet(UnsafeRawBufferPointer(rebasing: rest.prefix(size)))
            {
                if packet.type == .disconnect { return try? Disconnect(packet, version) }
                rest = rest.dropFirst(size)
            }
            return nil
        }
    }

    // MARK: Operations that wait

    /// Holds the following packets back until `finish` is called.
    ///
    /// - Parameter limit: how long the operation may take; nil for no limit.
    func begin(limit: Interval?) {
        deadline = limit.map { gatewayConnection.gateway.now + $0 } ?? .distantFuture
        input.pause()
    }

    /// Ends the pending operation, and continues with the next packet.
    func finish() {
        guard input.isPaused else { return }
        deadline = .distantFuture
        input.unpause()
        resume()
    }

    /// Stops executing packets until `isReady` holds. The wait is usually short, so reading stops too at first.
    func wait(in timeSlices: TimeSliceScheduler, until isReady: @escaping () -> Bool) {
        begin(limit: nil)
        gatewayConnection.holdReading()
        readingPausedAt = gatewayConnection.gateway.now
        timeSlices.wait(until: { [self] in isClosed || isReady() }) { [self] in
            if readingPausedAt.take() != nil { gatewayConnection.releaseReading() }
            finish()
        }
    }

    /// Holds a PUBLISH packet back during an alarm, and returns whether it has to be executed again afterwards.
    @inline(__always)
    func waitsForAlarm() -> Bool {
        guard gatewayConnection.mustAwaitAlarm else { return false }
        begin(limit: nil)
        letAcknowledgementsPass()
        gatewayConnection.awaitAlarm { [self] in finish() }
        return true
    }

    /// Lets acknowledgements overtake waiting packets, because they may be needed to end the wait.
    private func letAcknowledgementsPass() {
        input.allowOvertaking { [self] bytes in
            do throws(MQTTError) {
                guard let size = try Packet.size(in: bytes), size <= bytes.count else { return .incomplete }
                let packet = try Packet(UnsafeRawBufferPointer(rebasing: bytes[..<size]))
                guard [.puback, .pubrec, .pubcomp, .pingreq].contains(packet.type) else { return .kept(size) }
                _ = try session?.execute(packet)
                return .executed(size)
            } catch {
                return .barrier
            }
        }
    }

    // MARK: Output

    func reply(_ write: (inout ByteWriter) -> Void) {
        guard state != .closed else { return }
        let start = output.bytes.count
        write(&output.bytes)
        output.noteReply(from: start)
        gatewayConnection.markDirty()
    }

    /// The CONNACK packet has been written.
    func accepted() {
        state = .open
        // MQTT-3.1.2-22
        gatewayConnection.deadlines.silenceLimit = keepAlive == 0 ? nil : .milliseconds(UInt64(keepAlive) * 1_500)
    }

    /// Only clients send PINGREQ.
    package func writeHeartbeat() {}

    package func flush() { session?.flush() }

    /// MQTT has no packet for this. The client notices only that it is not read.
    package func alarmChanged(to reason: String?) {}

    package func describe(_ snapshot: inout ConnectionSnapshot) {
        snapshot.heartbeat = keepAlive
        snapshot.channelMax = 0
        snapshot.channels = 0
        guard let clientID = gatewayConnection.clientID?.text else { return }
        snapshot.clientProperties = ["client_id": .string(clientID)]
        if !userProperties.isEmpty {
            let fields = userProperties.map { FieldTable.Field($0.name, .string($0.value)) }
            snapshot.clientProperties.fields.append(FieldTable.Field("user_property", .table(FieldTable(fields))))
        }
        snapshot.mqtt = session?.snapshot
    }

    // MARK: Ending

    /// Logs an error, reports it to the client as far as its version allows, and closes the connection.
    func fail(_ error: MQTTError, level: Logger.Level = .warning) {
        guard state != .closed else { return }
        let client = gatewayConnection.clientID.map { " (client '\($0.text)')" } ?? ""
        gatewayConnection.log(
            "connection \(state == .open ? "closed" : "refused"): \(error.text)\(client)", level: level)
        close(with: error.code, publishesWill: true)
    }

    /// - Parameter publishesWill: ignored before the CONNACK packet, because the client has not been accepted then.
    func close(with reason: ReasonCode? = nil, publishesWill: Bool) {
        let previous = state
        if let reason, let version, !output.hasLostSocket {
            if previous == .connecting { reply { $0.writeConnack(reason.connackCode, version) } }
            if previous == .open && version == .v5 { reply { $0.writeDisconnect(reason, version) } }
        }
        state = .closed
        let channel = input.channel
        input.close()
        channel?.end()
        session.take()?.end(publishesWill: publishesWill && previous == .open)
        guard !output.hasLostSocket else { return gatewayConnection.disconnected() }
        guard previous != .closed else { return }
        gatewayConnection.close()
        output.finish(afterClient: true)
    }

    package func shutDown(_ reason: String) {
        if output.hasLostSocket && state == .open { return abandon() }
        fail(
            MQTTError(gatewayConnection.gateway.isShuttingDown ? .serverShuttingDown : .administrativeAction, reason),
            level: .info
        )
    }

    package func timedOut(_ timeout: ConnectionTimeout) {
        switch timeout {
        case .handshake: close(with: .serverUnavailable, publishesWill: false)
        case .heartbeat: close(with: .keepAliveTimeout, publishesWill: true)
        case .unreadReplies: close(with: .quotaExceeded, publishesWill: true)
        }
    }

    package func tick(now: Instant) -> Bool {
        if now > deadline {
            fail(MQTTError(.unspecifiedError, "the MQTT store has no leader, or the leader did not respond in time"))
        }
        if let since = readingPausedAt, now - since >= MQTTConnection.maxReadPause, input.isPaused {
            readingPausedAt = nil
            letAcknowledgementsPass()
            gatewayConnection.releaseReading()
            resume()
        }
        return input.isPaused
    }

    /// Many clients send and close without waiting for an answer, so the packets that were read are still executed.
    package func socketClosed() { if state == .closed { gatewayConnection.disconnected() } else { resume() } }
}

extension ReasonCode {
    /// The code for a CONNACK packet, which does not allow all codes of a DISCONNECT packet.
    fileprivate var connackCode: ReasonCode {
        switch self {
        case .serverShuttingDown, .sessionTakenOver, .administrativeAction, .useAnotherServer, .unspecifiedError:
            .serverUnavailable
        default: self
        }
    }
}
