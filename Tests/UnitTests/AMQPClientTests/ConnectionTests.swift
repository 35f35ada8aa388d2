import AMQP
import AMQPClient
import NIOCore
import NIOEmbedded
import Primitives
import Testing

@Suite struct ConnectionTests {
    @Test func sendsHeartbeatsAndDetectsMissedOnes() throws {
        let embeddedClient = try EmbeddedClient(ClientSettings(heartbeat: 2))
        try embeddedClient.negotiate()
        _ = try embeddedClient.octets()
        var closeError: ClientError?
        embeddedClient.connection.onClose = { closeError = $0 }
        // The handshake counts as traffic in the first tick. One second without output follows.
        embeddedClient.loop.advanceTime(by: .milliseconds(1_500))
        #expect(try embeddedClient.octets() == FrameFormat.heartbeat)
        try embeddedClient.send(FrameFormat.heartbeat)
        embeddedClient.loop.advanceTime(by: .milliseconds(4_000))
        #expect(closeError == nil)
        embeddedClient.loop.advanceTime(by: .milliseconds(500))
        #expect(closeError == .heartbeatMissed && !embeddedClient.connection.isOpen && !embeddedClient.channel.isActive)
    }

    @Test func serverCloseNotifiesCallsChannelsAndTheConnection() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open()
        var log: [String] = []
        channel.onClose = { log.append("channel \($0)") }
        embeddedClient.connection.onClose = { log.append("connection \($0)") }
        channel.confirmSelect { log.append("call \($0)") }
        _ = try embeddedClient.written()
        let close = ConnectionClose(replyCode: 320, replyText: "bye", classID: 0, methodID: 0)
        try embeddedClient.send(encoded(.connectionClose(close), channel: 0))
        let reason = ClientError.connectionClosed(CloseReason(code: 320, text: "bye"))
        #expect(
            log == ["call failure(\(String(reflecting: reason)))", "channel \(reason)", "connection \(reason)"]
                || log == [
                    "call \(Result<Void, ClientError>.failure(reason))", "channel \(reason)", "connection \(reason)",
                ])
        #expect(
            try embeddedClient.written() == [SentMethod(channel: 0, method: .connectionCloseOk(ConnectionCloseOk()))])
        var lateCallError: ClientError?
        embeddedClient.connection.openChannel { if case .failure(let error) = $0 { lateCallError = error } }
        #expect(lateCallError == reason)
    }

    @Test func clientCloseWaitsForCloseOk() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open()
        var closed = false
        var channelEnd: ClientError?
        channel.onClose = { channelEnd = $0 }
        embeddedClient.connection.close { closed = true }
        let sentMethods = try embeddedClient.written()
        #expect(sentMethods.count == 1 && sentMethods.first?.method.id == ConnectionClose.id)
        #expect(!closed)
        try embeddedClient.send(encoded(.connectionCloseOk(ConnectionCloseOk()), channel: 0))
        #expect(closed && channelEnd == .closed && !embeddedClient.channel.isActive)
    }

    @Test func closeTimesOutWithoutCloseOk() throws {
        let (embeddedClient, _) = try EmbeddedClient.open(ClientSettings(heartbeat: 0, replyTimeoutMilliseconds: 2_000))
        var closed = false
        embeddedClient.connection.close { closed = true }
        embeddedClient.loop.advanceTime(by: .milliseconds(1_999))
        #expect(!closed)
        embeddedClient.loop.advanceTime(by: .milliseconds(1))
        #expect(closed && !embeddedClient.channel.isActive)
    }

    @Test func replyTimeoutClosesTheConnection() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open(
            ClientSettings(heartbeat: 0, replyTimeoutMilliseconds: 2_000))
        var closeError: ClientError?
        embeddedClient.connection.onClose = { closeError = $0 }
        var callError: ClientError?
        channel.confirmSelect { if case .failure(let error) = $0 { callError = error } }
        embeddedClient.loop.advanceTime(by: .milliseconds(1_999))
        #expect(closeError == nil)
        embeddedClient.loop.advanceTime(by: .milliseconds(501))
        #expect(closeError == .timedOut("confirm.select") && callError == closeError)
    }

    @Test(arguments: [
        (bytes: [1, 0, 9, 0, 0, 0, 0, 0xCE], code: ReplyCode.channelError),
        (bytes: [9, 0, 0, 0, 0, 0, 0, 0xCE], code: .frameError),
        (bytes: [3, 0, 1, 0, 0, 0, 1, 0, 0xCE], code: .unexpectedFrame),
        (bytes: [2, 0, 1, 0, 0, 0, 1, 0, 0xCE], code: .frameError),
        (
            bytes: encoded(.queueDeclareOk(QueueDeclareOk(queue: "", messageCount: 0, consumerCount: 0)), channel: 1),
            code: .commandInvalid
        ),
        (bytes: encoded(.basicAck(BasicAck(deliveryTag: 1)), channel: 1), code: .preconditionFailed),
    ]) func violationsCloseWithACode(bytes: [UInt8], code: ReplyCode) throws {
        let (embeddedClient, _) = try EmbeddedClient.open()
        var closeError: ClientError?
        embeddedClient.connection.onClose = { closeError = $0 }
        try embeddedClient.send(bytes)
        guard case .protocolViolation(let error) = closeError else {
            Issue.record("\(String(describing: closeError))")
            return
        }
        #expect(error.code == code)
        let sentMethods = try embeddedClient.written()
        #expect(sentMethods.first?.method == .connectionClose(error.connectionClose))
    }

    @Test func reportsBlockedAndReusesChannelNumbers() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open()
        var blockedReasons: [String?] = []
        embeddedClient.connection.onBlocked = { blockedReasons.append($0) }
        try embeddedClient.send(
            encoded(
                .connectionBlocked(ConnectionBlocked(reason: "disk")), .connectionUnblocked(ConnectionUnblocked()),
                channel: 0))
        #expect(blockedReasons == ["disk", nil])

        var closed = false
        channel.close { if case .success = $0 { closed = true } }
        #expect(try embeddedClient.written().map(\.method.id) == [ChannelClose.id])
        #expect(!channel.isOpen)
        try embeddedClient.send(encoded(.channelCloseOk(ChannelCloseOk()), channel: 1))
        #expect(closed)
        embeddedClient.connection.openChannel { _ in }
        #expect(try embeddedClient.written() == [SentMethod(channel: 1, method: .channelOpen(ChannelOpen()))])
    }

    @Test func simultaneousChannelClosesAreBothCompleted() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open()
        var result: Result<Void, ClientError>?
        channel.close { result = $0 }
        _ = try embeddedClient.written()
        let close = ChannelClose(replyCode: 404, replyText: "gone", classID: 60, methodID: 40)
        try embeddedClient.send(encoded(.channelClose(close), channel: 1))
        guard case .failure(.channelClosed(let reason)) = result else {
            Issue.record("\(String(describing: result))")
            return
        }
        #expect(reason == CloseReason(code: 404, text: "gone", method: BasicPublish.id))
        #expect(try embeddedClient.written().map(\.method.id) == [ChannelCloseOk.id])
        // The number is not free until our own close is answered.
        embeddedClient.connection.openChannel { _ in }
        #expect(try embeddedClient.written() == [SentMethod(channel: 2, method: .channelOpen(ChannelOpen()))])
        try embeddedClient.send(encoded(.channelCloseOk(ChannelCloseOk()), channel: 1))
        embeddedClient.connection.openChannel { _ in }
        #expect(try embeddedClient.written() == [SentMethod(channel: 1, method: .channelOpen(ChannelOpen()))])
    }
}
