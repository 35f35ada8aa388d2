import Primitives
import QueueClient
import QuorumQueue

/// Credit-based flow control: the client names the total number of deliveries that it accepts.
///
/// The limit is enforced on the client's node, so it is exact across failovers. The queue's window follows the
/// remaining credit. A window cannot be zero and takes time to shrink, so a few messages may wait here for more credit.
struct Credit {
    /// The value that the subscription's count of deliveries must not exceed.
    var limit: UInt64
    /// Messages that arrived without credit, in order.
    fileprivate var waiting = Ring<(number: UInt64, history: MessageHistory, message: Bytes)>()

    init(limit: UInt64) { self.limit = limit }
}

extension Subscription {
    /// The deliveries that the client still allows; nil if the subscription uses a prefetch count.
    package var remainingCredit: UInt64? { credit.map { $0.limit - min($0.limit, deliveredCount) } }

    /// Sets the total number of deliveries that the client allows, counted from the start of the subscription.
    package func setCredit(_ limit: UInt64) {
        precondition(credit != nil, "the subscription uses a prefetch count")
        credit?.limit = limit
        while state == .active, remainingCredit != 0, let next = credit?.waiting.popFirst() {
            deliver(firstNumber: next.number, next.history, MessageBodies(next.message))
        }
        updateWindow()
    }

    func creditWindow(_ credit: Credit) -> UInt32 {
        let remaining = min(remainingCredit ?? 0, UInt64(channel.broker.configuration.autoAckWindow))
        return max(1, UInt32(clamping: outstanding + Int(remaining)))
    }

    /// Returns whether there is credit for a message. If not, the message is kept until there is.
    func hasCredit(for number: UInt64, _ history: MessageHistory, _ message: UnsafeRawBufferPointer) -> Bool {
        guard remainingCredit == 0 else { return true }
        credit?.waiting.append((number, history, Bytes(copying: message)))
        return false
    }

    func requeueWaitingForCredit() {
        while let next = credit?.waiting.popFirst() { requeue(next.number...next.number, .unused) }
    }
}
