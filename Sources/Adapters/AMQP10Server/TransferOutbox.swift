import AMQP10
import Gateway
import Primitives

/// Sends the messages of a session's links as transfer frames, within the client's incoming window.
///
/// A message is begun only while the window is open, so delivery IDs have no gaps, and at most one message is
/// incomplete. None is begun while the incomplete messages of all sessions of the connection are too large.
final class TransferOutbox {
    private static let partialBytesLimit = 32 << 20

    private struct PartialMessage {
        let link: OutgoingLink
        let message: SharedBody
        var offset: Int
    }

    /// The connection owns the session, which owns this object.
    private unowned let connection: AMQP10Connection
    private let writer: FrameWriter
    private let channel: UInt16
    private(set) var window = SendAllowance()
    /// Open while a message may begin. Consuming links wait on this gate, and other links in `waitingLinks`.
    let gate = DeliveryGate()
    /// The part of a message that the window had no room for.
    private var partialMessage: PartialMessage? {
        didSet { adjustPartialBytes((partialMessage?.message.bytes.count ?? 0) - (oldValue?.message.bytes.count ?? 0)) }
    }
    /// The links that have stopped because the window was closed, in the order in which they continue.
    private var waitingLinks = Ring<OutgoingLink>()

    init(_ connection: AMQP10Connection, channel: UInt16, window: UInt32) {
        self.connection = connection
        writer = connection.writer
        self.channel = channel
        grant(window, after: nil)
    }

    private var isOverLimit: Bool { writer.output.interruptedBytes >= TransferOutbox.partialBytesLimit }
    private var mayBeginMessage: Bool { window.remaining > 0 && partialMessage == nil && !isOverLimit }

    private func adjustPartialBytes(_ change: Int) {
        guard change != 0 else { return }
        let connection = connection
        let wasOverLimit = isOverLimit
        writer.output.interruptedBytes += change
        precondition(writer.output.interruptedBytes >= 0, "an interrupted message was released twice")
        if isOverLimit && !wasOverLimit { connection.updateOutboxes() }
        // Resume the other sessions later, so that they do not start sending in the middle of this call.
        if wasOverLimit && !isOverLimit {
            connection.gatewayConnection.gateway.node.schedule(after: .zero, connection.updateOutboxes)
        }
    }

    /// Takes the client's window from a `flow`. `resume` must follow.
    func grant(_ frames: UInt32, after count: UInt32?) {
        window.grant(frames, after: count)
        if !mayBeginMessage { gate.close() }
    }

    /// Returns whether a link may begin a message. If not, its `resume` is called once it may.
    func isOpen(for link: OutgoingLink) -> Bool {
        if mayBeginMessage { return true }
        if !link.waitsForWindow { waitingLinks.append(link) }
        link.waitsForWindow = true
        return false
    }

    func isSending(for link: OutgoingLink) -> Bool { partialMessage?.link === link }

    /// Sends a message, after `isOpen` or the gate has allowed it.
    ///
    /// - Parameter tag: the delivery's tag in the gateway channel.
    func send(_ message: UnsafeRawBufferPointer, tag: UInt64, isSettled: Bool, on link: OutgoingLink) {
        var body = OutgoingBody(message)
        var offset = withUnsafeBytes(of: tag.bigEndian) { tagBytes in
            var transfer = Transfer(handle: link.handle)
            transfer.deliveryID = UInt32(truncatingIfNeeded: tag - 1)
            transfer.tag = tagBytes
            transfer.messageFormat = 0
            transfer.isSettled = isSettled
            _ = window.consume()
            return write(transfer, &body, from: 0)
        }
        if offset < message.count {
            offset = sendFurtherFrames(&body, from: offset, on: link)
            if offset < message.count {
                partialMessage = PartialMessage(
                    link: link, message: body.share(in: connection.gatewayConnection.gateway.clientBudget),
                    offset: offset)
            }
        }
        if window.remaining == 0 { gate.close() }
    }

    /// Writes one frame, and returns the offset at which the next one continues.
    @inline(__always)
    private func write(_ transfer: Transfer, _ body: inout OutgoingBody, from offset: Int) -> Int {
        let output = writer.output
        let remainingBytes = body.bytes.count - offset
        let end =
            offset
            + output.bytes.writeHead(
                of: transfer, payloadSize: remainingBytes, channel: channel, maximumSize: writer.frameLimit)
        if body.bytes.count < OutgoingBody.minSize {
            output.bytes.write(UnsafeRawBufferPointer(rebasing: body.bytes[offset..<end]))
        } else {
            output.write(&body, offset..<end)
        }
        return end
    }

    /// - Returns: the offset of the first byte that did not fit into the window.
    private func sendFurtherFrames(_ body: inout OutgoingBody, from start: Int, on link: OutgoingLink) -> Int {
        var offset = start
        while offset < body.bytes.count, window.consume() {
            offset = write(Transfer(handle: link.handle), &body, from: offset)
            writer.output.didWrite()
        }
        return offset
    }

    /// Continues after a `flow`, which may have opened the window.
    func resume() {
        if let pending = partialMessage {
            precondition(pending.offset < pending.message.bytes.count, "an interrupted message has no bytes left")
            var body = OutgoingBody(pending.message)
            let offset = sendFurtherFrames(&body, from: pending.offset, on: pending.link)
            let isComplete = offset == body.bytes.count
            partialMessage =
                isComplete ? nil : PartialMessage(link: pending.link, message: pending.message, offset: offset)
            if partialMessage == nil { pending.link.messageWasSent() }
        }
        updateGate()
    }

    func updateGate() {
        while mayBeginMessage, let link = waitingLinks.popFirst() {
            link.waitsForWindow = false
            if !link.hasEnded { link.resume() }
        }
        if mayBeginMessage { gate.open() } else { gate.close() }
    }

    func remove(_ link: OutgoingLink) {
        if isSending(for: link) { partialMessage = nil }
        guard link.waitsForWindow else { return }
        for _ in 0..<waitingLinks.count {
            if let other = waitingLinks.popFirst(), other !== link { waitingLinks.append(other) }
        }
    }

    func end() {
        partialMessage = nil
        waitingLinks.removeAll()
    }
}
