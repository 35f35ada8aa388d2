import AMQP
import AMQPClient
import NIOCore
import NIOEmbedded
import Primitives
import Testing

@Suite struct ConnectionTests {
    @Test func sendsHeartbeatsAndDetectsMissedOnes() throws {
        let dialogue = try Dialogue(ClientSettings(heartbeat: 2))
        try dialogue.negotiate()
        _ = try dialogue.octets()
        var ended: ClientError?
        dialogue.connection.onClose = { ended = $0 }
        // The handshake counts as traffic in the first tick. One second without output follows.
        dialogue.loop.advanceTime(by: .milliseconds(1_500))
        #expect(try dialogue.octets() == FrameFormat.heartbeat)
        try dialogue.send(FrameFormat.heartbeat)
        dialogue.loop.advanceTime(by: .milliseconds(4_000))
        #expect(ended == nil)
        dialogue.loop.advanceTime(by: .milliseconds(500))
        #expect(ended == .heartbeatMissed && !dialogue.connection.isOpen && !dialogue.channel.isActive)
    }

    @Test func serverCloseNotifiesCallsChannelsAndTheConnection() throws {
        let (dialogue, channel) = try Dialogue.open()
        var log: [String] = []
        channel.onClose = { log.append("channel \($0)") }
        dialogue.connection.onClose = { log.append("connection \($0)") }
        channel.confirmSelect { log.append("call \($0)") }
        _ = try dialogue.written()
        let close = ConnectionClose(replyCode: 320, replyText: "bye", classID: 0, methodID: 0)
        try dialogue.send(encoded(.connectionClose(close), channel: 0))
        let reason = ClientError.connectionClosed(CloseReason(code: 320, text: "bye"))
        #expect(
            log == ["call failure(\(String(reflecting: reason)))", "channel \(reason)", "connection \(reason)"]
                || log == [
                    "call \(Result<Void, ClientError>.failure(reason))", "channel \(reason)", "connection \(reason)",
                ])
        #expect(try dialogue.written() == [SentMethod(channel: 0, method: .connectionCloseOk(ConnectionCloseOk()))])
        var late: ClientError?
        dialogue.connection.openChannel { if case .failure(let error) = $0 { late = error } }
        #expect(late == reason)
    }

    @Test func clientCloseWaitsForCloseOk() throws {
        let (dialogue, channel) = try Dialogue.open()
        var closed = false
        var channelEnd: ClientError?
        channel.onClose = { channelEnd = $0 }
        dialogue.connection.close { closed = true }
        let said = try dialogue.written()
        #expect(said.count == 1 && said.first?.method.id == ConnectionClose.id)
        #expect(!closed)
        try dialogue.send(encoded(.connectionCloseOk(ConnectionCloseOk()), channel: 0))
        #expect(closed && channelEnd == .closed && !dialogue.channel.isActive)
    }

    @Test func closeTimesOutWithoutCloseOk() throws {
        let (dialogue, _) = try Dialogue.open(ClientSettings(heartbeat: 0, replyTimeoutMilliseconds: 2_000))
        var closed = false
        dialogue.connection.close { closed = true }
        dialogue.loop.advanceTime(by: .milliseconds(1_999))
        #expect(!closed)
        dialogue.loop.advanceTime(by: .milliseconds(1))
        #expect(closed && !dialogue.channel.isActive)
    }

    @Test func replyTimeoutClosesTheConnection() throws {
        let (dialogue, channel) = try Dialogue.open(ClientSettings(heartbeat: 0, replyTimeoutMilliseconds: 2_000))
        var ended: ClientError?
        dialogue.connection.onClose = { ended = $0 }
        var called: ClientError?
        channel.confirmSelect { if case .failure(let error) = $0 { called = error } }
        dialogue.loop.advanceTime(by: .milliseconds(1_999))
        #expect(ended == nil)
        dialogue.loop.advanceTime(by: .milliseconds(501))
        #expect(ended == .timedOut("confirm.select") && called == ended)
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
        let (dialogue, _) = try Dialogue.open()
        var ended: ClientError?
        dialogue.connection.onClose = { ended = $0 }
        try dialogue.send(bytes)
        guard case .protocolViolation(let error) = ended else {
            Issue.record("\(String(describing: ended))")
            return
        }
        #expect(error.code == code)
        let said = try dialogue.written()
        #expect(said.first?.method == .connectionClose(error.connectionClose))
    }

    @Test func reportsBlockedAndReusesChannelNumbers() throws {
        let (dialogue, channel) = try Dialogue.open()
        var blocked: [String?] = []
        dialogue.connection.onBlocked = { blocked.append($0) }
        try dialogue.send(
            encoded(
                .connectionBlocked(ConnectionBlocked(reason: "disk")), .connectionUnblocked(ConnectionUnblocked()),
                channel: 0))
        #expect(blocked == ["disk", nil])

        var closed = false
        channel.close { if case .success = $0 { closed = true } }
        #expect(try dialogue.written().map(\.method.id) == [ChannelClose.id])
        #expect(!channel.isOpen)
        try dialogue.send(encoded(.channelCloseOk(ChannelCloseOk()), channel: 1))
        #expect(closed)
        dialogue.connection.openChannel { _ in }
        #expect(try dialogue.written() == [SentMethod(channel: 1, method: .channelOpen(ChannelOpen()))])
    }

    @Test func simultaneousChannelClosesAreBothCompleted() throws {
        let (dialogue, channel) = try Dialogue.open()
        var result: Result<Void, ClientError>?
        channel.close { result = $0 }
        _ = try dialogue.written()
        let close = ChannelClose(replyCode: 404, replyText: "gone", classID: 60, methodID: 40)
        try dialogue.send(encoded(.channelClose(close), channel: 1))
        guard case .failure(.channelClosed(let reason)) = result else {
            Issue.record("\(String(describing: result))")
            return
        }
        #expect(reason == CloseReason(code: 404, text: "gone", method: BasicPublish.id))
        #expect(try dialogue.written().map(\.method.id) == [ChannelCloseOk.id])
        // The number is not free until our own close is answered.
        dialogue.connection.openChannel { _ in }
        #expect(try dialogue.written() == [SentMethod(channel: 2, method: .channelOpen(ChannelOpen()))])
        try dialogue.send(encoded(.channelCloseOk(ChannelCloseOk()), channel: 1))
        dialogue.connection.openChannel { _ in }
        #expect(try dialogue.written() == [SentMethod(channel: 1, method: .channelOpen(ChannelOpen()))])
    }
}
