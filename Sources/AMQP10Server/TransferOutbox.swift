import AMQP10
import Gateway
import Primitives

/// Sends the messages of a session's links as transfer frames, within the client's incoming window.
///
/// A message is begun only while the window is open, so delivery IDs have no gaps, and at most one message is
/// incomplete.
final class TransferOutbox {
    private let writer: FrameWriter
    private let channel: UInt16
    private(set) var window = SendAllowance()
    /// Open while a message may begin. Consuming links wait for it, and the others in `waiting`.
    let gate = DeliveryGate()
    /// The part of a message that the window had no room for.
    private var rest: (link: OutgoingLink, bytes: Bytes)?
    /// The links that have stopped because the window was closed, in the order in which they continue.
    private var waiting = Ring<OutgoingLink>()

    init(_ writer: FrameWriter, channel: UInt16, window: UInt32) {
        (self.writer, self.channel) = (writer, channel)
        grant(window, after: nil)
    }

    /// Takes the client's window from a `flow`. `resume` must follow.
    func grant(_ frames: UInt32, after count: UInt32?) {
        window.grant(frames, after: count)
        if window.remaining == 0 { gate.close() }
    }

    /// Returns whether a link may begin a message. If not, its `resume` is called once it may.
    func isOpen(for link: OutgoingLink) -> Bool {
        if window.remaining > 0 && rest == nil { return true }
        if !link.waitsForWindow { waiting.append(link) }
        link.waitsForWindow = true
        return false
    }

    func isSending(for link: OutgoingLink) -> Bool { rest?.link === link }

    /// Sends a message, after `isOpen` or the gate has allowed it.
    ///
    /// - Parameter tag: the delivery's tag in the gateway channel.
    func send(_ message: UnsafeRawBufferPointer, tag: UInt64, isSettled: Bool, on link: OutgoingLink) {
        let unsent = withUnsafeBytes(of: tag.bigEndian) { tagBytes in
            var transfer = Transfer(handle: link.handle)
            (transfer.deliveryID, transfer.tag) = (UInt32(truncatingIfNeeded: tag - 1), tagBytes)
            (transfer.messageFormat, transfer.isSettled) = (0, isSettled)
            _ = window.take()
            return writer.output.bytes.write(
                transfer, payload: message, channel: channel, maximumSize: writer.frameLimit)
        }
        if !unsent.isEmpty {
            let left = sendFurtherFrames(unsent, on: link)
            if !left.isEmpty { rest = (link, Bytes(copying: left)) }
        }
        if window.remaining == 0 { gate.close() }
    }

    /// - Returns: what the window has no room for.
    private func sendFurtherFrames(_ bytes: UnsafeRawBufferPointer, on link: OutgoingLink) -> UnsafeRawBufferPointer {
        var unsent = bytes
        while !unsent.isEmpty, window.take() {
            unsent = writer.output.bytes.write(
                Transfer(handle: link.handle), payload: unsent, channel: channel, maximumSize: writer.frameLimit)
            writer.output.didWrite()
        }
        return unsent
    }

    /// Continues after a `flow`, which may have opened the window.
    func resume() {
        if let (link, bytes) = rest {
            let left = bytes.withUnsafeBytes { sendFurtherFrames($0, on: link).count }
            rest = left == 0 ? nil : (link, bytes[bytes.count - left..<bytes.count])
            if left == 0 { link.messageWasSent() }
        }
        while window.remaining > 0, rest == nil, let link = waiting.popFirst() {
            link.waitsForWindow = false
            if !link.hasEnded { link.resume() }
        }
        if window.remaining > 0 { gate.open() } else { gate.close() }
    }

    /// Forgets a link that has been detached, and its incomplete message.
    func remove(_ link: OutgoingLink) {
        if isSending(for: link) { rest = nil }
        guard link.waitsForWindow else { return }
        for _ in 0..<waiting.count { if let other = waiting.popFirst(), other !== link { waiting.append(other) } }
    }

    func end() {
        rest = nil
        waiting.removeAll()
    }
}
