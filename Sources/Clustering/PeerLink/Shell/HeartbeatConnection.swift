import Primitives

/// One heartbeat connection, or an accepted one whose kind is not known yet. Confined to the heartbeat thread.
final class HeartbeatConnection {
    enum Phase {
        /// Dialled, and the system has not answered yet.
        case connecting
        /// Accepted; the preamble's bytes that came so far.
        case preamble([UInt8])
        case handshake(PeerHandshake)
        case open(AuthenticatedPeer)
        case closed
    }

    let descriptor: CInt
    /// Whom we dialled; nil for an accepted connection.
    let target: NodeID?
    /// Its number in the thread's ``ConnectionOrder``; 0 until the handshake begins.
    var number: UInt64 = 0
    var phase: Phase
    /// Signs and verifies the frames of an open connection.
    var authenticator = FrameAuthenticator()
    var reader = PeerFrameReader(limit: PeerFrame.maximumUnauthenticatedPayload)
    /// When an unfinished handshake is given up; when an open connection was opened.
    var since: Instant
    /// The last thing that went wrong, for the log.
    var lastError: String?
    /// The far side did not answer any more, which says nothing of its process.
    private(set) var isUnanswered = false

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

    /// Sends a few bytes whole. Not all fit only when the peer has stopped reading for a long time.
    ///
    /// - Returns: false when the connection is of no use any more; nothing was sent, and it is still usable, when
    /// `bytes`   may be dropped.
    func send(_ bytes: Bytes, mayDrop: Bool = false) -> Bool {
        if bytes.isEmpty { return true }
        do throws(SocketFailure) {
            let sent = try bytes.withUnsafeBytes { buffer throws(SocketFailure) in
                try SystemSocket.write(descriptor, buffer)
            }
            if sent == bytes.count || (sent == 0 && mayDrop) { return true }
            lastError = "the socket's send buffer is full"
        } catch {
            note(error)
        }
        return false
    }

    func note(_ failure: SocketFailure) {
        lastError = failure.description
        isUnanswered = !SystemSocket.isReset(failure.errno)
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

/// The heartbeats to one peer and the ones from it.
struct HeartbeatPeer {
    let node: NodeID
    var endpoint: PeerEndpoint
    var backoff: Backoff
    /// When to dial, unless `outbound` is there.
    var dialAt: Instant
    var outbound: HeartbeatConnection?
    var inbound: HeartbeatConnection?
    /// Counts the heartbeats sent by this process.
    var sequence: UInt64 = 0
    /// The last failure logged, so that a dead peer fills no log.
    var lastLoggedError: String?
}
