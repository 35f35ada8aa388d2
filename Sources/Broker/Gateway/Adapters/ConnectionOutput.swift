package import Primitives

/// The output buffer of one connection, and the flow control that follows from how fast the client reads it.
///
/// An adapter appends frames to `bytes`. They go to the socket at the end of the tick, or earlier if they are large.
package final class ConnectionOutput {
    /// Output of this size is written before the end of the tick, while it is still in the CPU cache.
    static let spillSize = 128 << 10
    /// Body fragments of this size are written directly, because the saved copy outweighs the extra system call.
    private static let directWriteSize = 32 << 10
    /// The largest buffer that is kept from one flush to the next.
    private static let maxRetainedSize = 512 << 10
    /// The time without output after which the buffer is released.
    private static let idleTime = Interval.seconds(2)

    /// Frames that have not been handed to the transport yet.
    package var bytes = ByteWriter()
    /// Whether the connection closes at the next flush. Its input is then ignored.
    package private(set) var isFinished = false
    package internal(set) var hasLostSocket = false
    /// Whether the client has so much unread output that further deliveries must wait in their queues.
    private(set) var isBackedUp = false
    package private(set) var sentBytes: UInt64 = 0
    private(set) var lastSent: Instant
    /// Subscriptions with auto-acknowledged deliveries that are settled once the socket has accepted them.
    var autoAcks: [Subscription] = []
    /// The bytes of the messages that wait on this node for the client's credit or acknowledgements.
    package var waitingForCredit = 0 { didSet { adjustMemoryCharge(waitingForCredit - oldValue) } }
    /// The waiting messages that the node may drop when it is short of memory.
    package var backlog: (any VolatileBacklog)?
    /// The bytes of partly sent messages that the client's flow control has stopped. They are charged as shared bodies.
    package var interruptedBytes = 0 { didSet { adjustMemoryCharge(interruptedBytes - oldValue) } }
    var throttled: [Subscription] = []

    private let socket: SocketQueue
    /// The connection owns this object, and everything that holds the output also holds the connection.
    private unowned(unsafe) let connection: GatewayConnection
    private let gateway: GatewayLoop
    private var hasAllocatedBuffer = false
    private var waitsForClientToClose = false
    /// Whether to flush the connection when the socket becomes writable again.
    private var awaitsWritability = false
    private var partEnds: [Int] = []
    private var replies = UnreadReplies()
    private var records = UnreadRecords()
    private var charge = ClientMemoryCharge()

    init(_ connection: GatewayConnection, transport: any ConnectionTransport) {
        self.connection = connection
        gateway = connection.gateway
        socket = SocketQueue(transport, gateway)
        lastSent = gateway.now
    }

    var transport: any ConnectionTransport { socket.transport }

    // MARK: Writing

    /// Counts what was appended since `bytes` had `start` bytes as a reply: a return, a confirm or the answer to a
    /// request. Deliveries are not replies, because they have their own flow control.
    package func noteReply(from start: Int) {
        replies.bytes += bytes.count - start
        replies.end = Int(truncatingIfNeeded: sentBytes) + bytes.count
    }

    /// Marks the end of a frame that should be a WebSocket message of its own.
    package func endPart() {
        if connection.endpoints.isWebSocket { partEnds.append(bytes.count) }
    }

    /// Schedules the flush after a frame that may be large, and writes a large buffer immediately.
    package func didWrite() {
        if bytes.count >= ConnectionOutput.spillSize { spill() }
        connection.markDirty()
    }

    /// Appends a part of a large body, without passing it through `bytes`. It must not lie within a WebSocket message
    /// that `endPart` ends.
    package func write(_ body: inout OutgoingBody, _ range: Range<Int>) {
        let mustShare = body.bytes.count >= OutgoingBody.minSize && !range.isEmpty && !socket.isWritable
        guard range.count >= ConnectionOutput.directWriteSize || mustShare, partEnds.isEmpty, !hasLostSocket else {
            bytes.write(UnsafeRawBufferPointer(rebasing: body.bytes[range]))
            if bytes.count >= ConnectionOutput.spillSize { spill() }
            return
        }
        bytes.withUnsafeBytes { socket.write($0, &body, range) }
        recordWrite(bytes.count + range.count)
        if !socket.isEmpty { connection.markDirty() }
    }

    /// Appends data that may be shared with other connections.
    package func write(_ data: Bytes, _ range: Range<Int>) {
        data.withUnsafeBytes {
            var body = OutgoingBody($0, owner: data)
            write(&body, range)
        }
    }

    /// Returns whether the socket keeps up. If it does not, the connection is flushed as soon as it does.
    package func hasCapacityOrWaits() -> Bool {
        awaitsWritability = hasLostSocket || !socket.isWritable
        return !awaitsWritability
    }

    /// Closes the socket once the output is written. For `afterClient`, see ``ConnectionTransport/closeAfterClient()``.
    package func finish(afterClient: Bool = false) {
        isFinished = true
        waitsForClientToClose = afterClient
        // A client that does not read must not keep a large body in memory.
        if !socket.isEmpty {
            gateway.node.schedule(after: gateway.configuration.closeTimeout) { [connection] in
                connection.output.socket.removeAll()
                connection.markDirty()
            }
        }
        connection.markDirty()
    }

    /// The number of unsent bytes; 0 while the socket is writable.
    package var waitingBytes: Int { socket.isWritable ? 0 : socket.waitingBytes + bytes.count }

    func spill() {
        guard !bytes.isEmpty else { return }
        if !hasLostSocket { bytes.withUnsafeBytes { socket.write($0, partsEndingAt: partEnds) } }
        if !partEnds.isEmpty { partEnds.removeAll(keepingCapacity: true) }
        recordWrite(bytes.count)
    }

    private func recordWrite(_ count: Int) {
        sentBytes &+= UInt64(count)
        if bytes.count > ConnectionOutput.maxRetainedSize { bytes = ByteWriter() } else { bytes.removeAll() }
        hasAllocatedBuffer = true
        lastSent = gateway.now
        adjustMemoryCharge(count)
        updateBackedUp()
    }

    func flush() {
        spill()
        if !socket.isEmpty {
            if socket.drain() { connection.markDirty() }
            // The adapter's flush ran before the socket became writable, so it needs another.
            if socket.isWritable && awaitsWritability { connection.markDirty() }
        }
        guard !isFinished else {
            guard socket.isEmpty else { return }
            return waitsForClientToClose ? transport.closeAfterClient() : transport.close()
        }
        if replies.bytes >= UnreadReplies.minBytes { updateUnreadReplies() }
        settleAutoAcks()
        if isBackedUp { updateBackedUp() }
        guard !isBackedUp && !throttled.isEmpty else { return }
        let subscriptions = throttled
        throttled = []
        for subscription in subscriptions { subscription.unthrottle() }
    }

    func becameWritable() {
        if !autoAcks.isEmpty || isBackedUp || isBehindOnReplies || awaitsWritability || !socket.isEmpty {
            connection.markDirty()
        }
    }

    private func updateBackedUp() {
        isBackedUp =
            !socket.isWritable
            && (socket.waitingBytes >= gateway.configuration.backlogLimit || gateway.clientBudget.isUnderPressure)
    }

    private func settleAutoAcks() {
        guard !autoAcks.isEmpty && socket.isWritable && !hasLostSocket else { return }
        var subscriptionsToSettle: [Subscription] = []
        swap(&subscriptionsToSettle, &autoAcks)
        for subscription in subscriptionsToSettle {
            subscription.settleAutoAcked()
            subscription.credit?.update()
        }
        subscriptionsToSettle.removeAll(keepingCapacity: true)
        if autoAcks.isEmpty { swap(&subscriptionsToSettle, &autoAcks) }
    }

    /// Releases the buffer of an idle connection. Returns when to call again, or nil if no buffer is held.
    func releaseIdleMemory(now: Instant) -> Instant? {
        guard hasAllocatedBuffer else { return nil }
        guard bytes.isEmpty && now - lastSent > ConnectionOutput.idleTime else {
            return lastSent + ConnectionOutput.idleTime
        }
        hasAllocatedBuffer = false
        partEnds = []
        bytes = ByteWriter()
        return nil
    }

    /// Drops the references to subscriptions, and the connection's part of the node's unread replies.
    func close() {
        autoAcks = []
        throttled = []
        backlog = nil
        reportReplies(0, socketKeepsUp: true)
    }

    /// Frees everything, because the socket is gone.
    func release() {
        bytes = ByteWriter()
        socket.removeAll()
        updateCharge()
    }

    // MARK: The budget

    @inline(__always)
    package func adjustMemoryCharge(_ count: Int) { if charge.isOutdated(after: count) { updateCharge() } }

    func updateCharge() {
        let budget = gateway.clientBudget
        var ownBytes = 0
        var waiting = 0
        if connection.phase != .disconnected {
            ownBytes = socket.ownBytes + waitingForCredit + connection.heldInput.bytes
            waiting = socket.waitingBytes
            socket.setReducedHighWater(!socket.isEmpty || budget.isUnderPressure)
        }
        let accepted = Int(truncatingIfNeeded: sentBytes) - waiting
        let previousCharge = charge.bytes
        let hadUnread = charge.hasUnread
        charge.update(
            ownBytes: ownBytes, unread: connection.phase == .disconnected ? 0 : waiting + interruptedBytes,
            accepted: accepted,
            now: gateway.now)
        if charge.bytes != previousCharge { budget.charge(connection, from: previousCharge, to: charge.bytes) }
        if charge.hasUnread && !hadUnread { connection.wake() }
    }

    var hasUnreadOutput: Bool { charge.hasUnread }

    /// Returns whether the client has read nothing for too long during a memory alarm that unread output prolongs.
    func hasOutputExpired(now: Instant) -> Bool {
        charge.isStalled(now: now) && gateway.clientMemory.hasMemoryAlarm && gateway.clientBudget.isUnderPressure
    }

    // MARK: Unread stream records

    /// The offset in the connection's output of the next byte.
    package var position: Int { Int(truncatingIfNeeded: sentBytes) + bytes.count }

    /// Counts what was written since `position` was `start` as messages from a stream.
    package func noteRecords(from start: Int) { records.add(start..<position, now: gateway.now) }

    /// Returns whether more messages from streams may be written. If not, the connection is flushed when they may.
    ///
    /// Stream messages can be read again at any time, so only a few are buffered. They are counted separately from
    /// other deliveries, which may keep the socket busy indefinitely.
    func canWriteRecords() -> Bool {
        guard !isBackedUp else { return false }
        guard !socket.isWritable else { return true }
        updateUnreadRecords()
        guard records.bytes >= gateway.configuration.outputHighWater else { return true }
        awaitsWritability = true
        return false
    }

    var hasUnreadRecords: Bool { records.bytes > 0 }

    /// Returns whether the client has read nothing for too long while the node needs the memory of its messages.
    func haveRecordsExpired(now: Instant) -> Bool {
        guard hasUnreadRecords else { return false }
        updateUnreadRecords()
        return gateway.clientMemory.hasMemoryAlarm && records.isStalled(now: now)
    }

    private func updateUnreadRecords() {
        let waiting = hasLostSocket ? 0 : socket.waitingBytes
        records.noteAccepted(Int(truncatingIfNeeded: sentBytes) - waiting, now: gateway.now)
    }

    // MARK: Unread replies

    /// While true, the connection is not read and its adapter must not execute buffered input.
    package var isBehindOnReplies: Bool { replies.isBehind }

    var hasUnreadReplies: Bool { replies.bytes >= UnreadReplies.minBytes }

    /// Returns whether the client has read nothing for too long while the node needs the memory of its replies.
    func haveRepliesExpired(now: Instant) -> Bool {
        if hasUnreadReplies { updateUnreadReplies() }
        let isBlocking = replies.isBehind || (replies.reportedBytes > 0 && gateway.clientMemory.hasMemoryAlarm)
        return isBlocking && now - replies.lastProgress > UnreadReplies.timeout
    }

    private func updateUnreadReplies() {
        guard connection.isOpen else { return }
        let accepted = Int(truncatingIfNeeded: sentBytes) - (hasLostSocket ? 0 : socket.waitingBytes)
        if accepted > replies.accepted || replies.reportedBytes == 0 { replies.lastProgress = gateway.now }
        replies.accepted = accepted
        replies.bytes = max(0, min(replies.bytes, replies.end - accepted))
        let wasBehind = replies.isBehind
        reportReplies(hasUnreadReplies ? replies.bytes : 0, socketKeepsUp: hasLostSocket || socket.isWritable)
        if wasBehind && !replies.isBehind { connection.socketAdapter?.resume() }
    }

    /// Updates the node's total of unread replies. While the total exceeds its quota, a connection with unread replies
    /// is not read until its socket is writable again.
    private func reportReplies(_ count: Int, socketKeepsUp: Bool) {
        precondition(count >= 0)
        if count != replies.reportedBytes { gateway.clientMemory.addReplyBytes(count - replies.reportedBytes) }
        replies.reportedBytes = count
        let isOverQuota = gateway.clientMemory.replyBytes > gateway.configuration.resourceLimits.unreadReplies
        let isBehind = count > 0 && !socketKeepsUp && (replies.isBehind || isOverQuota)
        guard isBehind != replies.isBehind else { return }
        replies.isBehind = isBehind
        if isBehind { connection.holdReading() } else { connection.releaseReading() }
        // A commit may be waiting for the client to read its replies.
        gateway.requestFlush()
    }
}

private struct UnreadReplies {
    /// Fewer bytes than this are not counted, so that most flushes need not query the socket.
    static let minBytes = 64 << 10
    /// How long a client may read nothing while the node needs the memory.
    static let timeout = Interval.seconds(30)

    /// An upper bound of their size.
    var bytes = 0
    /// The offset in the connection's output at which the last reply ends.
    var end = 0
    /// The bytes that are counted in `ClientMemory`.
    var reportedBytes = 0
    var isBehind = false
    /// How much of the output the socket had accepted at the last check, and when that last grew.
    var accepted = 0
    var lastProgress = Instant.zero
}
