import AMQP10
package import Gateway
import Logging
package import Primitives

/// The AMQP 1.0 adapter of one client connection. It splits the input into frames, passes them to the `Handshake` or to
/// a `Session`, and ends the connection.
package final class AMQP10Connection: ProtocolAdapter {
    private enum State {
        case handshake
        case open
        /// The client has closed the connection or its socket, and the sessions are still executing its earlier frames.
        case leaving(since: Instant)
        /// The sessions have ended. The reply to the client's `close` waits until the queues have processed that.
        case closing(since: Instant)
        case closed
    }

    package static let clientProtocol = ClientProtocol.amqp10
    package var protocolName: String { "AMQP 1-0" }

    package let gatewayConnection: GatewayConnection
    let writer: FrameWriter
    let input: SerialInput
    var partialMessages = PartialMessages()
    let transactions = ConnectionTransactions()
    private var handshake: Handshake
    private var state = State.handshake
    /// Whether the client has sent `close`, as opposed to dropping its socket.
    private var hasReceivedClose = false
    private var sessions: [UInt16: Session] = [:]
    /// The session of the previous frame, which saves a lookup for each message.
    private var lastUsedSession: Session?
    /// The channels on which the server has sent `end`, and discards frames until the client's `end`.
    private var endingChannels: Set<UInt16> = []
    /// The sessions that the client has ended, and whose `end` reply waits for their queues.
    private var unansweredEnds: [UInt16: Session] = [:]
    var confirming: [Session] = []

    package init(_ gatewayConnection: GatewayConnection) {
        self.gatewayConnection = gatewayConnection
        writer = FrameWriter(gatewayConnection)
        input = SerialInput(gatewayConnection)
        handshake = Handshake(gatewayConnection, writer)
        gatewayConnection.limitsPublishersByCredit = true
    }

    private var sessionsInOrder: [Session] { sessions.values.sorted { $0.number < $1.number } }

    // MARK: Input

    package static func recognizes(_ firstBytes: UnsafeRawBufferPointer) -> Bool? {
        let headers = [AMQP10ProtocolHeader.sasl.bytes, AMQP10ProtocolHeader.amqp.bytes]
        if headers.contains(where: { firstBytes.starts(with: $0) }) { return true }
        return headers.contains { $0.starts(with: firstBytes) } ? nil : false
    }

    package func consume(_ buffer: UnsafeRawBufferPointer) -> Int {
        input.receive(buffer, parse)
        return buffer.count
    }

    package func resume() {
        input.receive(UnsafeRawBufferPointer(start: nil, count: 0), parse)
        if gatewayConnection.output.hasLostSocket && input.isDrained { continueClosing() }
    }

    private func parse(_ bytes: UnsafeRawBufferPointer) -> (consumed: Int, nextSize: Int) {
        var offset = 0
        while input.isReady {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[offset...])
            do throws(AMQP10Error) {
                let size = try handshake.expectsHeader ? parseHeader(rest) : parseFrame(rest)
                guard size > 0 else { break }
                offset += size
            } catch {
                fail(error)
            }
        }
        return (offset, handshake.frameLimit)
    }

    /// - Returns: the bytes consumed; 0 if more are needed.
    private func parseHeader(_ bytes: UnsafeRawBufferPointer) -> Int {
        guard bytes.count >= AMQP10ProtocolHeader.size else { return 0 }
        perform(handshake.receive(header: UnsafeRawBufferPointer(rebasing: bytes[..<AMQP10ProtocolHeader.size])))
        return AMQP10ProtocolHeader.size
    }

    /// - Returns: the bytes consumed; 0 if more are needed.
    @inline(__always)
    private func parseFrame(_ bytes: UnsafeRawBufferPointer) throws(AMQP10Error) -> Int {
        let size: Int?
        do { size = try AMQP10Frame.size(in: bytes) } catch { throw AMQP10Error(.framingError, error.reason) }
        guard let size else { return 0 }
        guard size <= handshake.frameLimit else {
            throw AMQP10Error(.framingError, "a frame of \(size) bytes exceeds the limit of \(handshake.frameLimit)")
        }
        guard size <= bytes.count else { return 0 }
        let frameBytes = UnsafeRawBufferPointer(rebasing: bytes[..<size])
        let frame: AMQP10Frame
        do { frame = try AMQP10Frame(frameBytes) } catch { throw AMQP10Error(.decodeError, error.reason) }
        guard case .open = state else {
            if case .handshake = state { perform(try handshake.receive(frame)) }
            return size
        }
        switch frame {
        case .transfer(_, _, let channel): try dispatch(frame, frameBytes, to: channel)
        case .performative(.begin, let channel) where sessions[channel]?.hasDeferredEnd == true:
            // The frame is executed again when the channel is free.
            input.pause()
            return 0
        case .performative(.begin(let begin), let channel): try self.begin(begin, on: channel)
        case .performative(.close(let error), _): closeByClient(error)
        case .performative(.open, _), .sasl: throw AMQP10Error(.illegalState, "the connection is already open")
        case .performative(.end, let channel) where endingChannels.contains(channel): endingChannels.remove(channel)
        case .performative(_, let channel): try dispatch(frame, frameBytes, to: channel)
        case .heartbeat: break
        }
        return size
    }

    private func perform(_ action: Handshake.Action) {
        switch action {
        case .none: break
        case .opened: state = .open
        case .close: finish()
        case .prepare(let vhost, let request):
            input.pause()
            gatewayConnection.prepareToOpen(vhost) { [self] in
                input.unpause()
                do throws(AMQP10Error) { perform(try handshake.open(vhost, request)) } catch { fail(error) }
                resume()
            }
        case .logIn(let credentials):
            input.pause()
            let done = { [self] (refusal: Refusal?) in
                guard input.isPaused else { return }
                input.unpause()
                perform(handshake.loggedIn(refusal))
                resume()
            }
            if let credentials {
                gatewayConnection.logIn(credentials, done)
            } else {
                gatewayConnection.logInByCertificate(done)
            }
        }
    }

    // MARK: Sessions

    @inline(__always)
    private func dispatch(_ frame: AMQP10Frame, _ frameBytes: UnsafeRawBufferPointer, to channel: UInt16)
        throws(AMQP10Error)
    {
        guard let session = try session(on: channel) else { return transactions.noteDiscarded(frame) }
        session.receive(frame, frameBytes)
    }

    /// Returns nil for a session that one side has ended.
    @inline(__always)
    private func session(on channel: UInt16) throws(AMQP10Error) -> Session? {
        if let lastUsedSession, lastUsedSession.number == channel { return lastUsedSession }
        lastUsedSession = sessions[channel]
        guard lastUsedSession != nil || endingChannels.contains(channel) || unansweredEnds[channel] != nil else {
            throw AMQP10Error(.illegalState, "channel \(channel) has no session")
        }
        return lastUsedSession
    }

    /// The server uses the client's channel number for its own side of the session.
    private func begin(_ begin: Performative.Begin, on channel: UInt16) throws(AMQP10Error) {
        guard channel <= handshake.channelLimit else {
            throw AMQP10Error(
                .framingError,
                "channel \(channel) exceeds the limit of \(handshake.channelLimit); see session_max_per_connection")
        }
        guard begin.remoteChannel == nil, sessions[channel] == nil, !endingChannels.contains(channel) else {
            throw AMQP10Error(.illegalState, "channel \(channel) already has a session")
        }
        if let endedSession = unansweredEnds[channel] { answerEnd(of: endedSession) }
        let answer = Session.answer(begin, on: channel, gatewayConnection.gateway.configuration.amqp10)
        writer.send(.begin(answer), on: channel)
        do throws(Refusal) {
            sessions[channel] = Session(
                try gatewayConnection.openChannel(number: channel), begin, handleLimit: answer.handleMaximum,
                connection: self)
        } catch {
            endSession(on: channel, AMQP10Error(.resourceLimitExceeded, error.text))
        }
    }

    /// Ends a session: with an error on the server's behalf, or without one in answer to the client's `end`.
    func endSession(on channel: UInt16, _ error: AMQP10Error?) {
        let session = sessions.removeValue(forKey: channel)
        lastUsedSession = nil
        // Do not wait for the client's `end` if it is among the deferred frames, because no second one will come.
        if error != nil && session?.hasDeferredEnd != true { endingChannels.insert(channel) }
        session?.end(isOrderly: error == nil, keepsConnection: true)
        if let error { gatewayConnection.log("session \(channel) ended: \(error.text)", level: .warning) }
        if let session, error == nil {
            unansweredEnds[channel] = session
            session.channel.closing.whenDone { [self] in answerEnd(of: session) }
        } else {
            writer.send(.end(error), on: channel)
        }
        if let session { transactions.sessionEnded(session) }
        sessionBecameIdle()
        guard input.isPaused else { return }
        input.unpause()
        resume()
    }

    private func answerEnd(of session: Session) {
        guard unansweredEnds[session.number] === session else { return }
        unansweredEnds[session.number] = nil
        if case .closed = state { return }
        writer.send(.end(nil), on: session.number)
    }

    /// Stops or resumes the sending of all sessions; see `TransferOutbox`.
    func updateOutboxes() { for session in sessionsInOrder { session.outbox.updateGate() } }

    func sessionBecameIdle() {
        transactions.resume()
        if case .leaving = state { continueClosing() }
    }

    // MARK: Calls of the gateway

    package func flush() { while let session = confirming.popLast() { session.publishing.processConfirms() } }

    package func writeHeartbeat() { gatewayConnection.output.bytes.write(AMQP10Frame.heartbeat) }

    package func alarmChanged(to reason: String?) { for session in sessionsInOrder { session.alarmChanged() } }

    package func describe(_ snapshot: inout ConnectionSnapshot) {
        snapshot.channels = sessions.count
        snapshot.frameMax = UInt32(handshake.frameLimit)
        snapshot.channelMax = handshake.channelLimit
        snapshot.heartbeat = gatewayConnection.gateway.configuration.heartbeatSeconds
    }

    package func tick(now: Instant) -> Bool {
        let timeout = gatewayConnection.gateway.configuration.closeTimeout
        switch state {
        case .handshake, .closed: return false
        case .open: break
        case .leaving(let since):
            // Blocked publishes get more time while the client is connected, or while they make progress.
            let publishers = sessions.values.map(\.channel.publisher).filter(\.pacer.isWaiting)
            let mayWait = !publishers.isEmpty && !gatewayConnection.output.hasLostSocket
            if !mayWait && now - publishers.reduce(since, { max($0, $1.pacer.lastProgress) }) > timeout {
                beginFinalClose()
            }
        case .closing(let since): if now - since > timeout { answerClose() }
        }
        var isActive = writer.releaseIdleMemory()
        for session in sessionsInOrder where session.tick(now: now) { isActive = true }
        if case .open = state { return isActive }
        return true
    }

    package func timedOut(_ timeout: ConnectionTimeout) {
        switch timeout {
        case .handshake: close(AMQP10Error(.resourceLimitExceeded, "the client did not open the connection in time"))
        case .heartbeat: close(AMQP10Error(.resourceLimitExceeded, "the client was idle for too long"))
        case .unreadReplies: close(AMQP10Error(.resourceLimitExceeded, "the client does not read from its socket"))
        }
    }

    package func shutDown(_ reason: String) { fail(AMQP10Error(.connectionForced, reason), isOrderly: true) }

    /// Many clients send settled messages and close without waiting, so the frames that were read are still executed.
    package func socketClosed() {
        switch state {
        case .open: resume()
        case .leaving: continueClosing()
        case .handshake, .closing, .closed: finish()
        }
    }

    // MARK: Ending

    private func closeByClient(_ error: AMQP10Error?) {
        gatewayConnection.log("connection closed by its client\(error.map { ": " + $0.text.prefix(300) } ?? "")")
        state = .leaving(since: gatewayConnection.gateway.now)
        gatewayConnection.deadlines.heartbeatAfter = nil
        gatewayConnection.deadlines.silenceLimit = nil
        hasReceivedClose = true
        continueClosing()
    }

    /// Continues closing the connection, unless a session is still executing the client's frames.
    private func continueClosing() {
        if case .open = state {
            gatewayConnection.log("client unexpectedly closed its socket", level: .warning)
            state = .leaving(since: gatewayConnection.gateway.now)
        }
        guard case .leaving = state else { return }
        let isBusy = sessions.values.contains {
            $0.isBusy && !($0.isOnlyAwaitingCommit && gatewayConnection.output.hasLostSocket)
        }
        if isBusy { gatewayConnection.markDirty() } else { beginFinalClose() }
    }

    /// Replies to `close` only after the deliveries are requeued and the exclusive queues can be declared again.
    private func beginFinalClose() {
        state = .closing(since: gatewayConnection.gateway.now)
        endSessions(isOrderly: hasReceivedClose)
        guard !gatewayConnection.output.hasLostSocket else { return finish() }
        gatewayConnection.close { [self] in answerClose() }
    }

    private func answerClose() {
        guard case .closing = state else { return }
        writer.send(.close(nil), on: 0)
        finish()
    }

    func fail(_ error: AMQP10Error, isOrderly: Bool = false) {
        if case .closed = state { return }
        gatewayConnection.log("connection closed: \(error.text)", level: .warning)
        close(error, isOrderly: isOrderly)
    }

    private func close(_ error: AMQP10Error, isOrderly: Bool = false) {
        if case .closed = state { return }
        state = .closed
        endSessions(isOrderly: isOrderly)
        if handshake.prepareForClose() { writer.send(.close(error), on: 0) }
        finish()
    }

    private func endSessions(isOrderly: Bool) {
        input.close()
        transactions.end()
        let endedSession = sessionsInOrder
        sessions = [:]
        lastUsedSession = nil
        confirming = []
        for session in endedSession { session.end(isOrderly: isOrderly, keepsConnection: false) }
    }

    /// The client's answer to a `close` is not needed, so its remaining input is discarded.
    private func finish() {
        state = .closed
        input.close()
        guard !gatewayConnection.output.hasLostSocket else { return gatewayConnection.disconnected() }
        gatewayConnection.close()
        gatewayConnection.output.finish(afterClient: true)
    }
}
