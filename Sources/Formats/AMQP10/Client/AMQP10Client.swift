package import Primitives

/// The client side of an AMQP 1.0 connection with one session, as a state machine without I/O or a clock.
///
/// The owner passes what it reads to `nextEvent`, and writes what `flush` gives it. A new client already has its
/// protocol header to flush. Sending and receiving a message of one frame allocates nothing.
package final class AMQP10Client {
    private enum Phase { case saslHeader, saslMechanisms, saslOutcome, header, opening, open, closing, closed }

    package let configuration: AMQP10ClientConfiguration
    /// The links, and everything that is sent on them. It is usable from the event `opened` on.
    package let session: AMQP10ClientSession
    package private(set) var server: Performative.Open?

    private var phase = Phase.saslHeader
    private var splitter = FrameSplitter()

    package init(_ configuration: AMQP10ClientConfiguration) {
        self.configuration = configuration
        session = AMQP10ClientSession(configuration)
        if configuration.authentication == .withoutSASL {
            sendOpen()
        } else {
            session.output.write(AMQP10ProtocolHeader.sasl.bytes)
        }
    }

    // MARK: Output

    /// The number of bytes that wait for `flush`, apart from a pending disposition.
    package var bufferedByteCount: Int { session.output.count }
    /// The number of buffered bytes of an incomplete frame.
    package var partialByteCount: Int { splitter.partialByteCount }

    /// Passes the buffered output to `write`, if there is any. `write` must not call the client.
    package func flush(_ write: (UnsafeRawBufferPointer) -> Void) {
        session.writePendingDisposition()
        guard !session.output.isEmpty else { return }
        session.output.withUnsafeBytes { write($0) }
        if session.output.count > 1 << 20 { session.output = ByteWriter() } else { session.output.removeAll() }
    }

    /// How long the owner may send nothing before it calls `sendHeartbeat`; nil if the server needs no heartbeats.
    package var heartbeatInterval: Interval? {
        server.flatMap { $0.idleTimeout == 0 ? nil : .milliseconds(UInt64($0.idleTimeout)) / 2 }
    }

    package func sendHeartbeat() { if phase == .open { session.output.write(AMQP10Frame.heartbeat) } }

    /// Starts to close the connection. The event `closed` follows when the server has answered. Before the SASL
    /// exchange is complete there is nothing to close, and no event follows.
    package func close(_ error: AMQP10Error? = nil) {
        switch phase {
        case .opening, .open:
            session.write(.close(error))
            phase = .closing
        case .closing: break
        default: phase = .closed
        }
        session.abandon()
    }

    // MARK: Input

    /// Consumes `input` up to the next event. The owner calls it until it returns nil, and then flushes the client.
    package func nextEvent(from input: inout UnsafeRawBufferPointer) throws(AMQP10ClientFailure) -> AMQP10ClientEvent? {
        session.releaseLastMessage()
        do throws(AMQP10ClientFailure) {
            while phase != .closed && !input.isEmpty {
                if phase == .saslHeader || phase == .header {
                    if let header = splitter.header(from: &input) { try receive(AMQP10ProtocolHeader(header)) }
                } else if let frame = try nextFrame(from: &input), let event = try receive(frame) {
                    return event
                }
            }
            return nil
        } catch {
            if case .violation(let reason) = error { close(reason) }
            phase = .closed
            throw error
        }
    }

    private func nextFrame(from input: inout UnsafeRawBufferPointer) throws(AMQP10ClientFailure) -> AMQP10Frame? {
        do throws(DecodingFailure) {
            let limit = Int(configuration.maximumFrameSize)
            guard let bytes = try splitter.frame(from: &input, maximumSize: limit) else { return nil }
            return try AMQP10Frame(bytes)
        } catch {
            let text = if case .invalid(let text) = error { text } else { "a frame is truncated" }
            throw .violation("amqp:connection:framing-error", text)
        }
    }

    private func receive(_ header: AMQP10ProtocolHeader?) throws(AMQP10ClientFailure) {
        guard header == (phase == .saslHeader ? .sasl : .amqp) else { throw .unexpectedHeader(header) }
        phase = phase == .saslHeader ? .saslMechanisms : .opening
    }

    private func receive(_ frame: AMQP10Frame) throws(AMQP10ClientFailure) -> AMQP10ClientEvent? {
        switch (phase, frame) {
        case (.open, .transfer(let transfer, let payload, _)): return try session.receive(transfer, payload: payload)
        case (_, .heartbeat): break
        case (.saslMechanisms, .sasl(.mechanisms(let offered))): try authenticate(with: offered)
        case (.saslOutcome, .sasl(.outcome(let code))):
            guard code == .ok else { throw .authenticationFailed(code) }
            sendOpen()
        case (.opening, .performative(.open(let open), _)):
            guard open.maximumFrameSize >= AMQP10Frame.minimumMaximumSize else {
                throw .violation("amqp:frame-size-too-small", "the server's max-frame-size is below 512")
            }
            server = open
            phase = .open
            session.begin(maximumFrameSize: Int(min(open.maximumFrameSize, configuration.maximumFrameSize)))
        case (.opening, .performative(.close(let error), _)), (.open, .performative(.close(let error), _)),
            (.closing, .performative(.close(let error), _)):
            close()
            phase = .closed
            return .closed(error)
        case (.open, .performative(let performative, _)): return try session.receive(performative)
        case (.closing, _): break
        default: throw .violation("amqp:illegal-state", "the server sent a frame out of order")
        }
        return nil
    }

    private func authenticate(with offered: [String]) throws(AMQP10ClientFailure) {
        guard let (name, response) = configuration.authentication.mechanism else { return }
        guard offered.contains(name) else { throw .mechanismNotOffered(name, offered: offered) }
        let initial = SASLFrame.initial(mechanism: name, response: response, hostname: configuration.hostname)
        session.output.write(AMQP10Frame.sasl(initial))
        phase = .saslOutcome
    }

    private func sendOpen() {
        var open = Performative.Open(containerID: configuration.containerID)
        open.hostname = configuration.hostname
        open.idleTimeout = configuration.idleTimeout
        open.maximumFrameSize = configuration.maximumFrameSize
        open.channelMaximum = 0
        open.extensions.properties = configuration.properties
        session.output.write(AMQP10ProtocolHeader.amqp.bytes)
        session.write(.open(open))
        phase = .header
    }
}
