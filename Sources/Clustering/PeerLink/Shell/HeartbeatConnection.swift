import Primitives

/// One heartbeat connection, or an accepted one whose kind is not known yet. Confined to the heartbeat thread.
final class HeartbeatConnection {
    enum Phase {
        case connecting
        /// The connection was accepted, and these bytes of its protocol preamble have arrived.
        case preamble([UInt8])
        case handshake(PeerHandshake)
        case open(AuthenticatedPeer)
        case closed
    }

    let descriptor: CInt
    /// The node that was dialled; nil for an accepted connection.
    let target: NodeID?
    /// The connection's serial number from ``ConnectionOrder``; 0 until the handshake begins.
    var number: UInt64 = 0
    var phase: Phase
    /// Signs and verifies the frames of an open connection.
    var authenticator = FrameAuthenticator()
    var reader = PeerFrameReader(limit: PeerFrame.maximumUnauthenticatedPayload)
    /// When the connect or handshake began or, once the connection is open, when it opened.
    var since: Instant
    var lastError: String?
    /// Whether the socket failed without a reset, as on a timeout. That does not prove that the peer has exited.
    private(set) var failedWithoutReset = false

    init(descriptor: CInt, target: NodeID?, phase: Phase, since: Instant) {
        self.descriptor = descriptor
        self.target = target
        self.phase = phase
        self.since = since
    }

    var peer: AuthenticatedPeer? {
        if case .open(let peer) = phase { return peer }
        return nil
    }

    var isClosed: Bool {
        if case .closed = phase { return true }
        return false
    }

    /// Sends a few bytes without buffering. The socket is full only if the peer has long stopped reading.
    ///
    /// - Returns: false if the connection is now unusable. With `mayDrop`, sending nothing at all counts as success.
    func send(_ bytes: Bytes, mayDrop: Bool = false) -> Bool {
        if bytes.isEmpty { return true }
        do throws(SocketFailure) {
            let sent = try bytes.withUnsafeBytes { buffer throws(SocketFailure) in
                try SystemSocket.write(descriptor, buffer)
            }
            if sent == bytes.count || (sent == 0 && mayDrop) { return true }
            lastError = "the socket's send buffer is full"
        } catch {
            recordFailure(error)
        }
        return false
    }

    func recordFailure(_ failure: SocketFailure) {
        lastError = failure.description
        failedWithoutReset = !SystemSocket.isReset(failure.errno)
    }

    /// Signs and sends a frame on an open connection, or drops it if the socket is full.
    ///
    /// - Returns: false if the connection can no longer be used.
    func send(_ frame: PeerFrame) -> Bool {
        var writer = ByteWriter(capacity: 128)
        authenticator.encode(frame, into: &writer)
        return send(writer.take(), mayDrop: true)
    }

    func sendClose(_ closeReason: PeerCloseReason) {
        if peer != nil { _ = send(PeerFrame(kind: .farewell, payload: closeReason.encode())) }
    }

    func close() {
        if isClosed { return }
        phase = .closed
        SystemSocket.close(descriptor)
    }
}

struct HeartbeatPeer {
    let node: NodeID
    var endpoint: PeerEndpoint
    var backoff: Backoff
    /// When to dial the peer next, if there is no outgoing connection.
    var dialAt: Instant
    var outbound: HeartbeatConnection?
    var inbound: HeartbeatConnection?
    /// The last error that was logged, so that a dead peer does not flood the log with repeats.
    var lastLoggedError: String?
}
