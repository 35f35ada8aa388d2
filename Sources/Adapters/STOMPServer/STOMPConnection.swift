import AMQP
package import Gateway
import Logging
package import Primitives
import STOMP

/// The STOMP adapter of one client connection. It parses frames, logs the client in and ends the connection; a
/// `STOMPSession` executes the frames in between.
package final class STOMPConnection: ProtocolAdapter {
    private enum State {
        /// No frame has arrived yet, or the login is pending.
        case connecting
        case open(STOMPSession)
        case closed
    }

    package static let clientProtocol = ClientProtocol.stomp

    package let gatewayConnection: GatewayConnection
    let output: ConnectionOutput
    let options: STOMPOptions
    private let input: SerialInput
    private let parser = STOMPParser()
    private var state = State.connecting
    private var pendingReceipt: Bytes?
    /// The negotiated interval of the client's heart-beats, in milliseconds.
    private var heartbeat: UInt64 = 0

    package init(_ gatewayConnection: GatewayConnection) {
        self.gatewayConnection = gatewayConnection
        output = gatewayConnection.output
        options = gatewayConnection.gateway.configuration.stomp
        input = SerialInput(gatewayConnection)
        gatewayConnection.deadlines.handshake = options.loginTimeout
        parser.limits.headLength = options.maxFrameSizeBeforeLogin
        parser.limits.bodyLength = options.maxFrameSizeBeforeLogin
        // The first frame may then be a SEND of any size.
        if options.connectsImplicitly { parser.limits = limitsAfterLogin }
    }

    var version: STOMPVersion { parser.version }
    package var protocolName: String { "STOMP \(version.rawValue)" }

    private var limitsAfterLogin: STOMPLimits {
        var limits = STOMPLimits()
        limits.bodyLength = min(options.maxFrameSize, gatewayConnection.gateway.configuration.maxMessageSize)
        return limits
    }

    // MARK: Input

    package static func recognizes(_ firstBytes: UnsafeRawBufferPointer) -> Bool? {
        let starts = ["CONNECT".utf8, "STOMP".utf8]
        if starts.contains(where: { firstBytes.starts(with: $0) }) { return true }
        return starts.contains { $0.starts(with: firstBytes) } ? nil : false
    }

    package func consume(_ buffer: UnsafeRawBufferPointer) -> Int {
        input.receive(buffer, parse)
        return buffer.count
    }

    package func resume() {
        input.receive(UnsafeRawBufferPointer(start: nil, count: 0), parse)
        if output.hasLostSocket && (input.isDrained || isOnlyAwaitingCommit) { close() }
    }

    /// Whether nothing is pending but a commit, which completes without the client, and possibly a DISCONNECT.
    private var isOnlyAwaitingCommit: Bool {
        guard case .open(let session) = state, session.channel.isCommitting else { return false }
        return input.withWaitingBytes { bytes in
            let next = bytes.drop { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }
            return next.isEmpty || next.starts(with: "DISCONNECT".utf8)
        }
    }

    private func parse(_ bytes: UnsafeRawBufferPointer) -> (consumed: Int, nextSize: Int) {
        var offset = 0
        while input.isReady {
            let start = offset
            do throws(STOMPSyntaxError) {
                guard let frame = try parser.next(bytes, at: &offset) else { break }
                input.frameIsComplete()
                do throws(STOMPFailure) {
                    if try !execute(frame) { offset = start }
                } catch {
                    fail(error, receipt: frame["receipt"].map { Bytes(copying: $0) })
                }
            } catch {
                guard case .connecting = state, case .unknownCommand = error else {
                    fail(STOMPFailure(error), receipt: parser.partialFrame?["receipt"].map { Bytes(copying: $0) })
                    break
                }
                gatewayConnection.logForeignProtocol(expected: "a STOMP frame", bytes[offset...])
                close(with: STOMPFailure(error))
            }
        }
        return (offset, parser.largestFrameSize)
    }

    /// - Returns: false if the frame has started an operation that it depends on, and must be executed again after it.
    private func execute(_ frame: STOMPFrame) throws(STOMPFailure) -> Bool {
        if case .open(let session) = state { return try session.execute(frame) }
        if frame.command == .connect || frame.command == .stomp {
            try connect(frame)
            return true
        }
        guard options.connectsImplicitly else {
            throw STOMPFailure("Illegal command", "You must log in using CONNECT first")
        }
        logIn(frame, user: nil, password: nil, vhost: options.defaultVirtualHost) { _ in }
        return false
    }

    // MARK: Operations that wait

    /// Holds the following frames back until `finish` is called.
    func begin(_ frame: STOMPFrame) {
        pendingReceipt = frame["receipt"].map { Bytes(copying: $0) }
        input.pause()
    }

    /// Holds a SEND back until its publisher may continue.
    func suspend(_ frame: STOMPFrame, of session: STOMPSession) {
        begin(frame)
        letAcknowledgementsPass(of: session)
        session.channel.publisher.pacer.whenResumed { [self] in finish(sendsReceipt: false) }
    }

    /// Executes plain acknowledgements ahead of the waiting SEND frames, because they may be needed to end the wait.
    func letAcknowledgementsPass(of session: STOMPSession) {
        let aheadParser = STOMPParser()
        aheadParser.version = parser.version
        aheadParser.limits = parser.limits
        input.allowOvertaking { [self] bytes in
            var size = 0
            let next: STOMPFrame?
            do { next = try aheadParser.next(bytes, at: &size) } catch { return .barrier }
            // Heart-beats may precede an incomplete frame.
            guard let next else { return size > 0 ? .executed(size) : .incomplete }
            // A client without receipts relies on the order, so that a job is not acknowledged before its result.
            guard next.command != .send else { return next["receipt"] == nil ? .barrier : .kept(size) }
            guard next.command == .ack || next.command == .nack, next["transaction"] == nil, next["receipt"] == nil
            else { return .barrier }
            do throws(STOMPFailure) { _ = try session.execute(next) } catch { fail(error) }
            return .executed(size)
        }
    }

    /// Ends the pending operation, and continues with the next frame.
    ///
    /// - Parameter sendsReceipt: false if the frame's receipt depends on something else.
    func finish(_ refusal: Refusal? = nil, sendsReceipt: Bool = true, then beforeResuming: () -> Void = {}) {
        guard input.isPaused else { return }
        if let refusal { return fail(STOMPFailure(refusal)) }
        if sendsReceipt { pendingReceipt?.withUnsafeBytes(writeReceipt) }
        pendingReceipt = nil
        beforeResuming()
        input.unpause()
        resume()
    }

    // MARK: Connecting

    private func connect(_ frame: STOMPFrame) throws(STOMPFailure) {
        guard let version = STOMPVersion.negotiate(frame.string("accept-version") ?? "1.0") else {
            throw STOMPFailure("Version mismatch", "Supported versions are 1.0,1.1,1.2")
        }
        parser.version = version
        let fields = (frame.string("heart-beat") ?? "0,0").split(separator: ",").map { UInt32($0.filter { $0 != " " }) }
        guard fields.count == 2, let clientSendInterval = fields[0].map(UInt64.init),
            let clientReceiveInterval = fields[1].map(UInt64.init)
        else {
            throw .invalid("heart-beat", "two numbers of milliseconds, such as 10000,10000")
        }
        // As in RabbitMQ, intervals are whole seconds and at least one.
        let sendInterval = clientReceiveInterval == 0 ? 0 : max(1, clientReceiveInterval / 1_000) * 1_000
        let receiveInterval = clientSendInterval == 0 ? 0 : max(1, clientSendInterval / 1_000) * 1_000
        let sendsReceiptsBeforeCommit = try frame.flag("receipts-before-commit") ?? false
        let (user, password) = (frame.string("login"), frame["passcode"].map { Array($0) })
        logIn(frame, user: user, password: password, vhost: frame.string("host") ?? options.defaultVirtualHost) {
            [self] in
            heartbeat = receiveInterval
            // Ticks are half a second apart, and the heart-beat must be out before the interval ends.
            gatewayConnection.deadlines.heartbeatAfter = sendInterval == 0 ? nil : .milliseconds(sendInterval / 2 - 250)
            gatewayConnection.deadlines.silenceLimit =
                receiveInterval == 0 ? nil : .milliseconds(2 * max(receiveInterval, clientSendInterval))
            $0.sendsReceiptsBeforeCommit = sendsReceiptsBeforeCommit
            let session = $0.id
            write(.connected) {
                if !options.hidesServer {
                    $0.writeSTOMPHeader("server", gatewayConnection.gateway.configuration.serverName, .v1_0)
                }
                $0.writeSTOMPHeader("session", session, .v1_0)
                $0.writeSTOMPHeader("heart-beat", "\(sendInterval),\(receiveInterval)", .v1_0)
                $0.writeSTOMPHeader("version", version.rawValue, .v1_0)
                $0.writeSTOMPBody()
            }
        }
    }

    private func logIn(
        _ frame: STOMPFrame, user: String?, password: [UInt8]?, vhost: String, opened: @escaping (STOMPSession) -> Void
    ) {
        let name = user ?? options.defaultUser
        let defaultSecret = name == options.defaultUser ? Array(options.defaultPassword.utf8) : []
        let httpLogin = user == nil && options.usesHTTPAuthorization ? gatewayConnection.httpCredentials : nil
        let credentials = httpLogin ?? .password(user: name, password ?? defaultSecret)
        let usesCertificate = user == nil && options.logsInByCertificate && gatewayConnection.certificateSubject != nil
        let namesHost = frame["host"] != nil && vhost != "/"
        let open = { [self] in
            do throws(Refusal) {
                try gatewayConnection.open(vhost)
                let session = STOMPSession(try gatewayConnection.openChannel(), connection: self)
                state = .open(session)
                input.channel = session.channel
                parser.limits = limitsAfterLogin
                opened(session)
                finish(sendsReceipt: false)
            } catch {
                fail(
                    STOMPFailure(
                        "Bad CONNECT", error.text + (namesHost ? " (the 'host' header names the virtual host)" : "")))
            }
        }
        let done = { [self] (refusal: Refusal?) in
            guard let refusal else { return gatewayConnection.prepareToOpen(vhost, open) }
            if refusal.isUnavailable { return close(with: STOMPFailure(refusal)) }
            let userDescription = usesCertificate ? "the certificate's user" : "user '\(credentials.user)'"
            let advice = usesCertificate ? "" : gatewayConnection.advice(onRefusalOf: credentials)
            close(with: STOMPFailure("Bad CONNECT", "Access refused for \(userDescription)\(advice)"))
        }
        gatewayConnection.mechanism = usesCertificate ? "EXTERNAL" : "PLAIN"
        gatewayConnection.clientProperties = ["product": "STOMP client"]
        begin(frame)
        if usesCertificate {
            gatewayConnection.logInByCertificate(done)
        } else {
            gatewayConnection.logIn(credentials, done)
        }
    }

    // MARK: Output

    /// Writes a frame other than MESSAGE. `rest` writes its headers and its body.
    private func write(_ command: STOMPCommand, _ rest: (inout ByteWriter) -> Void) {
        let start = output.bytes.count
        output.bytes.writeSTOMP(command)
        rest(&output.bytes)
        endFrame()
        output.noteReply(from: start)
        gatewayConnection.markDirty()
    }

    /// RabbitMQ ends every frame with a line feed, and some clients rely on it.
    func endFrame() {
        output.bytes.write(UInt8(10))
        output.endPart()
    }

    func writeReceipt(_ id: UnsafeRawBufferPointer) {
        write(.receipt) {
            $0.writeSTOMPHeader("receipt-id", id, version)
            $0.writeSTOMPBody()
        }
    }

    package func writeHeartbeat() { endFrame() }

    package func flush() { if case .open(let session) = state { session.processConfirms() } }

    /// STOMP has no frame for this. The client notices only that it is not read.
    package func alarmChanged(to reason: String?) {}

    package func describe(_ snapshot: inout ConnectionSnapshot) {
        snapshot.heartbeat = UInt16(clamping: heartbeat / 1_000)
    }

    // MARK: Ending

    /// Logs an error, sends it to the client and closes the connection.
    ///
    /// - Parameter receipt: the `receipt` header of the frame that caused the error, if it is not the pending one.
    func fail(_ failure: STOMPFailure, receipt: Bytes? = nil, isOrderly: Bool = false) {
        if case .closed = state { return }
        gatewayConnection.log("connection closed: \(failure.message): \(failure.detail)", level: .warning)
        close(with: failure, receipt: receipt ?? pendingReceipt, isOrderly: isOrderly)
    }

    /// Ends the connection, after the receipts that are due and an ERROR frame for `failure`.
    func close(with failure: STOMPFailure? = nil, receipt: Bytes? = nil, isOrderly: Bool = false) {
        let previous = state
        state = .closed
        input.close()
        if case .open(let session) = previous { session.end(isOrderly: isOrderly) }
        guard !output.hasLostSocket else { return gatewayConnection.disconnected() }
        if case .closed = previous { return }
        if let failure {
            write(.error) { writer in
                writer.writeSTOMPHeader("message", failure.message, version)
                writer.writeSTOMPHeader("content-type", "text/plain", version)
                writer.writeSTOMPHeader("version", "1.0,1.1,1.2", version)
                if let id = failure.subscription { writer.writeSTOMPHeader("subscription", id, version) }
                receipt?.withUnsafeBytes { writer.writeSTOMPHeader("receipt-id", $0, version) }
                Bytes(failure.detail + "\n").withUnsafeBytes { writer.writeSTOMPBody($0) }
            }
        }
        gatewayConnection.close()
        output.finish(afterClient: true)
    }

    package func shutDown(_ reason: String) {
        fail(STOMPFailure("connection_forced", "CONNECTION_FORCED - \(reason)"), isOrderly: true)
    }

    package func timedOut(_ timeout: ConnectionTimeout) {
        switch timeout {
        case .handshake: close(with: STOMPFailure("Bad CONNECT", "The client did not log in in time"))
        case .heartbeat: close(with: STOMPFailure("Missed heart-beats", "The client sent nothing for two intervals"))
        case .unreadReplies: close(with: STOMPFailure("Slow client", "The client does not read its receipts"))
        }
    }

    package func tick(now: Instant) -> Bool {
        if let refusal = input.timeoutRefusal(now: now) { fail(STOMPFailure(refusal)) }
        return input.isPaused
    }

    /// Many clients send and close without waiting for a receipt, so the frames that were read are still executed.
    package func socketClosed() {
        guard case .open = state else { return close() }
        if !input.isPaused { gatewayConnection.log("client unexpectedly closed its socket", level: .warning) }
        resume()
    }
}
