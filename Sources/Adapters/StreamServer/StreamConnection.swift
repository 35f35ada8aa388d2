package import Gateway
import Logging
package import Primitives
import StreamProtocol

/// The stream protocol adapter of one client connection. It parses frames and ends the connection. A `StreamHandshake`
/// executes the frames that log the client in, and a `StreamClientSession` executes the rest.
package final class StreamConnection: ProtocolAdapter {
    package static let clientProtocol = ClientProtocol.stream

    package let gatewayConnection: GatewayConnection
    let output: ConnectionOutput
    private let input: SerialInput
    /// Nil once the connection is closed.
    private var handshake: StreamHandshake?
    private var session: StreamClientSession?
    /// The most bytes after a frame's size field.
    private var frameLimit: Int
    /// The bytes that the incomplete frame in `input` lacks, if that is known.
    private var missingBytes = 0
    private var hasSeenFrame = false
    /// Whether the input is paused because too many frames wait in `FrameOrder`.
    private var waitsForPendingFrames = false
    /// The client's Close, which is answered after its earlier frames.
    private var pendingClose: UInt32?

    package init(_ gatewayConnection: GatewayConnection) {
        self.gatewayConnection = gatewayConnection
        output = gatewayConnection.output
        input = SerialInput(gatewayConnection)
        let configuration = gatewayConnection.gateway.configuration
        frameLimit = Int(max(configuration.stream.initialFrameMax, configuration.logins.frameSize))
        handshake = StreamHandshake(self)
    }

    package var protocolName: String { "stream" }

    /// The address under which this node serves the client's streams.
    /// Behind a load balancer, all nodes can advertise its address, and clients need no address resolver.
    var advertised: (host: String, port: Int) {
        let options = gatewayConnection.gateway.configuration.stream
        let socketEndpoints = gatewayConnection.endpoints
        let address = socketEndpoints.isEncrypted ? options.advertisedTLS : options.advertised
        // Local clients dial this name, and certificates contain it.
        let localHostName = socketEndpoints.host == "127.0.0.1" ? "localhost" : socketEndpoints.host
        return (address.host ?? options.advertised.host ?? localHostName, address.port ?? socketEndpoints.port)
    }

    func opened(_ channel: GatewayChannel, frameLimit: Int) {
        input.channel = channel
        self.frameLimit = frameLimit
        session = StreamClientSession(channel, connection: self)
    }

    // MARK: Input

    package static func recognizes(_ firstBytes: UnsafeRawBufferPointer) -> Bool? {
        firstBytes.count < 8
            ? nil : firstBytes[4..<8].elementsEqual([0, UInt8(StreamKey.peerProperties.rawValue), 0, 1])
    }

    package func consume(_ buffer: UnsafeRawBufferPointer) -> Int {
        // Complete the partial frame separately, so that the frames after it are parsed without a copy.
        let split = missingBytes < buffer.count ? missingBytes : 0
        if split > 0 { input.receive(UnsafeRawBufferPointer(rebasing: buffer[..<split]), parse) }
        input.receive(UnsafeRawBufferPointer(rebasing: buffer[split...]), parse)
        return buffer.count
    }

    package func resume() {
        input.receive(UnsafeRawBufferPointer(start: nil, count: 0), parse)
        if output.hasLostSocket && input.isDrained && session?.order.isIdle != false { close() }
    }

    private func parse(_ bytes: UnsafeRawBufferPointer) -> (consumed: Int, nextSize: Int) {
        var offset = 0
        missingBytes = 0
        while input.isReady, let size = StreamFrame.size(in: bytes, at: offset) {
            guard size - 4 <= frameLimit else {
                reject(bytes[offset...], .frameTooLarge, "frame too large", "\(size - 4) bytes, limit \(frameLimit)")
                break
            }
            do throws(DecodingFailure) {
                guard let frame = try StreamFrame(in: bytes, at: offset) else {
                    missingBytes = size - (bytes.count - offset)
                    return (offset, size)
                }
                input.frameIsComplete()
                if let session, mustSuspend(frame, of: session) {
                    suspend(session)
                    break
                }
                try execute(frame, bytes: UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + size]))
                if session?.order.isFull == true && !input.isPaused { waitForPendingFrames() }
                hasSeenFrame = true
                offset += size
            } catch {
                let detail = if case .invalid(let field) = error { "invalid \(field)" } else { "a field is missing" }
                reject(bytes[offset...], .unknownFrame, "unknown frame", detail)
            }
        }
        return (offset, 0)
    }

    private func mustSuspend(_ frame: StreamFrame, of session: StreamClientSession) -> Bool {
        let publisher: Publisher = session.channel.publisher
        guard frame.key == .publish else { return frame.key == .storeOffset && publisher.congestion.hasStalledQueue }
        if publisher.mustSuspend || gatewayConnection.isInMinority { return true }
        // A Publish frame begins with the publisher's ID.
        return frame.content.first.map { session.streams.hitsAlarm(publisher: $0) } ?? false
    }

    /// Defers a frame during an alarm, in a minority, or for a stalled stream. Credit frames may overtake it.
    private func suspend(_ session: StreamClientSession) {
        input.pause()
        input.allowOvertaking { [self] bytes in
            guard StreamFrame.size(in: bytes, at: 0) ?? 0 <= frameLimit + 4 else { return .barrier }
            do throws(DecodingFailure) {
                guard let frame = try StreamFrame(in: bytes, at: 0) else { return .incomplete }
                guard frame.key != .publish && frame.key != .storeOffset else { return .kept(frame.size) }
                guard frame.key == .credit || frame.key == .heartbeat, !session.order.isFull else { return .barrier }
                try execute(frame, bytes: UnsafeRawBufferPointer(rebasing: bytes[..<frame.size]))
                return .executed(frame.size)
            } catch {
                return .barrier
            }
        }
        session.channel.publisher.pacer.whenResumed { [self] in
            input.unpause()
            resume()
        }
    }

    private func execute(_ frame: StreamFrame, bytes: UnsafeRawBufferPointer) throws(DecodingFailure) {
        if frame.key == .publish, !frame.isResponse, let session { return try session.publish(frame, bytes: bytes) }
        switch try StreamClientFrame(frame) {
        case .heartbeat, .closed: break
        case .request(let correlation, .close):
            guard session?.order.isIdle == false else { return answerClose(correlation) }
            pendingClose = correlation
            waitForPendingFrames()
        case let decoded:
            guard handshake?.execute(decoded) == true || session?.execute(decoded, size: bytes.count) == true else {
                throw .invalid("command at this point")
            }
        }
    }

    private func answerClose(_ correlation: UInt32) {
        gatewayConnection.log("connection closed by its client")
        send(.response(StreamResponse(.close, correlation: correlation)))
        close(isOrderly: true)
    }

    private func reject(_ bytes: Slice<UnsafeRawBufferPointer>, _ code: StreamCode, _ reason: String, _ detail: String)
    {
        guard !hasSeenFrame else { return fail(code, reason, detail: detail) }
        gatewayConnection.logForeignProtocol(expected: "a stream protocol frame", bytes)
        send(.close(correlation: 1, code, reason: reason))
        close()
    }

    // MARK: Operations that wait

    /// Holds the following frames back until `finish` is called.
    func begin() { input.pause() }

    /// Ends the pending operation with its response, and continues with the next frame.
    func finish(_ responses: StreamServerFrame...) {
        guard input.isPaused else { return }
        for response in responses { send(response) }
        input.unpause()
        resume()
    }

    private func waitForPendingFrames() {
        waitsForPendingFrames = true
        begin()
    }

    /// Resumes a Close or the input that was waiting for the session's frames.
    func ticketFinished() {
        guard let order = session?.order else { return }
        if let correlation = pendingClose {
            if order.isIdle { answerClose(correlation) }
        } else if waitsForPendingFrames && !order.isFull {
            waitsForPendingFrames = false
            finish()
        } else if output.hasLostSocket {
            resume()
        }
    }

    // MARK: Output

    func send(_ frame: StreamServerFrame) { reply { frame.encode(into: &$0) } }

    /// Writes a frame other than Deliver.
    func reply(_ frame: (inout ByteWriter) -> Void) {
        guard !output.isFinished else { return }
        let start = output.bytes.count
        frame(&output.bytes)
        output.noteReply(from: start)
        gatewayConnection.markDirty()
    }

    package func writeHeartbeat() { StreamServerFrame.heartbeat.encode(into: &output.bytes) }

    package func flush() { session?.streams.flush() }

    /// The protocol has no frame for this. The client notices only that it is not read.
    package func alarmChanged(to reason: String?) {}

    package func describe(_ snapshot: inout ConnectionSnapshot) {
        snapshot.frameMax = UInt32(clamping: frameLimit)
        snapshot.heartbeat = UInt16(clamping: handshake?.heartbeatSeconds ?? 0)
    }

    // MARK: Ending

    /// Logs an error, sends it to the client and closes the connection.
    func fail(_ code: StreamCode, _ reason: String, detail: String? = nil) {
        guard handshake != nil else { return }
        gatewayConnection.log("connection closed: \(reason)\(detail.map { ": " + $0 } ?? "")", level: .warning)
        send(.close(correlation: 1, code, reason: reason))
        close()
    }

    /// - Parameter afterClient: whether the socket stays open until the client has read the last frame and closed it.
    func close(isOrderly: Bool = false, afterClient: Bool = true) {
        let wasOpen = handshake.take() != nil
        input.close()
        session?.order.close()
        session.take()?.channel.end(isOrderly: isOrderly)
        guard !output.hasLostSocket else { return gatewayConnection.disconnected() }
        guard wasOpen else { return }
        gatewayConnection.close()
        output.finish(afterClient: afterClient)
    }

    /// No Close frame is sent, because client libraries reconnect only when a socket closes unexpectedly.
    package func shutDown(_ reason: String) {
        if handshake != nil { gatewayConnection.log("connection closed: \(reason)", level: .warning) }
        close(isOrderly: true, afterClient: false)
    }

    package func timedOut(_ timeout: ConnectionTimeout) { close(afterClient: false) }

    package func tick(now: Instant) -> Bool {
        if let refusal = input.timeoutRefusal(now: now) { shutDown(refusal.text) }
        return session?.tick(now: now) == true || input.isPaused
    }

    /// The frames that were read are still executed, such as a last StoreOffset.
    package func socketClosed() {
        guard session != nil else { return close() }
        // The client sends these messages again through another node.
        if gatewayConnection.heldInput.isWaiting && gatewayConnection.isInMinority { return close() }
        if !input.isPaused { gatewayConnection.log("client unexpectedly closed its socket", level: .warning) }
        resume()
    }
}
