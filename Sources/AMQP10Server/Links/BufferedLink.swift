import AMQP10
import Gateway
import Primitives

/// An outgoing link whose messages are not deliveries of a queue. They are sent settled, and wait here for credit.
class BufferedLink: OutgoingLink {
    /// The bytes of messages that may wait for a link's credit or for its socket.
    private static let backlogLimit = 16 << 20

    private var messages = Ring<Bytes>()
    private var bytes = 0

    /// The client has credit, and no message is waiting.
    func wantsMore() { if drains { finishDrain(available: 0) } }

    /// Sends a message as soon as that is possible.
    ///
    /// - Returns: false if the message was dropped, because too much is waiting already.
    @discardableResult
    final func enqueue(_ message: Bytes) -> Bool {
        guard bytes + session.connection.gateway.output.waitingBytes < BufferedLink.backlogLimit else { return false }
        messages.append(message)
        bytes += message.count
        sendWaiting()
        return true
    }

    final override func creditChanged() { resume() }

    final override func resume() {
        sendWaiting()
        guard allowance.remaining > 0 else { return drains ? finishDrain(available: UInt64(messages.count)) : () }
        if messages.isEmpty { wantsMore() }
    }

    private func sendWaiting() {
        while allowance.remaining > 0, !messages.isEmpty, session.outbox.isOpen(for: self),
            let next = messages.popFirst()
        {
            bytes -= next.count
            next.withUnsafeBytes { send($0, tag: session.channel.subscriptions.skipTag(), isSettled: true) }
            session.connection.gateway.output.didWrite()
        }
    }
}
