import AMQP
import AMQPClient
import NIOCore
import NIOEmbedded
import Primitives
import Testing

@Suite struct ClientHandshakeTests {
    @Test func negotiatesAndOpens() throws {
        let embeddedClient = try EmbeddedClient(
            ClientSettings(user: "u", password: "p", virtualHost: "v", heartbeat: 7))
        #expect(try embeddedClient.octets() == ProtocolHeader.octets)
        try embeddedClient.send(encoded(EmbeddedClient.start, channel: 0))
        let startOk = try #require(try embeddedClient.written().first)
        guard case .connectionStartOk(let answer) = startOk.method else {
            Issue.record("\(startOk)")
            return
        }
        #expect(answer.mechanism == "PLAIN" && answer.response == Bytes("\0u\0p"))
        try embeddedClient.send(
            encoded(.connectionTune(ConnectionTune(channelMax: 0, frameMax: 9000, heartbeat: 60)), channel: 0))
        #expect(
            try embeddedClient.written() == [
                SentMethod(
                    channel: 0,
                    method: .connectionTuneOk(
                        ConnectionTuneOk(channelMax: 65535, frameMax: 9000, heartbeat: 7))),
                SentMethod(channel: 0, method: .connectionOpen(ConnectionOpen(virtualHost: "v"))),
            ])
        #expect(embeddedClient.opened == nil)
        try embeddedClient.send(encoded(.connectionOpenOk(ConnectionOpenOk()), channel: 0))
        #expect(try embeddedClient.opened?.get() === embeddedClient.connection)
        #expect(embeddedClient.connection.isOpen && embeddedClient.connection.frameMax == 9000)
        #expect(embeddedClient.connection.serverProperties["product"] == "fake")
    }

    func failure(_ embeddedClient: EmbeddedClient) -> ClientError? {
        if case .failure(let error) = embeddedClient.opened { error } else { nil }
    }

    @Test func refusedLoginReportsItsCloseReason() throws {
        let embeddedClient = try EmbeddedClient()
        try embeddedClient.send(encoded(EmbeddedClient.start, channel: 0))
        let close = ConnectionClose(replyCode: 403, replyText: "ACCESS_REFUSED - x", classID: 0, methodID: 0)
        try embeddedClient.send(encoded(.connectionClose(close), channel: 0))
        #expect(failure(embeddedClient) == .refused(CloseReason(code: 403, text: "ACCESS_REFUSED - x")))
        #expect(try embeddedClient.octets().suffix(12) == encoded(.connectionCloseOk(ConnectionCloseOk()), channel: 0))
        #expect(!embeddedClient.channel.isActive)
    }

    @Test func protocolVersionMismatchIsARefusal() throws {
        let embeddedClient = try EmbeddedClient()
        try embeddedClient.send(Array("AMQP".utf8) + [3, 1, 0, 0])
        #expect(
            failure(embeddedClient) == .refused(CloseReason(code: 0, text: "the server speaks another version of AMQP"))
        )
    }

    @Test func serverWithoutPLAINIsARefusal() throws {
        let embeddedClient = try EmbeddedClient()
        let start = ConnectionStart(serverProperties: [:], mechanisms: Bytes("EXTERNAL"))
        try embeddedClient.send(encoded(.connectionStart(start), channel: 0))
        guard case .refused = failure(embeddedClient) else {
            Issue.record("\(String(describing: embeddedClient.opened))")
            return
        }
    }

    @Test func handshakeTimesOut() throws {
        let embeddedClient = try EmbeddedClient(ClientSettings(connectTimeoutMilliseconds: 5_000))
        embeddedClient.loop.advanceTime(by: .milliseconds(4_999))
        #expect(embeddedClient.opened == nil)
        embeddedClient.loop.advanceTime(by: .milliseconds(1))
        #expect(failure(embeddedClient) == .timedOut("the handshake"))
    }

    @Test func socketClosedByTheServerIsALostConnection() throws {
        let embeddedClient = try EmbeddedClient()
        embeddedClient.channel.close(promise: nil)
        embeddedClient.loop.run()
        #expect(failure(embeddedClient) == .connectionLost("closed by the peer"))
    }

    @Test func methodsOutOfOrderAreViolations() throws {
        let embeddedClient = try EmbeddedClient()
        try embeddedClient.send(encoded(.connectionTune(ConnectionTune()), channel: 0))
        guard case .protocolViolation(let error) = failure(embeddedClient) else {
            Issue.record("\(String(describing: embeddedClient.opened))")
            return
        }
        #expect(error.code == .commandInvalid)
    }
}
