import AMQP
import AMQPClient
import NIOCore
import NIOPosix
import Primitives
import Synchronization

/// A loopback server that simulates one queue. It confirms and delivers each message as it arrives.
final class ScriptedServer: Sendable {
    /// Overrides the server's replies to a method. Nil selects the default reply.
    typealias Script = @Sendable (Method) -> [Method]?

    /// Every body that is published has this size.
    static let body = Bytes([UInt8](repeating: 7, count: 20_000))

    let channel: any Channel
    var port: Int { channel.localAddress?.port ?? 0 }
    /// Heartbeats are off, because the server sends none and a test may be slow under parallel load.
    var address: ClientSettings { ClientSettings(port: port, heartbeat: 0) }
    private let receivedMethods: AsyncStream<Method>
    private let clients: Clients

    private final class Clients: Sendable { let all = Mutex<[any Channel]>([]) }

    init(
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton, script: @escaping Script = { _ in nil }
    ) async throws {
        let (receivedMethods, sink) = AsyncStream.makeStream(of: Method.self)
        let clients = Clients()
        self.receivedMethods = receivedMethods
        self.clients = clients
        channel = try await ServerBootstrap(group: group)
            .childChannelInitializer { channel in
                clients.all.withLock { $0.append(channel) }
                return channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(ScriptedSession(script: script, sink: sink))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
    }

    /// The channel methods that clients have sent since the last call, up to and including `last`.
    @discardableResult
    func read(through last: MethodID) async -> [Method] {
        var methods: [Method] = []
        for await method in receivedMethods {
            methods.append(method)
            if method.id == last { break }
        }
        return methods
    }

    /// Sends a method to the most recently connected client.
    func send(_ method: Method, channel: UInt16 = 1) {
        clients.all.withLock { $0.last }?.writeAndFlush(
            ByteBuffer(bytes: encoded(method, channel: channel)), promise: nil)
    }

    /// Closes the clients' sockets without a close handshake.
    func disconnectClients() async {
        for client in clients.all.withLock({ $0 }) { try? await client.close() }
    }

    func stop() async {
        try? await channel.close()
        await disconnectClients()
    }
}

/// A `channel.close` with this reply code.
func refusal(_ code: ReplyCode) -> Method { .channelClose(AMQPError(code, "no", scope: .channel).channelClose) }

/// One client of the scripted server.
private final class ScriptedSession: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private var input: [UInt8] = []
    private var sawHeader = false
    private var publishedCount: UInt64 = 0
    private var queuedBodies: [[UInt8]] = []
    private var consumerTagInUse: String?
    private var deliveredCount: UInt64 = 0
    private let script: ScriptedServer.Script
    private let sink: AsyncStream<Method>.Continuation

    init(script: @escaping ScriptedServer.Script, sink: AsyncStream<Method>.Continuation) {
        self.script = script
        self.sink = sink
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        input += Array(unwrapInboundIn(data).readableBytesView)
        if !sawHeader {
            guard input.count >= 8 else { return }
            guard Array(input.prefix(8)) == ProtocolHeader.octets else {
                context.close(promise: nil)
                return
            }
            input.removeFirst(8)
            sawHeader = true
            send(encoded(EmbeddedClient.start, channel: 0), context)
        }
        var offset = 0
        guard let sent = try? methods(input, from: &offset), isComplete(sent) else { return }
        input.removeFirst(offset)
        for sent in sent.compactMap({ $0 }) { answer(sent, context) }
        deliver(context)
    }

    /// False if the last method is a publish whose body has not fully arrived.
    private func isComplete(_ sent: [SentMethod?]) -> Bool {
        guard let last = sent.last ?? nil, last.method.hasContent else { return true }
        return (last.body?.count ?? -1) >= ScriptedServer.body.count
    }

    private func answer(_ sent: SentMethod, _ context: ChannelHandlerContext) {
        if sent.channel > 0 { sink.yield(sent.method) }
        let reply = { (method: Method) in self.send(encoded(method, channel: sent.channel), context) }
        if let answers = script(sent.method) { return answers.forEach(reply) }
        switch sent.method {
        case .connectionStartOk(let ok):
            guard ok.response == Bytes("\0guest\0guest") else {
                return reply(.connectionClose(AMQPError(.accessRefused, "no", scope: .connection).connectionClose))
            }
            reply(.connectionTune(ConnectionTune(channelMax: 9, frameMax: 8192, heartbeat: 60)))
        case .connectionTuneOk, .connectionCloseOk, .channelCloseOk, .basicAck, .basicNack, .basicReject: break
        case .connectionOpen: reply(.connectionOpenOk(ConnectionOpenOk()))
        case .connectionClose: reply(.connectionCloseOk(ConnectionCloseOk()))
        case .channelOpen: reply(.channelOpenOk(ChannelOpenOk()))
        case .channelClose: reply(.channelCloseOk(ChannelCloseOk()))
        case .confirmSelect: reply(.confirmSelectOk(ConfirmSelectOk()))
        case .basicQos: reply(.basicQosOk(BasicQosOk()))
        case .exchangeDeclare: reply(.exchangeDeclareOk(ExchangeDeclareOk()))
        case .exchangeBind: reply(.exchangeBindOk(ExchangeBindOk()))
        case .exchangeUnbind: reply(.exchangeUnbindOk(ExchangeUnbindOk()))
        case .queueBind: reply(.queueBindOk(QueueBindOk()))
        case .queueUnbind: reply(.queueUnbindOk(QueueUnbindOk()))
        case .queueDeclare(let declare):
            reply(.queueDeclareOk(QueueDeclareOk(queue: declare.queue, messageCount: 0, consumerCount: 0)))
        case .queuePurge: reply(.queuePurgeOk(QueuePurgeOk(messageCount: UInt32(queuedBodies.count))))
        case .queueDelete: reply(.queueDeleteOk(QueueDeleteOk(messageCount: UInt32(queuedBodies.count))))
        case .txSelect: reply(.txSelectOk(TxSelectOk()))
        case .txCommit: reply(.txCommitOk(TxCommitOk()))
        case .txRollback: reply(.txRollbackOk(TxRollbackOk()))
        case .basicConsume(let consume):
            consumerTagInUse = consume.consumerTag
            reply(.basicConsumeOk(BasicConsumeOk(consumerTag: consume.consumerTag)))
        case .basicCancel(let cancel): reply(.basicCancelOk(BasicCancelOk(consumerTag: cancel.consumerTag)))
        case .basicGet: reply(.basicGetEmpty(BasicGetEmpty()))
        case .basicPublish:
            publishedCount += 1
            queuedBodies.append(sent.body ?? [])
            reply(.basicAck(BasicAck(deliveryTag: publishedCount)))
        default: reply(refusal(.notImplemented))
        }
    }

    private func deliver(_ context: ChannelHandlerContext) {
        guard let consumerTagInUse else { return }
        for body in queuedBodies {
            deliveredCount += 1
            let deliver = BasicDeliver(
                consumerTag: consumerTagInUse, deliveryTag: deliveredCount, exchange: "", routingKey: "q")
            send(encoded(.basicDeliver(deliver), body: body, channel: 1, frameMax: 8192), context)
        }
        queuedBodies = []
    }

    private func send(_ bytes: [UInt8], _ context: ChannelHandlerContext) {
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: bytes)), promise: nil)
    }
}
