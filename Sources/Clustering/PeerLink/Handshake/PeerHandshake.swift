package import Primitives

/// The remote node of a connection, after it has authenticated.
package struct AuthenticatedPeer: Hashable, Sendable {
    package var identity: PeerIdentity
    /// The peer's cluster; nil until that cluster has been formed.
    package var cluster: ClusterID?
    /// The highest protocol version that both sides speak.
    package var version: UInt16
    /// The feature bits that both sides announced.
    package var features: UInt64
    /// Counts the attempts of the dialling process, so that the newer of two connections wins.
    package var attempt: UInt64
    /// The peer's worker thread layout or, on a worker's connection, the worker's number; see `PeerHello.workerCode`.
    package var workerCode: UInt16
    /// The listening address that the peer advertises.
    package var listen: PeerAddress
    /// How far the peer's data directory had advanced at startup; nil during a forced recovery.
    package var positionAtStartup: StartupLogPosition?
}

#if TEST_HOOKS
    extension AuthenticatedPeer {
        /// A peer of the simulator, which runs no handshake.
        package init(
            simulated identity: PeerIdentity, cluster: ClusterID?, features: UInt64,
            positionAtStartup: StartupLogPosition?
        ) {
            self.init(
                identity: identity, cluster: cluster, version: 0, features: features, attempt: 0, workerCode: 0,
                listen: PeerAddress(host: "", port: 0), positionAtStartup: positionAtStartup)
        }
    }
#endif

package struct HandshakeStep: Sendable {
    package enum Outcome: Sendable {
        /// More frames are needed.
        case pending
        /// The peer has authenticated. The caller answers with `accept` or `refuse`.
        case authenticated(AuthenticatedPeer)
        /// The connection is open. `bootstrap` is the application data from the peer's last handshake frame.
        case established(AuthenticatedPeer, bootstrap: Bytes)
        /// This node has refused the peer. Close the connection once `output` is sent.
        case refused(PeerRefusal)
        case refusedByPeer(PeerRefusal)
    }

    /// Bytes to send, in order, before anything else.
    package var output: Bytes
    package var outcome: Outcome
}

/// The handshake between two nodes: they exchange identities, prove that they know the secret, and send initial data.
///
/// ```
/// dialler                      acceptor
///    ── hello(identity, nonce) ──▶
///    ◀── hello(identity, nonce) ──
///    ── proof ───────────────────▶   HMAC-SHA256(secret, role ‖ both hellos)
///    ◀── proof, welcome ──────────
///    ── welcome ─────────────────▶   (bootstrap bytes of the caller)
/// ```
///
/// A proof covers both nonces, both identities and the role, so it can be neither replayed nor reflected. The dialler
/// sends its proof first, so an acceptor reveals nothing derived from the secret to an unauthenticated node.
///
/// A proof also covers the TLS certificates of the connection, and each side signs the handshake frames that follow its
/// proof (``FrameAuthenticator``). A heartbeat connection signs all later frames as well. The later frames of a data
/// connection have only a checksum, and need TLS against an attacker on the path.
package struct PeerHandshake: Sendable {
    /// The protocol versions of this build. With version 5, a node can always use TLS. The proofs cover the version
    /// ranges in the hellos, which prevents a downgrade attack.
    package static let protocols: ClosedRange<UInt16> = 4...5
    static let firstEncryptingVersion: UInt16 = 5

    /// The DER encodings of the two certificates of a TLS connection, as one side sees them.
    package struct Certificates: Sendable {
        package var own: Bytes
        package var peer: Bytes

        package init(own: Bytes, peer: Bytes) {
            self.own = own
            self.peer = peer
        }
    }

    package enum Role: Sendable { case dialler, acceptor }

    /// The local node's inputs to the handshake.
    package struct Parameters: Sendable {
        package var identity: PeerIdentity
        /// This node's cluster; nil until the cluster has been formed.
        package var cluster: ClusterID?
        package var kind: PeerConnectionKind
        /// This node's worker thread layout or, on a worker's connection, the worker's number.
        package var workerCode: UInt16 = 0
        /// The optional features that this node supports, as bits.
        package var features: UInt64 = 0
        /// The bits that a peer must announce.
        package var requiredFeatures: UInt64 = 0
        package var protocols = PeerHandshake.protocols
        /// The cluster's secrets. This node authenticates with the first, and accepts any of them from a peer.
        package var secrets: [PeerSecret]
        package var listen: PeerAddress
        /// How far this node's data directory had advanced at startup, so that peers can detect a rollback.
        package var positionAtStartup: StartupLogPosition?
        /// Counts the attempts of the dialling process, so that the newer of two connections wins.
        package var attempt: UInt64 = 0
        /// 32 fresh random bytes.
        package var nonce: Bytes

        package init(
            identity: PeerIdentity, cluster: ClusterID?, kind: PeerConnectionKind, secrets: [PeerSecret],
            listen: PeerAddress, nonce: Bytes
        ) {
            self.identity = identity
            self.cluster = cluster
            self.kind = kind
            self.secrets = secrets
            self.listen = listen
            self.nonce = nonce
        }
    }

    private enum State {
        case start, hello, proof
        case decision(AuthenticatedPeer)
        case welcome(AuthenticatedPeer)
        case done
    }

    private let role: Role
    private let parameters: Parameters
    /// The node being dialled; nil on the accepting side.
    private let target: NodeID?
    private var state = State.start
    private var ownHello = Bytes()
    private var peerHello = Bytes()
    private var peer: AuthenticatedPeer?
    /// The certificates of a TLS connection. The caller sets them before it passes the peer's hello to `receive`.
    package var certificates: Certificates?
    /// Signs and verifies frames after authentication. A heartbeat connection keeps using it after the handshake.
    package private(set) var authenticator = FrameAuthenticator()

    package init(dialling target: NodeID, _ parameters: Parameters) {
        role = .dialler
        self.parameters = parameters
        self.target = target
    }

    package init(accepting parameters: Parameters) {
        role = .acceptor
        self.parameters = parameters
        target = nil
    }

    /// The maximum payload size of the next frame. It depends on the state, so read it again after each frame.
    package var frameLimit: Int {
        if case .welcome = state { return PeerFrame.maximumWelcomePayload + FrameAuthenticator.overhead }
        return PeerFrame.maximumUnauthenticatedPayload
    }

    /// Starts the handshake. Only the dialling side has something to send at this point.
    package mutating func start() -> HandshakeStep {
        precondition(parameters.nonce.count == PeerHello.nonceSize && !parameters.secrets.isEmpty)
        guard case .start = state else { preconditionFailure("started twice") }
        state = .hello
        guard let target else { return HandshakeStep(output: Bytes(), outcome: .pending) }
        return HandshakeStep(output: makeHello(to: target), outcome: .pending)
    }

    package mutating func receive(_ received: PeerFrame) -> HandshakeStep {
        if received.isContinued { return refuse(PeerRefusal(.malformed, "a handshake frame was split into chunks")) }
        guard let frame = authenticator.verify(received) else {
            return refuse(PeerRefusal(.secret, "a \(received.kind) frame is not signed with the cluster's secret"))
        }
        if frame.kind == .refusal {
            let reason =
                (try? PeerRefusal(decoding: frame.payload))
                ?? PeerRefusal(.malformed, "the peer's refusal cannot be decoded")
            let outcome = HandshakeStep.Outcome.refusedByPeer(trustsRefusal ? reason : reason.unauthenticated)
            state = .done
            return HandshakeStep(output: Bytes(), outcome: outcome)
        }
        do throws(PeerRefusal) {
            switch (state, frame.kind) {
            case (.hello, .hello): return try receiveHello(frame.payload)
            case (.proof, .proof): return try receiveProof(frame.payload)
            case (.welcome(let peer), .welcome):
                state = .done
                return HandshakeStep(output: Bytes(), outcome: .established(peer, bootstrap: frame.payload))
            default: throw PeerRefusal(.malformed, "unexpected \(frame.kind) frame")
            }
        } catch {
            return refuse(error)
        }
    }

    /// Admits the authenticated peer and sends it the application data `bootstrap` (at most 64 KiB).
    package mutating func accept(bootstrap: Bytes) -> HandshakeStep {
        guard case .decision(let peer) = state else { preconditionFailure("nothing to accept") }
        precondition(bootstrap.count <= PeerFrame.maximumWelcomePayload)
        var writer = ByteWriter()
        if role == .acceptor { writeProof(into: &writer) }
        authenticator.encode(PeerFrame(kind: .welcome, payload: bootstrap), into: &writer)
        invariant(
            authenticator.sendingKey != nil && authenticator.receivingKey != nil, "both welcome frames are signed")
        state = .welcome(peer)
        return HandshakeStep(output: writer.take(), outcome: .pending)
    }

    package mutating func refuse(_ reason: PeerRefusal) -> HandshakeStep {
        var writer = ByteWriter()
        // Authenticate to an authenticated peer before refusing it, so that it can trust the refusal.
        if case .decision = state, role == .acceptor { writeProof(into: &writer) }
        state = .done
        authenticator.encode(PeerFrame(kind: .refusal, payload: reason.encode()), into: &writer)
        return HandshakeStep(output: writer.take(), outcome: .refused(reason))
    }

    // MARK: - Steps

    /// Whether a refusal that arrives now is signed. Acting on one can make the node stop or set its data aside.
    private var trustsRefusal: Bool { if case .welcome = state { true } else { false } }

    private mutating func receiveHello(_ payload: Bytes) throws(PeerRefusal) -> HandshakeStep {
        let hello: PeerHello
        do throws(DecodingFailure) {
            hello = try PeerHello(decoding: payload)
        } catch {
            throw PeerRefusal(.malformed, "hello: \(error)")
        }
        try check(hello)
        peerHello = payload
        peer = AuthenticatedPeer(
            identity: hello.identity, cluster: hello.cluster,
            version: min(hello.protocols.upperBound, parameters.protocols.upperBound),
            features: hello.features & parameters.features, attempt: hello.attempt, workerCode: hello.workerCode,
            listen: hello.listen, positionAtStartup: hello.positionAtStartup)
        state = .proof
        if role == .acceptor { return HandshakeStep(output: makeHello(to: hello.identity.node), outcome: .pending) }
        var writer = ByteWriter()
        writeProof(into: &writer)
        return HandshakeStep(output: writer.take(), outcome: .pending)
    }

    private func check(_ hello: PeerHello) throws(PeerRefusal) {
        // A node exits on the code `retired`, so that code would let one upgraded node stop all the others.
        guard hello.features & parameters.requiredFeatures == parameters.requiredFeatures else {
            throw PeerRefusal(
                .version,
                "node \(hello.identity.node.rawValue) runs a release before 0.5.0, which cannot run beside that of "
                    + "node \(parameters.identity.node.rawValue): stop all nodes and upgrade them together, or first "
                    + "upgrade them one by one to 0.5.0")
        }
        let ownVersions = parameters.protocols
        let peerVersions = hello.protocols
        guard ownVersions.overlaps(peerVersions) else {
            throw PeerRefusal(
                .version,
                "\(parameters.identity.node) supports protocol versions \(ownVersions), but "
                    + "\(hello.identity.node) supports \(peerVersions)")
        }
        guard hello.kind == parameters.kind else {
            throw PeerRefusal(.malformed, "the hello frame is for another kind of connection")
        }
        guard hello.to == parameters.identity.node else {
            throw PeerRefusal(.misdirected, "this is \(parameters.identity.node), not \(hello.to)")
        }
        let node = hello.identity.node
        if let target, node != target { throw PeerRefusal(.misdirected, "\(node) answered instead of \(target)") }
        guard node != parameters.identity.node else {
            throw PeerRefusal(.unknownNode, "\(node) connected to itself, or two nodes have the same number")
        }
        if let ownCluster = parameters.cluster, let other = hello.cluster, ownCluster != other {
            throw PeerRefusal(
                .cluster, "\(parameters.identity.node) is in cluster \(ownCluster), but \(node) is in cluster \(other)")
        }
        if hello.nonce == parameters.nonce { throw PeerRefusal(.secret, "the peer sent this node's own nonce back") }
    }

    private mutating func receiveProof(_ payload: Bytes) throws(PeerRefusal) -> HandshakeStep {
        guard let peer else { preconditionFailure("a proof is awaited only after a hello") }
        let side: Role = role == .dialler ? .acceptor : .dialler
        let input = hmacInput(.proof, of: side)
        guard let secret = parameters.secrets.first(where: { $0.authenticates(input, code: payload) }) else {
            let proxy = certificates != nil ? ", or a proxy between them terminates TLS" : ""
            throw PeerRefusal(
                .secret, "\(peer.identity.node) does not share a secret with \(parameters.identity.node)\(proxy)")
        }
        authenticator.receivingKey = secret.derivedKey(for: hmacInput(.frameKey, of: side))
        invariant(
            role == .dialler || authenticator.sendingKey == nil,
            "an acceptor sends its proof only after it has verified the dialler's")
        state = .decision(peer)
        return HandshakeStep(output: Bytes(), outcome: .authenticated(peer))
    }

    private mutating func makeHello(to node: NodeID) -> Bytes {
        let hello = PeerHello(
            protocols: parameters.protocols, kind: parameters.kind, workerCode: parameters.workerCode,
            cluster: parameters.cluster,
            identity: parameters.identity, to: node, features: parameters.features, attempt: parameters.attempt,
            nonce: parameters.nonce, listen: parameters.listen, positionAtStartup: parameters.positionAtStartup)
        ownHello = hello.encode()
        var writer = ByteWriter()
        PeerFrame(kind: .hello, payload: ownHello).encode(into: &writer)
        return writer.take()
    }

    /// Writes this side's proof. Every frame that it sends afterwards is signed.
    private mutating func writeProof(into writer: inout ByteWriter) {
        invariant(!ownHello.isEmpty && !peerHello.isEmpty, "a proof covers both hellos")
        let secret = parameters.secrets[0]
        let code = secret.authenticationCode(of: hmacInput(.proof, of: role))
        PeerFrame(kind: .proof, payload: code).encode(into: &writer)
        authenticator.sendingKey = secret.derivedKey(for: hmacInput(.frameKey, of: role))
    }

    /// The domain separation labels for the HMAC. They differ because a proof is sent in the clear and a key never is.
    private enum HMACLabel: String {
        case proof = "warren peer"
        case frameKey = "warren frame key"
    }

    private func hmacInput(_ label: HMACLabel, of side: Role) -> Bytes {
        var writer = ByteWriter()
        writer.writeLengthPrefixed(label.rawValue + (side == .dialler ? " dialler" : " acceptor"))
        var pairs = [(own: ownHello, peer: peerHello)]
        if let certificates { pairs.append((certificates.own, certificates.peer)) }
        for (own, peer) in pairs {
            writer.writeLengthPrefixed(role == .dialler ? own : peer)
            writer.writeLengthPrefixed(role == .dialler ? peer : own)
        }
        return writer.take()
    }
}
