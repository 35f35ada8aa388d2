public import AMQP
public import NIOCore
import Primitives

/// One connection to one node, which does not reconnect. For automatic recovery, use ``RecoveringConnection``.
///
/// Public methods may be called from anywhere. Mutable properties must be used on `eventLoop` (see ``onLoop(_:)``), and
/// all callbacks run there. Output is buffered, and written at the end of the read cycle or of the event loop's tick,
/// or by `flush()`.
public final class AMQPConnection: @unchecked Sendable {
    enum State {
        case connecting
        case negotiating
        case open
        case closing
        case closed(ClientError)
    }

    /// The event loop on which the connection runs.
    public let eventLoop: any EventLoop
    /// The settings with which the connection was opened.
    public let settings: ClientSettings

    var state = State.connecting
    var channel: (any Channel)?
    var handshake: ClientHandshake
    var parser: FrameParser
    /// Octets of an incomplete frame.
    var input = ByteBuffer()
    var output = ByteBuffer()
    var isReading = false
    var isFlushScheduled = false
    var heartbeats = HeartbeatMonitor(heartbeatSeconds: 0)
    var housekeeping: RepeatedTask?
    /// The timer for the opening handshake, and later for the closing one.
    var timeout: Scheduled<Void>?
    /// Indexed by channel number; 0 is never used.
    var channels: [AMQPChannel?] = [nil]
    package var openCompletion: Completion<AMQPConnection>?
    var closeCompletions: [() -> Void] = []
    /// The error to report if the socket closes while the close handshake is in progress.
    var failure: ClientError?

    /// Called once when an open connection ends, after its channels' `onClose`.
    public var onClose: ((ClientError) -> Void)?
    /// Called with the reason of `connection.blocked`, and with nil for `connection.unblocked`.
    public var onBlocked: ((String?) -> Void)?
    /// Called when ``isWritable`` changes.
    public var onWritabilityChanged: ((Bool) -> Void)?

    package init(settings: ClientSettings, eventLoop: any EventLoop) {
        self.settings = settings
        self.eventLoop = eventLoop
        handshake = ClientHandshake(settings: settings)
        parser = FrameParser(maximumFrameSize: settings.frameMax)
    }

    /// Whether channels can be opened and used.
    public var isOpen: Bool { if case .open = state { true } else { false } }
    /// False while the socket's output backs up: publishers should wait for `onWritabilityChanged`.
    public var isWritable: Bool { channel?.isWritable ?? false }
    /// The server's properties, such as its product, version and cluster name.
    public var serverProperties: FieldTable { handshake.serverProperties }
    /// The negotiated frame limit in octets.
    public var frameMax: UInt32 { handshake.frameMax }

    /// Writes the buffered output.
    public func flush() {
        guard eventLoop.inEventLoop else { return eventLoop.execute { self.flush() } }
        guard output.readableBytes > 0, let channel else { return }
        heartbeats.sent = true
        // Swap the buffer out first, because the write may call `onWritabilityChanged`, which may publish.
        var outgoingBuffer = output
        output = ByteBuffer()
        channel.writeAndFlush(outgoingBuffer, promise: nil)
        guard output.capacity == 0 else { return }
        // Reuse the buffer's memory if the socket took all of it at once.
        outgoingBuffer.clear(minimumCapacity: 4096)
        output = outgoingBuffer
    }

    /// Schedules a flush, unless the current read cycle will end with one.
    func setNeedsFlush() {
        guard !isReading && !isFlushScheduled else { return }
        isFlushScheduled = true
        eventLoop.execute {
            self.isFlushScheduled = false
            self.flush()
        }
    }

    func send(_ method: Method, channel: UInt16) {
        var writer = ByteWriter(capacity: 128)
        method.encodeFrame(channel: channel, into: &writer)
        writer.withUnsafeBytes { _ = output.writeBytes($0) }
        setNeedsFlush()
    }

    package func openChannel(_ completion: @escaping Completion<AMQPChannel>) { openChannel(owner: nil, completion) }

    func openChannel(owner: RecoveringConnection?, _ completion: @escaping Completion<AMQPChannel>) {
        eventLoop.assertInEventLoop()
        guard case .open = state else {
            completion(.failure(endReason))
            return
        }
        guard let number = freeNumber() else {
            completion(.failure(.invalid("no free channel number")))
            return
        }
        let newChannel = AMQPChannel(connection: self, number: number, owner: owner)
        channels[Int(number)] = newChannel
        newChannel.call(.channelOpen(ChannelOpen()), expecting: ChannelOpenOk.id) { result, _ in
            completion(result.map { _ in newChannel })
        }
    }

    func freeNumber() -> UInt16? {
        if let index = channels.indices.dropFirst().first(where: { channels[$0] == nil }) { return UInt16(index) }
        guard channels.count <= Int(handshake.channelMax) else { return nil }
        channels.append(nil)
        return UInt16(channels.count - 1)
    }

    /// `completion` has no default, because top-level code would then resolve `await close()` to this overload.
    package func close(_ completion: @escaping () -> Void) {
        eventLoop.assertInEventLoop()
        switch state {
        case .closed: completion()
        case .closing: closeCompletions.append(completion)
        case .open:
            closeCompletions.append(completion)
            state = .closing
            failure = .closed
            timeout = settings.replyTimeout.map { eventLoop.scheduleTask(in: $0) { self.end(.closed) } }
            send(
                .connectionClose(ConnectionClose(replyCode: 200, replyText: "bye", classID: 0, methodID: 0)), channel: 0
            )
        case .connecting, .negotiating:
            closeCompletions.append(completion)
            end(.closed)
        }
    }

    /// Closes the socket without a handshake, as if the client had crashed.
    public func abort() {
        if eventLoop.inEventLoop { end(.closed) } else { eventLoop.execute { self.end(.closed) } }
    }

    var endReason: ClientError { if case .closed(let error) = state { error } else { failure ?? .closed } }

    /// Ends the connection, and reports `error` to its channels and pending calls.
    func end(_ error: ClientError) {
        if case .closed = state { return }
        let wasOpen: Bool
        switch state {
        case .open, .closing: wasOpen = true
        default: wasOpen = false
        }
        flush()
        state = .closed(error)
        housekeeping?.cancel()
        timeout?.cancel()
        let openChannels = channels
        channels = [nil]
        for channel in openChannels { channel?.connectionEnded(error) }
        channel?.close(promise: nil)
        openCompletion.take()?(.failure(error))
        if wasOpen { onClose?(error) }
        let pendingCompletions = closeCompletions
        closeCompletions = []
        for completion in pendingCompletions { completion() }
        // Break reference cycles through the callbacks.
        onClose = nil
        onBlocked = nil
        onWritabilityChanged = nil
    }
}
