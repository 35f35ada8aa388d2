import PeerLink
import Primitives
import Testing

/// One side of a handshake, with its reader: bytes in, bytes out.
struct HandshakeSide {
    var handshake: PeerHandshake
    var bootstrap: Bytes
    private(set) var established: (peer: AuthenticatedPeer, bootstrap: Bytes)?
    private(set) var refused: PeerRefusal?
    private(set) var refusedByPeer: PeerRefusal?
    /// The bytes that this side has sent, for replays.
    private(set) var sent: [Bytes] = []

    init(_ handshake: PeerHandshake, bootstrap: String = "") {
        self.handshake = handshake
        self.bootstrap = Bytes(bootstrap)
    }

    mutating func start() -> Bytes { recordStep(handshake.start()) }

    mutating func receive(_ bytes: Bytes) throws -> Bytes {
        var reader = PeerFrameReader(limit: PeerFrame.maximumWelcomePayload)
        var output = ByteWriter()
        for frame in try read(bytes.toArray(), step: max(bytes.count, 1), with: &reader) {
            #expect(frame.payload.count <= handshake.frameLimit)
            output.write(recordStep(handshake.receive(frame)))
        }
        return output.take()
    }

    private mutating func recordStep(_ first: HandshakeStep) -> Bytes {
        var output = ByteWriter()
        var step = first
        output.write(step.output)
        if case .authenticated = step.outcome {
            step = handshake.accept(bootstrap: bootstrap)
            output.write(step.output)
        }
        switch step.outcome {
        case .established(let peer, let bootstrap): established = (peer, bootstrap)
        case .refused(let refusal): refused = refused ?? refusal
        case .refusedByPeer(let refusal): refusedByPeer = refusal
        case .pending, .authenticated: break
        }
        let bytes = output.take()
        sent.append(bytes)
        return bytes
    }
}

func secret(_ text: String) throws -> PeerSecret { try #require(PeerSecret(text)) }

func parameters(
    _ node: UInt16, nonce: UInt8, secrets: [String] = ["sesame"], kind: PeerConnectionKind = .data
) throws -> PeerHandshake.Parameters {
    PeerHandshake.Parameters(
        identity: PeerIdentity(
            node: NodeID(node), directoryID: DirectoryID(high: 1, low: UInt64(node)), incarnation: Incarnation(4)),
        cluster: nil, kind: kind, secrets: try secrets.map(secret),
        listen: PeerAddress(host: "127.0.0.\(node)", port: 25_672), nonce: Bytes([UInt8](repeating: nonce, count: 32)))
}

/// Exchanges bytes between the two sides until neither has more to send.
func runHandshake(_ dialler: inout HandshakeSide, _ acceptor: inout HandshakeSide) throws {
    _ = acceptor.start()
    var toAcceptor = dialler.start()
    for _ in 0..<10 where !toAcceptor.isEmpty {
        let toDialler = try acceptor.receive(toAcceptor)
        toAcceptor = try dialler.receive(toDialler)
    }
}

@Suite struct HandshakeTests {
    private func pair(
        _ change: (inout PeerHandshake.Parameters, inout PeerHandshake.Parameters) throws -> Void = { _, _ in }
    ) throws -> (dialler: HandshakeSide, acceptor: HandshakeSide) {
        var first = try parameters(1, nonce: 0xa)
        var second = try parameters(2, nonce: 0xb)
        try change(&first, &second)
        var dialler = HandshakeSide(PeerHandshake(dialling: NodeID(2), first), bootstrap: "from 1")
        var acceptor = HandshakeSide(PeerHandshake(accepting: second), bootstrap: "from 2")
        try runHandshake(&dialler, &acceptor)
        return (dialler, acceptor)
    }

    @Test func handshakeExchangesIdentityAndBootstrap() throws {
        let (dialler, acceptor) = try pair { first, second in
            first.features = 0b0110
            second.features = 0b0011
            first.attempt = 12
            first.cluster = ClusterID(high: 5, low: 6)
            first.positionAtStartup = StartupLogPosition(incarnation: Incarnation(3), frame: 1 << 40)
        }
        #expect(dialler.established?.peer.identity.node == NodeID(2))
        #expect(dialler.established?.bootstrap == Bytes("from 2"))
        #expect(acceptor.established?.peer.identity == (try parameters(1, nonce: 0)).identity)
        #expect(acceptor.established?.bootstrap == Bytes("from 1"))
        #expect(acceptor.established?.peer.features == 0b0010)
        #expect(acceptor.established?.peer.attempt == 12)
        #expect(acceptor.established?.peer.cluster == ClusterID(high: 5, low: 6))
        #expect(acceptor.established?.peer.version == PeerHandshake.protocols.upperBound)
        #expect(acceptor.established?.peer.listen == PeerAddress(host: "127.0.0.1", port: 25_672))
        #expect(
            acceptor.established?.peer.positionAtStartup
                == StartupLogPosition(incarnation: Incarnation(3), frame: 1 << 40))
        #expect(dialler.established?.peer.positionAtStartup == nil)
    }

    @Test func helloWithoutRecoveredPositionMatchesOlderFormat() throws {
        // No cluster yet; no features, and the first attempt.
        let zeros = String(repeating: "00", count: 16)
        let older =
            "010100020001000000\(zeros)" + "010001000000000000000100000000000000040000000200\(zeros)"
            + String(repeating: "0a", count: 32) + "4864093132372e302e302e31"
        var reader = PeerFrameReader(limit: 4_096)
        var ownParameters = try parameters(1, nonce: 0xa)
        ownParameters.protocols = 1...2
        for (frame, tail) in [(nil, ""), (5, "030000000500000000000000")] as [(UInt64?, String)] {
            ownParameters.positionAtStartup = frame.map { StartupLogPosition(incarnation: Incarnation(3), frame: $0) }
            var handshake = PeerHandshake(dialling: NodeID(2), ownParameters)
            let bytes = handshake.start().output
            let hello = try #require(try read(bytes.toArray(), step: bytes.count, with: &reader).first)
            #expect(hexString(hello.payload) == older + tail)
        }
    }

    @Test func wrongSecretIsRefusedOnBothSides() throws {
        let (dialler, acceptor) = try pair { first, _ in first.secrets = [try secret("open")] }
        #expect(acceptor.refused?.code == .secret)
        #expect(dialler.refusedByPeer?.code == .secret)
        #expect(dialler.established == nil && acceptor.established == nil)
    }

    @Test func acceptorWithoutSecretIsRefused() throws {
        // The impostor accepts any dialler but cannot produce a valid proof.
        var dialler = HandshakeSide(PeerHandshake(dialling: NodeID(2), try parameters(1, nonce: 1)))
        let impostor = try parameters(2, nonce: 2, secrets: ["guess"])
        var helper = HandshakeSide(PeerHandshake(accepting: impostor))
        _ = helper.start()
        let hello = try helper.receive(dialler.start())
        _ = try dialler.receive(hello)
        var writer = ByteWriter()
        PeerFrame(kind: .proof, payload: Bytes([UInt8](repeating: 0, count: 32))).encode(into: &writer)
        PeerFrame(kind: .welcome, payload: Bytes("trust me")).encode(into: &writer)
        _ = try dialler.receive(writer.take())
        #expect(dialler.refused?.code == .secret)
        #expect(dialler.established == nil)
    }

    @Test func secretCanBeRotated() throws {
        let (dialler, acceptor) = try pair { first, second in
            first.secrets = [try secret("new"), try secret("old")]
            second.secrets = [try secret("old"), try secret("new")]
        }
        #expect(dialler.established != nil && acceptor.established != nil)
    }

    @Test func replayedHandshakeIsRefused() throws {
        let (recordedDialler, _) = try pair()
        var newAcceptor = HandshakeSide(PeerHandshake(accepting: try parameters(2, nonce: 0xc)))
        _ = newAcceptor.start()
        for bytes in recordedDialler.sent where newAcceptor.refused == nil { _ = try newAcceptor.receive(bytes) }
        #expect(newAcceptor.refused?.code == .secret)
        #expect(newAcceptor.established == nil)
    }

    @Test func reflectedProofIsRefused() throws {
        // The attacker answers the dialler with the dialler's own frames.
        var targetDialler = HandshakeSide(PeerHandshake(dialling: NodeID(2), try parameters(1, nonce: 1)))
        let hello = targetDialler.start()
        _ = try targetDialler.receive(hello)
        #expect(targetDialler.refused?.code == .misdirected)

        // An attacker that borrows another node's name and the victim's nonce is not believed either.
        var second = HandshakeSide(PeerHandshake(dialling: NodeID(2), try parameters(1, nonce: 1)))
        var mirror = HandshakeSide(PeerHandshake(accepting: try parameters(2, nonce: 9, secrets: ["unknown"])))
        _ = mirror.start()
        let proof = try second.receive(try mirror.receive(second.start()))
        _ = try second.receive(proof)
        #expect(second.refused?.code == .secret)

        // A nonce that is our own is refused before anything is proved.
        var third = HandshakeSide(PeerHandshake(dialling: NodeID(2), try parameters(1, nonce: 1)))
        var echo = HandshakeSide(PeerHandshake(accepting: try parameters(2, nonce: 1)))
        _ = echo.start()
        _ = try echo.receive(third.start())
        #expect(echo.refused?.code == .secret)
    }

    /// The older node must not get a code on which it exits.
    @Test(arguments: [true, false]) func aPeerWithoutTheRequiredFeaturesIsToldHowToUpgrade(olderDials: Bool) throws {
        let (dialler, acceptor) = try pair { first, second in
            (first.features, first.requiredFeatures) = olderDials ? (0b01, 0) : (0b11, 0b11)
            (second.features, second.requiredFeatures) = olderDials ? (0b11, 0b11) : (0b01, 0)
        }
        let refusal = try #require((olderDials ? acceptor : dialler).refused)
        #expect(refusal.code == .version && !refusal.isFinal)
        #expect(refusal.text.contains("stop all nodes and upgrade them together"))
        #expect(dialler.established == nil && acceptor.established == nil)
    }

    @Test func disjointProtocolVersionsAreRefused() throws {
        let (dialler, acceptor) = try pair { first, second in
            first.protocols = 1...2
            second.protocols = 3...4
        }
        #expect(acceptor.refused?.code == .version)
        #expect(dialler.refusedByPeer?.text.contains("3...4") == true)
        #expect(dialler.refusedByPeer?.text.contains("1...2") == true)
        let (_, newer) = try pair { first, second in
            first.protocols = 1...5
            second.protocols = 2...3
        }
        #expect(newer.established?.peer.version == 3)
    }

    @Test func mismatchedIdentitiesAreRefused() throws {
        let (_, cluster) = try pair { first, second in
            first.cluster = ClusterID(high: 0, low: 1)
            second.cluster = ClusterID(high: 0, low: 2)
        }
        #expect(cluster.refused?.code == .cluster)
        let (_, misdirected) = try pair { _, second in second.identity.node = NodeID(3) }
        #expect(misdirected.refused?.code == .misdirected)
        let (_, itself) = try pair { first, second in first.identity.node = second.identity.node }
        #expect(itself.refused?.code == .unknownNode)
        let (_, kind) = try pair { first, _ in first.kind = .heartbeat }
        #expect(kind.refused?.code == .malformed)
    }

    @Test func callerCanRefuseAuthenticatedPeer() throws {
        var dialler = HandshakeSide(PeerHandshake(dialling: NodeID(2), try parameters(1, nonce: 1)))
        var acceptor = PeerHandshake(accepting: try parameters(2, nonce: 2))
        _ = acceptor.start()
        var reader = PeerFrameReader(limit: 4_096)
        func frame(_ bytes: Bytes) throws -> PeerFrame {
            try #require(try read(bytes.toArray(), step: bytes.count, with: &reader).first)
        }
        let proof = try dialler.receive(acceptor.receive(try frame(dialler.start())).output)
        guard case .authenticated(let peer) = acceptor.receive(try frame(proof)).outcome else {
            Issue.record("the proof did not convince")
            return
        }
        #expect(peer.identity.node == NodeID(1))
        let step = acceptor.refuse(PeerRefusal(.notAdmitted, "another store"))
        _ = try dialler.receive(step.output)
        #expect(dialler.refusedByPeer == PeerRefusal(.notAdmitted, "another store"))
    }

    /// Refuses an authenticated dialler. Returns the refusal that the dialler reports, and the refusal's payload
    /// without its 40-byte signature.
    private func refusal(_ reason: PeerRefusal) throws -> (receivedRefusal: PeerRefusal?, payload: Bytes) {
        var dialler = HandshakeSide(PeerHandshake(dialling: NodeID(2), try parameters(1, nonce: 1)))
        var acceptor = PeerHandshake(accepting: try parameters(2, nonce: 2))
        _ = acceptor.start()
        var reader = PeerFrameReader(limit: 4_096)
        func frames(_ bytes: Bytes) throws -> [PeerFrame] {
            try read(bytes.toArray(), step: bytes.count, with: &reader)
        }
        let proof = try dialler.receive(acceptor.receive(try #require(try frames(dialler.start()).first)).output)
        _ = acceptor.receive(try #require(try frames(proof).first))
        let output = acceptor.refuse(reason).output
        _ = try dialler.receive(output)
        let payload = try #require(try frames(output).last).payload
        return (dialler.refusedByPeer, payload[0..<payload.count - 40])
    }

    @Test func refusalAppendsKnownIncarnationToOlderFormat() throws {
        let older = "0703" + hexString(Bytes("old"))
        let plainRefusal = try refusal(PeerRefusal(.stale, "old"))
        #expect(plainRefusal.receivedRefusal == PeerRefusal(.stale, "old") && hexString(plainRefusal.payload) == older)
        let refusalWithIncarnation = try refusal(PeerRefusal(.stale, "old", known: Incarnation(258)))
        #expect(
            refusalWithIncarnation.receivedRefusal?.known == Incarnation(258)
                && hexString(refusalWithIncarnation.payload) == older + "02010000")
        let copy = try refusal(PeerRefusal(.wentBack, "a copy"))
        #expect(copy.receivedRefusal?.code == .wentBack && copy.receivedRefusal?.isFinal == true)
    }

    @Test func refusalFromUnauthenticatedPeerIsNeverFinal() throws {
        for code in [PeerRefusalCode.notAdmitted, .retired, .wentBack, .stale] {
            let (_, payload) = try refusal(PeerRefusal(code, "x", known: Incarnation(9)))
            var dialler = PeerHandshake(dialling: NodeID(2), try parameters(1, nonce: 1))
            _ = dialler.start()
            guard
                case .refusedByPeer(let receivedRefusal) = dialler.receive(PeerFrame(kind: .refusal, payload: payload))
                    .outcome
            else {
                Issue.record("not refused")
                return
            }
            #expect(!receivedRefusal.isFinal && receivedRefusal.known == nil)
        }
    }

    @Test func unexpectedChunkedOrTruncatedFramesAreRefused() throws {
        var validParameters = try parameters(1, nonce: 1)
        validParameters.positionAtStartup = StartupLogPosition(incarnation: Incarnation(3), frame: 7)
        var recordedDialler = HandshakeSide(PeerHandshake(dialling: NodeID(2), validParameters))
        var reader = PeerFrameReader(limit: 4_096)
        let bytes = recordedDialler.start()
        let hello = try #require(try read(bytes.toArray(), step: bytes.count, with: &reader).first)
        func refusal(of frame: PeerFrame) throws -> PeerRefusal? {
            var acceptor = PeerHandshake(accepting: try parameters(2, nonce: 2))
            _ = acceptor.start()
            if case .refused(let refusal) = acceptor.receive(frame).outcome { return refusal }
            return nil
        }
        #expect(try refusal(of: hello) == nil)
        for kind in [PeerFrameKind.proof, .welcome, .message, .farewell, .heartbeat] {
            #expect(try refusal(of: PeerFrame(kind: kind, payload: hello.payload))?.code == .malformed)
        }
        #expect(
            try refusal(of: PeerFrame(kind: .hello, isContinued: true, payload: hello.payload))?.code == .malformed)
        // A node that is being recovered sends no position.
        let withoutFound = hello.payload.count - 12
        for count in 0..<hello.payload.count where count != withoutFound {
            let truncatedFrame = PeerFrame(kind: .hello, payload: hello.payload[0..<count])
            #expect(try refusal(of: truncatedFrame)?.code == .malformed)
        }
        var random = SeededRandom(seed: 5)
        for _ in 0..<1_000 {
            var damaged = hello.payload.toArray()
            damaged[Int(random.next(below: UInt64(damaged.count)))] ^= UInt8(random.next(below: 255) + 1)
            var acceptor = PeerHandshake(accepting: try parameters(2, nonce: 2))
            _ = acceptor.start()
            if case .established = acceptor.receive(PeerFrame(kind: .hello, payload: Bytes(damaged))).outcome {
                Issue.record("established by a hello")
            }
        }
    }

    @Test func secretIsNotPrintedAndMustNotBeEmpty() throws {
        #expect(PeerSecret("") == nil)
        let value = try secret("sesame")
        var dumpText = ""
        dump(value, to: &dumpText)
        #expect(!"\(value)".contains("sesame") && !dumpText.contains("sesame"))
    }
}
