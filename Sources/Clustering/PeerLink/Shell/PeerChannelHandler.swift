import NIOCore
import Primitives

/// Handles one data connection: parses frames in place as they arrive, and buffers outgoing messages until `flush`.
final class PeerChannelHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        case handshake(PeerHandshake)
        case open(AuthenticatedPeer)
        case closed
    }

    /// The size at which the output buffer is passed to the channel, to avoid the copying that growing it would need.
    private static let bufferSize = 256 << 10
    /// The maximum number of encoded chunks waiting for the socket, which bounds a large message's extra memory.
    private static let chunkWindow = 4

    private unowned let owner: any PeerConnectionOwner
    private let limits: PeerLinkLimits
    private let budget: SendBudget
    private var chargedBytes = 0
    /// The connection's serial number from ``ConnectionOrder``.
    let number: UInt64
    /// The node that was dialled; nil for an accepted connection.
    let target: NodeID?
    /// The peer's IP address, if known.
    let remoteHost: String?
    let startedAt = MonotonicClock.now()
    /// Reads the certificates of a TLS connection. Called once, when the first frame arrives.
    var certificates: (() throws -> PeerHandshake.Certificates)?
    private var phase: Phase
    private var reader = PeerFrameReader(limit: PeerFrame.maximumUnauthenticatedPayload)
    private var assembler: PeerMessageAssembler
    private var closeReason: PeerCloseReason?
    private var lastError: String?
    /// Whether the socket failed without a reset, as on a timeout. That does not prove that the peer has exited.
    private var failedWithoutReset = false
    /// The timer for the handshake timeout and, once the connection is open, for pings.
    private var timeout: Scheduled<Void>?
    private var watchdog = ConnectionWatchdog()
    private var context: ChannelHandlerContext?
    private var outputBuffer = ByteBuffer()
    /// The number of bytes encoded since the last flush.
    private var unflushedBytes = 0
    /// Queues a message that is too large for one frame, and the messages sent after it.
    private var backlog = PeerBacklog()
    private var chunksInFlight = 0
    /// The backlog was above the high-water mark, and has not fallen to half of it.
    private var isBacklogHigh = false
    /// A message was dropped. No later one may follow on this connection, or the peer would not notice the gap.
    var hasOverflowed = false
    private var bytesSent: UInt64 = 0
    private var bytesReceived: UInt64 = 0

    init(owner: any PeerConnectionOwner, number: UInt64, target: NodeID?, handshake: PeerHandshake, remoteHost: String?)
    {
        self.owner = owner
        limits = owner.configuration.limits
        budget = owner.configuration.sendBudget
        self.number = number
        self.target = target
        self.remoteHost = remoteHost
        phase = .handshake(handshake)
        assembler = PeerMessageAssembler(limit: limits.messageBytes)
    }

    /// The authenticated peer; nil unless the connection is open.
    var peer: AuthenticatedPeer? {
        if case .open(let peer) = phase { return peer }
        return nil
    }

    /// The protocol version of the last handshake, of any kind, with the node that is dialled.
    var lastVersionOfTarget: UInt16? { target.flatMap { node in owner.heartbeats.withShared { $0.versions[node] } } }

    var traffic: PeerTraffic { PeerTraffic(buffered: bufferedBytes, sent: bytesSent, received: bytesReceived) }

    // MARK: - Sending

    /// The bytes that have not been written to the socket yet.
    var bufferedBytes: Int {
        guard let context else { return 0 }
        let written = try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)
        return outputBuffer.readableBytes + backlog.byteCount + (written ?? 0)
    }

    /// Whether the unsent bytes exceed the high-water mark.
    var isBackedUp: Bool {
        guard let context else { return false }
        return !context.channel.isWritable || isBacklogHigh
            || outputBuffer.readableBytes > limits.backedUpBytes
    }

    /// Reports the unsent bytes to the node's budget, and returns whether the connection may keep them. One large
    /// message is exempt, because the connections to all followers share its memory.
    @discardableResult
    func chargeBudget() -> Bool {
        let bytes = peer == nil ? 0 : max(0, bufferedBytes - backlog.largestMessage)
        defer { chargedBytes = bytes }
        return budget.replace(chargedBytes, with: bytes)
    }

    /// Buffers one message made of `payload` and `parts`, `count` bytes in total. A large message is sent in chunks as
    /// the socket drains, and later messages queue up behind it.
    func send(_ payload: Bytes, _ parts: [Bytes], count: Int) {
        invariant(!hasOverflowed, "no message follows a dropped one on the same connection")
        invariant(count == parts.reduce(payload.count) { $0 + $1.count }, "`count` is the size of the whole message")
        if backlog.isEmpty && count <= PeerFrame.unchunkedMessageLimit {
            // Write the buffer out instead of growing it, which would copy its contents.
            if outputBuffer.readableBytes >= 32 << 10 && outputBuffer.writableBytes < PeerFrame.headerSize + count {
                writeOutputBuffer()
            }
            encode([payload] + parts, count: count, isContinued: false, total: nil)
            if outputBuffer.readableBytes >= PeerChannelHandler.bufferSize { writeOutputBuffer() }
            return
        }
        backlog.append(payload, parts, count: count)
        if backlog.byteCount > limits.backedUpBytes { isBacklogHigh = true }
        encodeBacklog()
    }

    /// Encodes queued messages until the limit of chunks waiting for the socket is reached.
    private func encodeBacklog() {
        while chunksInFlight < PeerChannelHandler.chunkWindow, !backlog.isEmpty {
            while outputBuffer.readableBytes < PeerFrame.chunkSize,
                let chunk = backlog.next()
            {
                encode(chunk.parts, count: chunk.count, isContinued: chunk.isContinued, total: chunk.total)
            }
            writeOutputBuffer(isChunk: true)
        }
    }

    /// Continues sending queued messages after a chunk has been written to the socket.
    private func chunkWritten() {
        precondition(chunksInFlight > 0, "more chunks completed than written")
        chunksInFlight -= 1
        guard case .open(let peer) = phase, let context else { return }
        encodeBacklog()
        flush()
        guard isBacklogHigh, backlog.byteCount <= limits.backedUpBytes / 2 else { return }
        isBacklogHigh = false
        chargeBudget()
        if context.channel.isWritable { owner.peerLinkDrained(peer.identity.node) }
    }

    private func encode(_ parts: [Bytes], count: Int, isContinued: Bool, total: Int?) {
        let size = PeerFrame.headerSize + count + (total == nil ? 0 : PeerMessageAssembler.messageLengthSize)
        outputBuffer.writeWithUnsafeMutableBytes(minimumWritableBytes: size) { space in
            let frame = UnsafeMutableRawBufferPointer(rebasing: space[0..<size])
            var offset = PeerFrame.headerSize
            if let total {
                frame.storeBytes(of: UInt32(total).littleEndian, toByteOffset: offset, as: UInt32.self)
                offset += PeerMessageAssembler.messageLengthSize
            }
            for part in parts { PeerChannelHandler.copy(part, into: frame, at: &offset) }
            PeerFrame.seal(frame, kind: .message, isContinued: isContinued, hasMessageLength: total != nil)
            return size
        }
        unflushedBytes += size
    }

    private static func copy(_ bytes: Bytes, into frame: UnsafeMutableRawBufferPointer, at offset: inout Int) {
        bytes.withUnsafeBytes {
            UnsafeMutableRawBufferPointer(rebasing: frame[offset..<offset + bytes.count]).copyMemory(from: $0)
        }
        offset += bytes.count
    }

    /// Writes the output buffer to the channel without flushing, and returns the buffer for reuse.
    @discardableResult
    private func writeOutputBuffer(isChunk: Bool = false) -> ByteBuffer {
        let output = outputBuffer
        outputBuffer = ByteBuffer()
        guard let context, output.readableBytes > 0 else { return output }
        bytesSent += UInt64(output.readableBytes)
        var promise: EventLoopPromise<Void>?
        if isChunk {
            precondition(chunksInFlight < PeerChannelHandler.chunkWindow, "chunk window exceeded")
            chunksInFlight += 1
            let loop = context.eventLoop.assumeIsolated()
            let writePromise = context.eventLoop.makePromise(of: Void.self)
            // The promise can complete inside a write or flush, so defer the next chunk to avoid re-entrancy.
            writePromise.futureResult.assumeIsolated().whenComplete { _ in loop.execute { self.chunkWritten() } }
            promise = writePromise
        }
        context.write(wrapOutboundOut(output), promise: promise)
        return output
    }

    /// Writes all buffered messages to the socket with one system call.
    func flush() {
        guard unflushedBytes > 0 else { return }
        unflushedBytes = 0
        var output = writeOutputBuffer()
        context?.flush()
        // Reuse the output buffer. This needs no allocation if the socket has accepted all of it.
        if outputBuffer.capacity == 0 && output.capacity <= 2 * PeerChannelHandler.bufferSize {
            output.clear()
            outputBuffer = output
        }
    }

    private func write(_ bytes: Bytes) {
        guard let context, !bytes.isEmpty else { return }
        var buffer = context.channel.allocator.buffer(capacity: bytes.count)
        bytes.withUnsafeBytes { _ = buffer.writeBytes($0) }
        context.writeAndFlush(wrapOutboundOut(buffer), promise: nil)
    }

    // MARK: - Pings

    private func scheduleWatchdog() {
        timeout = context?.eventLoop.assumeIsolated().scheduleTask(in: ConnectionWatchdog.delay) { self.runWatchdog() }
    }

    private func runWatchdog() {
        guard let node = peer?.identity.node else { return }
        if watchdog.tick(received: bytesReceived, isPeerResponsive: owner.heartbeats.isResponsive(node)) {
            return fail(.unresponsive, text: "")
        }
        scheduleWatchdog()
        chargeBudget()
        guard bufferedBytes == 0 else { return flush() }
        var writer = ByteWriter()
        PeerFrame(kind: .heartbeat, payload: Bytes()).encode(into: &writer)
        write(writer.take())
    }

    // MARK: - Closing

    /// Closes the connection from this side, without any further callback.
    func close(_ closeReason: PeerCloseReason?) {
        if case .open = phase, let closeReason {
            writeOutputBuffer()
            var writer = ByteWriter()
            PeerFrame(kind: .farewell, payload: closeReason.encode()).encode(into: &writer)
            write(writer.take())
        }
        phase = .closed
        backlog = PeerBacklog()
        chargeBudget()
        timeout?.cancel()
        context?.close(promise: nil)
    }

    private func fail(_ reason: PeerLinkDownReason, text: String) {
        let phase = phase
        close(.closing)
        switch phase {
        case .handshake: owner.handshakeFailed(self, text)
        case .open(let peer): owner.linkLost(self, peer, reason)
        case .closed: break
        }
    }

    /// Reports that the connection could not be set up.
    func connectFailed(_ reason: String) { fail(.closed, text: reason) }

    // MARK: - Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        let limit = limits.handshakeTimeout
        timeout = context.eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(Int64(limit.nanoseconds))) {
            if case .handshake = self.phase { self.fail(.closed, text: "the handshake timed out") }
        }
        if case .closed = phase { return context.close(promise: nil) }
        if context.channel.isActive { begin() }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        timeout?.cancel()
        self.context = nil
    }

    func channelActive(context: ChannelHandlerContext) { begin() }

    private var isBegun = false

    private func begin() {
        guard !isBegun, case .handshake(var handshake) = phase else { return }
        isBegun = true
        let step = handshake.start()
        phase = .handshake(handshake)
        write(step.output)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let buffer = unwrapInboundIn(data)
        bytesReceived += UInt64(buffer.readableBytes)
        var failure: PeerFrameFailure?
        buffer.withUnsafeReadableBytes { input in
            do throws(PeerFrameFailure) {
                try process(input)
            } catch {
                failure = error
            }
        }
        if let failure { fail(.malformed(failure), text: "received invalid frames: \(failure)") }
    }

    private func process(_ input: UnsafeRawBufferPointer) throws(PeerFrameFailure) {
        var offset = 0
        while let frame = try reader.next(input, at: &offset) {
            switch phase {
            case .open(let peer): try receive(frame, from: peer)
            case .handshake(var handshake):
                do {
                    if let read = certificates.take() { handshake.certificates = try read() }
                } catch {
                    return fail(.closed, text: "the certificates cannot be read: \(error)")
                }
                let step = handshake.receive(frame)
                phase = .handshake(handshake)
                advanceHandshake(step)
            case .closed: return
            }
        }
    }

    private func receive(_ frame: consuming PeerFrame, from peer: AuthenticatedPeer) throws(PeerFrameFailure) {
        switch frame.kind {
        case .message:
            if let message = try assembler.add(frame) { owner.received(message, from: peer.identity.node) }
        case .farewell:
            do throws(DecodingFailure) {
                closeReason = try PeerCloseReason(decoding: frame.payload)
            } catch {
                throw .payload(error)
            }
        case .heartbeat where frame.payload.isEmpty: break
        default:
            throw .unexpected(frame.kind)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if case .open(let peer) = phase { owner.receivedAll(from: peer.identity.node) }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        // This event can fire inside a flush, so notify the delegate later to avoid re-entrancy.
        guard case .open = phase, context.channel.isWritable, !isBacklogHigh else { return }
        context.eventLoop.assumeIsolated().execute {
            if case .open(let peer) = self.phase { self.owner.peerLinkDrained(peer.identity.node) }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let failure = error as? IOError {
            // The first interpolation of `any Error` searches all conformances, which would delay a failover.
            lastError = failure.description
            failedWithoutReset = !SystemSocket.isReset(failure.errnoCode)
        } else if context.channel.isActive || peer == nil {
            // This leaves out TLS's complaint that a peer has exited without closing its session.
            lastError = "\(error)"
        }
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        switch closeReason {
        case .stopping: fail(.stopping, text: "the peer is shutting down")
        case .closing: fail(.closedByPeer, text: "closed by the peer")
        case nil:
            let text = lastError ?? "closed by the peer"
            fail(failedWithoutReset ? .silent : .reset(text), text: text)
        }
    }

    // MARK: - Handshake

    private func advanceHandshake(_ step: HandshakeStep) {
        guard case .handshake(var handshake) = phase else { return }
        var step = step
        if case .authenticated(let peer) = step.outcome {
            let missingEncryption = handshake.certificates == nil ? owner.configuration.encryption : nil
            let host = context?.channel.remoteAddress?.ipAddress ?? ""
            if let refusal = missingEncryption?.refusal(ofUnencrypted: peer, at: host)
                ?? owner.refusal(of: peer, on: self)
            {
                step = handshake.refuse(refusal)
            } else {
                step = handshake.accept(bootstrap: owner.bootstrap)
            }
            phase = .handshake(handshake)
        }
        reader.limit = handshake.frameLimit
        write(step.output)
        switch step.outcome {
        case .pending, .authenticated: break
        case .established(let peer, let bootstrap):
            phase = .open(peer)
            reader.limit = PeerFrame.maximumPayload
            timeout?.cancel()
            scheduleWatchdog()
            owner.linkOpened(self, peer, bootstrap: bootstrap)
        case .refused(let refusal): fail(.closed, text: "refused: \(refusal)")
        case .refusedByPeer(let refusal):
            owner.refused(refusal)
            fail(.closed, text: "refused by the peer: \(refusal)")
        }
    }
}

extension ConnectionWatchdog {
    static var delay: TimeAmount { .nanoseconds(Int64(interval.nanoseconds)) }
}
