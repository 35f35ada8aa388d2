import AMQP10
import Gateway
import Primitives

/// An outgoing link whose messages are not deliveries of a queue. They are sent settled, and wait here for credit.
class BufferedLink: OutgoingLink {
    /// The bytes of messages that may wait for a connection's credit or for its socket.
    private static let backlogLimit = 16 << 20
    private static let shortMessageSize = 4 << 10

    private var messages = Ring<Bytes>()
    private var output: ConnectionOutput { session.connection.gatewayConnection.output }

    /// Called when the client has credit and no message is waiting.
    func fetchMore() { if drains { finishDrain(available: 0) } }

    /// Sends a message as soon as that is possible.
    ///
    /// - Returns: false if the message was dropped, because too much is waiting already.
    @discardableResult
    final func enqueue(_ message: Bytes) -> Bool {
        // Accept one short message even if the backlog is full, so that management requests are still answered.
        let isFull = output.waitingForCredit + output.waitingBytes >= BufferedLink.backlogLimit
        guard !isFull || (messages.isEmpty && message.count <= BufferedLink.shortMessageSize) else { return false }
        messages.append(message)
        output.waitingForCredit += message.count
        sendWaiting()
        return true
    }

    final override func creditChanged() { resume() }

    final override func resume() {
        sendWaiting()
        guard allowance.remaining > 0 else { return drains ? finishDrain(available: UInt64(messages.count)) : () }
        if messages.isEmpty { fetchMore() }
    }

    override func didEnd() {
        super.didEnd()
        while let next = messages.popFirst() { output.waitingForCredit -= next.count }
    }

    private func sendWaiting() {
        while allowance.remaining > 0, !messages.isEmpty, session.outbox.isOpen(for: self),
            let next = messages.popFirst()
        {
            output.waitingForCredit -= next.count
            next.withUnsafeBytes { send($0, tag: session.channel.subscriptions.skipTag(), isSettled: true) }
            output.didWrite()
        }
    }
}
