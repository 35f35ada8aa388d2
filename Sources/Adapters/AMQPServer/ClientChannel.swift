import AMQP
import Gateway
import Logging
import Primitives
import QuorumQueue

/// One AMQP channel: its publishes, consumers, acknowledgements and pending operation.
///
/// Methods are executed strictly in order. While one waits for the topology or for a queue's leader, later frames are
/// deferred. Deliveries and confirms continue meanwhile.
final class ClientChannel {
    private struct DeferredFrame {
        var type: FrameType
        var payload: Bytes
        var age: RequestArrival
    }

    let number: UInt16
    let gatewayChannel: GatewayChannel
    let publisher: Publisher
    let subscriptions: SubscriptionTable
    let connection: ClientConnection
    let output: ConnectionOutput
    let gateway: GatewayLoop

    /// The broker has sent `channel.close`, and discards frames until the client replies.
    private(set) var isClosing = false
    private(set) var hasEnded = false

    var content = ContentProgress()
    /// The beginning of a body that comes in several frames.
    var body = ByteWriter()
    /// The mark that a shovel or federation link has sent for its next message.
    var linkMark: (fingerprint: UInt64, mayRepeat: Bool)?

    /// The queue that an empty name stands for.
    var lastDeclaredQueue = ""

    /// The tag of the consumer that takes the channel's direct replies.
    var replyTag: Bytes?
    /// The limit of unacknowledged deliveries per consumer; 0 leaves the limit to the queue.
    var prefetch: UInt32

    /// The token of the pending operation; 0 for none.
    private var pendingToken: UInt64 = 0
    private var lastToken: UInt64 = 0
    private var operationSince = Instant.zero
    private var operationMethod = MethodID(rawValue: 0)
    private var deferredFrames = Ring<DeferredFrame>()
    private var deferredBytes = 0 { didSet { gatewayChannel.connection.heldInput.add(deferredBytes - oldValue) } }
    private var isReplaying = false
    /// When the frame that is being replayed arrived.
    private(set) var replayedAge: RequestArrival?
    /// Tags of consumers that ended during this channel's own `queue.delete`; nil at other times. They are announced
    /// after `delete-ok`, because py-amqp fails a call that is answered with `basic.cancel`.
    var deferredCancels: [String]?

    init(_ gatewayChannel: GatewayChannel, connection: ClientConnection) {
        number = gatewayChannel.number
        self.gatewayChannel = gatewayChannel
        publisher = gatewayChannel.publisher
        subscriptions = gatewayChannel.subscriptions
        self.connection = connection
        output = connection.output
        gateway = connection.gateway
        prefetch = UInt32(connection.gateway.configuration.defaultPrefetch)
        gatewayChannel.adapter = self
    }

    var vhost: String { gatewayChannel.access.vhost }

    // MARK: Frames

    @inline(__always)
    func receive(_ type: FrameType, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        if pendingToken == 0 && !isClosing && deferredFrames.isEmpty {
            try perform(type, payload)
        } else {
            try deferFrame(type, payload)
        }
    }

    private func deferFrame(_ type: FrameType, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        guard !isClosing else {
            try receiveWhileClosing(type, payload)
            return
        }
        deferredFrames.append(DeferredFrame(type: type, payload: Bytes(copying: payload), age: gateway.currentArrival))
        deferredBytes += payload.count + FrameFormat.overhead
        if type == .method && MethodID.peek(payload) == ChannelClose.id { publisher.pacer.noteLeaving() }
    }

    private func receiveWhileClosing(_ type: FrameType, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        guard type == .method else { return }
        switch MethodID.peek(payload) {
        case ChannelCloseOk.id: connection.forget(self)
        case ChannelClose.id: connection.confirmClose(of: self)
        default: break
        }
    }

    @inline(__always)
    private func perform(_ type: FrameType, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        switch type {
        case .method:
            switch MethodID.peek(payload) {
            case BasicPublish.id:
                try content.method(hasContent: true)
                try beginPublish(payload)
            case BasicAck.id:
                try content.method(hasContent: false)
                let ack = try BasicAck(payload: payload)
                try acknowledge(tag: ack.deliveryTag, multiple: ack.multiple, .settle, method: BasicAck.id)
            case let id? where id.classID == LinkFrame.classID && connection.capabilities.links:
                try content.method(hasContent: false)
                try perform(try LinkFrame(payload: payload))
            default:
                let method = try Method(payload: payload)
                try content.method(hasContent: false)
                try perform(method)
            }
        case .header: try contentHeader(payload)
        case .body: try contentBody(payload)
        case .heartbeat: throw .unexpectedFrame("heartbeat on channel \(number)")
        }
    }

    private func perform(_ method: Method) throws(AMQPError) {
        switch method {
        case .channelOpen: throw AMQPError(.channelError, "second 'channel.open' seen", method: method.id)
        case .channelClose:
            writeConfirms()
            end(isOrderly: true)
            connection.confirmClose(of: self)
        case .channelCloseOk: break
        case .channelFlow(let flow):
            guard flow.active else { throw AMQPError(.notImplemented, "active=false", method: method.id) }
            send(.channelFlowOk(ChannelFlowOk(active: true)))
        case .channelFlowOk: break
        case .confirmSelect(let select): try confirmSelect(select)
        case .exchangeDeclare(let declare): exchangeDeclare(declare)
        case .exchangeDelete(let delete): exchangeDelete(delete)
        case .exchangeBind(let bind): exchangeBind(bind)
        case .exchangeUnbind(let unbind): exchangeUnbind(unbind)
        case .queueDeclare(let declare): try queueDeclare(declare)
        case .queueBind(let bind): try queueBind(bind)
        case .queueUnbind(let unbind): try queueUnbind(unbind)
        case .queuePurge(let purge): try queuePurge(purge)
        case .queueDelete(let delete): try queueDelete(delete)
        case .basicQos(let qos): try basicQos(qos)
        case .basicConsume(let consume): try basicConsume(consume)
        case .basicCancel(let cancel): basicCancel(cancel)
        case .basicCancelOk: break
        case .basicGet(let get): try basicGet(get)
        case .basicReject(let reject):
            try acknowledge(
                tag: reject.deliveryTag, multiple: false, reject.requeue ? .requeue(.failed) : .discard,
                method: BasicReject.id)
        case .basicNack(let nack):
            try acknowledge(
                tag: nack.deliveryTag, multiple: nack.multiple,
                nack.requeue ? .nack : .discard, method: BasicNack.id)
        case .basicRecover(let recover):
            try basicRecover(requeue: recover.requeue, method: BasicRecover.id)
            send(.basicRecoverOk(BasicRecoverOk()))
        case .basicRecoverAsync(let recover):
            try basicRecover(requeue: recover.requeue, method: BasicRecoverAsync.id)
        case .txSelect: try txSelect()
        case .txCommit: try txCommit()
        case .txRollback: try txRollback()
        case .accessRequest: send(.accessRequestOk(AccessRequestOk()))
        default: throw AMQPError(.commandInvalid, "unexpected method on a channel", method: method.id)
        }
    }

    func send(_ method: Method) { connection.send(method, channel: number) }

    // MARK: Operations that wait

    /// Starts an operation. Later frames are deferred until `finish` is called with the returned token.
    func begin(_ method: MethodID) -> UInt64 {
        precondition(pendingToken == 0)
        lastToken += 1
        pendingToken = lastToken
        operationSince = gateway.now
        operationMethod = method
        return pendingToken
    }

    /// Whether an operation or a deferred frame is pending.
    var isBusy: Bool { (pendingToken != 0 || !deferredFrames.isEmpty) && !isClosing && !hasEnded }

    /// Whether nothing is pending but a commit, which completes without the client, and possibly a close.
    var isOnlyAwaitingCommit: Bool { gatewayChannel.isCommitting && deferredFrames.count == (isClosedByClient ? 1 : 0) }

    func isCurrent(_ token: UInt64) -> Bool { pendingToken == token && !hasEnded }

    /// Ends the operation and calls `answer` to write the reply. Does nothing if the operation has already ended.
    func finish(_ token: UInt64, _ answer: () throws(AMQPError) -> Void) {
        guard isCurrent(token) else { return }
        pendingToken = 0
        do throws(AMQPError) {
            try answer()
        } catch {
            report(error)
        }
        replay()
    }

    /// Executes the deferred frames, until one has to wait or the client has too many unread replies.
    func replay() {
        guard !isReplaying else { return }
        isReplaying = true
        while pendingToken == 0, !isClosing, !hasEnded, !output.isBehindOnReplies,
            let frame = deferredFrames.popFirst()
        {
            deferredBytes -= frame.payload.count + FrameFormat.overhead
            replayedAge = frame.age
            do throws(AMQPError) {
                try frame.payload.withUnsafeBytes { payload throws(AMQPError) in try perform(frame.type, payload) }
            } catch {
                report(error)
            }
        }
        isReplaying = false
        replayedAge = nil
        if isClosing || hasEnded { dropDeferred() }
        guard connection.clientClosedAt != nil && !isBusy && connection.stage == .open else { return }
        writeConfirms()
        connection.handleClientClose()
    }

    private func dropDeferred() {
        deferredFrames.removeAll()
        deferredBytes = 0
    }

    /// Runs a method as a gateway operation, which ends with `reply` or with a refusal.
    func runOperation<Value>(
        _ method: MethodID, _ start: (Operations, @escaping Operations.Answer<Value>) -> Void,
        reply: @escaping (Value) -> Void
    ) {
        let token = begin(method)
        start(Operations(on: gatewayChannel, age: replayedAge) { [self] in isCurrent(token) }) { [self] result in
            finish(token) { () throws(AMQPError) in
                reply(try mappingRefusal(for: method) { () throws(Refusal) in try result.get() })
            }
        }
    }

    // MARK: Ending

    /// Closes the channel or the connection, depending on the error's scope.
    func report(_ error: AMQPError) { if error.scope == .channel { fail(error) } else { connection.fail(error) } }

    func fail(_ error: AMQPError) {
        guard !isClosing && !hasEnded else { return }
        gateway.logger.info(
            "channel closed: \(error.replyText)",
            metadata: ["connection": "\(connection.endpoints.name)", "channel": "\(number)"])
        // Confirms of messages that are already stored must precede the close.
        writeConfirms()
        let isLeaving = isClosedByClient
        end()
        isClosing = true
        send(.channelClose(error.channelClose))
        // A client that has already sent its own `channel.close` waits for the reply.
        if isLeaving { connection.confirmClose(of: self) }
    }

    private var isClosedByClient: Bool {
        (0..<deferredFrames.count).contains { index in
            deferredFrames[index].type == .method
                && deferredFrames[index].payload.withUnsafeBytes { MethodID.peek($0) == ChannelClose.id }
        }
    }

    /// Releases everything that the channel holds. Idempotent.
    func end(isOrderly: Bool = false) {
        guard !hasEnded else { return }
        hasEnded = true
        pendingToken = 0
        content.reset()
        body = ByteWriter()
        dropDeferred()
        gatewayChannel.end(isOrderly: isOrderly)
    }

    /// Fails the channel if its pending operation has taken too long.
    ///
    /// - Returns: whether an operation is still pending.
    func tick(now: Instant) -> Bool {
        if pendingToken != 0, let refusal = gatewayChannel.timeoutRefusal(since: operationSince, now: now) {
            fail(AMQPError(refusal, method: operationMethod))
        }
        return isBusy
    }
}
