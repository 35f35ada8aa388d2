import Gateway
import Primitives
import QuorumQueue
import Topology

// A client that does not read. What is written to its socket stays in this node's memory: from a limit on the rest
// waits in its queue, and goes to others who can take it.
extension DeliverySource {
    /// How much the queue sends.
    enum Flow {
        /// As much as the prefetch says.
        case full
        /// The queue was asked to send one message at a time, and has not heard so: what still comes goes back.
        case narrowing
        /// One message at a time.
        case narrow
    }

    /// Whether a delivery has to wait in its queue, and was given back.
    func isTooMuch(_ number: UInt64) -> Bool {
        if flow == .full && channel.connection.isBackedUp && outstandingLimit != 1 && mayGiveBack { narrow() }
        guard flow == .narrowing else { return false }
        giveBack(number...number, .unused)
        return true
    }

    /// Whether what comes back finds its place again: a queue that is over its length would drop it, one that delays
    /// what is returned would change the order.
    private var mayGiveBack: Bool {
        guard let record = channel.topology.queue(queue, vhost: channel.vhost) else { return false }
        let arguments = channel.topology.effectiveArguments(of: record)
        let isLimited = arguments["max-length"] != nil || arguments["max-length-bytes"] != nil
        let delays = arguments["delayed-retry-type"]
        return !isLimited && delays != .string("all") && delays != .string("returned")
    }

    private func narrow() {
        flow = .narrowing
        session?.setPrefetch(consumer, window) { [self] in
            flow = .narrow
            if channel.connection.isBackedUp { channel.connection.narrowed.append(self) } else { widen() }
        }
    }

    /// The client reads again.
    func widen() {
        guard flow == .narrow, state == .active else { return }
        flow = .full
        session?.setPrefetch(consumer, window) {}
    }
}
