import NIOCore
import NIOPosix
import PeerLink
import Primitives
import Testing

/// After the handshake's proofs, a frame is trusted only if it is signed with the shared secret.
@Suite(.serialized, .timeLimit(.minutes(2))) struct AuthenticationTests {
    private typealias Pair = (dialler: HandshakeSide, acceptor: HandshakeSide)

    /// Creates the two sides of a connection.
    private func handshakeSides(
        _ kind: PeerConnectionKind = .heartbeat, nonce: UInt8 = 0xb
    ) throws -> Pair {
        let accepting = try parameters(2, nonce: nonce, kind: kind)
        return (
            HandshakeSide(PeerHandshake(dialling: NodeID(2), try parameters(1, nonce: 0xa, kind: kind))),
            HandshakeSide(PeerHandshake(accepting: accepting))
        )
    }

    private func completeHandshake(_ pair: Pair) throws -> Pair {
        var (dialler, acceptor) = pair
        try runHandshake(&dialler, &acceptor)
        return (dialler, acceptor)
    }

    private func frames(_ bytes: Bytes) throws -> [PeerFrame] {
        var reader = PeerFrameReader(limit: PeerFrame.maximumPayload)
        return try read(bytes.toArray(), step: bytes.count, with: &reader)
    }

    private func sign(_ text: String, with authenticator: inout FrameAuthenticator) throws -> PeerFrame {
        var writer = ByteWriter()
        authenticator.encode(PeerFrame(kind: .heartbeat, payload: Bytes(text)), into: &writer)
        return try #require(try frames(writer.take()).first)
    }

    /// Sends an unsigned refusal in place of the welcome. Returns the refusal that each side reports.
    private func deliverRefusal(unsigned payload: [UInt8], _ pair: Pair) throws -> [PeerRefusal?] {
        var (dialler, acceptor) = pair
        _ = acceptor.start()
        let proof = try dialler.receive(try acceptor.receive(dialler.start()))
        var writer = ByteWriter()
        try #require(try frames(try acceptor.receive(proof)).first).encode(into: &writer)
        _ = try dialler.receive(writer.take())
        PeerFrame(kind: .refusal, payload: Bytes(payload)).encode(into: &writer)
        let refusal = writer.take()
        _ = try dialler.receive(refusal)
        _ = try acceptor.receive(refusal)
        return [dialler.refusedByPeer, acceptor.refusedByPeer]
    }

    @Test(arguments: [PeerRefusalCode.notAdmitted, .retired, .wentBack, .older, .stale])
    func anUnsignedRefusalIsNotActedOn(code: PeerRefusalCode) throws {
        // The code, an empty text and a later incarnation; then the same with a counter and a wrong signature.
        let plainPayload = [code.rawValue, 0, 9, 0, 0, 0]
        for payload in [plainPayload, plainPayload + [UInt8](repeating: 1, count: 40)] {
            #expect(try deliverRefusal(unsigned: payload, try handshakeSides(.heartbeat)) == [nil, nil])
            #expect(try deliverRefusal(unsigned: payload, try handshakeSides(.data)) == [nil, nil])
        }
    }

    @Test func signedFrameIsAcceptedOnceAndOnlyOnItsConnection() throws {
        let (dialler, acceptor) = try completeHandshake(try handshakeSides())
        var sender = dialler.handshake.authenticator
        var receiver = acceptor.handshake.authenticator
        var elsewhere = try completeHandshake(try handshakeSides(nonce: 0xc)).acceptor.handshake.authenticator
        let droppedFrame = try sign("dropped", with: &sender)
        let frame = try sign("beat", with: &sender)
        var tamperedFrames = [
            PeerFrame(kind: .farewell, payload: frame.payload),
            PeerFrame(kind: .heartbeat, isContinued: true, payload: frame.payload),
        ]
        for index in 0..<frame.payload.count {
            var bytes = frame.payload.toArray()
            bytes[index] ^= 1
            tamperedFrames.append(PeerFrame(kind: .heartbeat, payload: Bytes(bytes)))
            tamperedFrames.append(PeerFrame(kind: .heartbeat, payload: frame.payload[0..<index]))
        }
        let accepted = tamperedFrames.compactMap { receiver.verify($0) }
        #expect(accepted.isEmpty)
        let results = [
            sender.verify(frame), elsewhere.verify(frame), receiver.verify(frame), receiver.verify(frame),
            receiver.verify(droppedFrame),
        ]
        #expect(results.map { $0?.payload } == [nil, nil, Bytes("beat"), nil, nil])
    }

    @Test func theProofCoversBothCertificates() throws {
        func handshakeSucceeds(diallerSees: String, acceptorSees: String) throws -> Bool {
            var pair = try handshakeSides(.data)
            pair.dialler.handshake.certificates = .init(own: Bytes("one"), peer: Bytes(diallerSees))
            pair.acceptor.handshake.certificates = .init(own: Bytes("two"), peer: Bytes(acceptorSees))
            pair = try completeHandshake(pair)
            return pair.dialler.established != nil || pair.acceptor.established != nil
        }
        #expect(try handshakeSucceeds(diallerSees: "two", acceptorSees: "one"))
        #expect(try !handshakeSucceeds(diallerSees: "proxy", acceptorSees: "one"))
        #expect(try !handshakeSucceeds(diallerSees: "two", acceptorSees: "proxy"))
    }

    /// Release 0.5.0 speaks this version.
    @Test func protocolFourWireFormatIsUnchanged() throws {
        var dialling = try parameters(1, nonce: 0xa)
        var accepting = try parameters(2, nonce: 0xb)
        dialling.protocols = 4...4
        accepting.protocols = 4...4
        var dialler = HandshakeSide(PeerHandshake(dialling: NodeID(2), dialling), bootstrap: "x")
        dialler = try completeHandshake((dialler, HandshakeSide(PeerHandshake(accepting: accepting)))).dialler
        let sent = try frames(Bytes(dialler.sent.flatMap { $0.toArray() })).map { hexString($0.payload) }
        let proof = "244dba6b66fd4f493e5757a5e8d2686dfb638b39af78efd33d0f35b6e3ff702b"
        let welcome = "78010000000000000036e1029ba080a5f46af9a7ff515482d88e5529b0dc0df987f1c82ae0cec73347"
        #expect(Array(sent.dropFirst()) == [proof, welcome])
    }

    @Test func unsignedHeartbeatIsRefused() async throws {
        try await withGroup { group in
            let node = try await startNodeForFakePeer(group)
            var parameters = try fakeParameters(incarnation: 1)
            parameters.kind = .heartbeat
            let directoryID = parameters.identity.directoryID
            var connection = try await FakePeer.open(parameters, port: node.port, on: group.next())
            let genuine = connection.heartbeat(frame: 5)
            connection.opening.authenticator = FrameAuthenticator()
            let unsigned = connection.heartbeat(frame: 99)
            await connection.send(genuine, unsigned)
            while connection.channel.isActive, try await node.run({ $0.frames(of: directoryID).last?.frame }) != 99 {
                await Task.yield()
            }
            #expect(try await node.run { $0.frames(of: directoryID).last?.frame } == 5)
            try await node.stop()
        }
    }
}
