import AMQP
import Gateway
import Logging
import Primitives
import QuorumQueue
import Topology

/// Messages that came for a client who cannot read them. Its queue takes them for deliveries that are not acknowledged:
/// so the client gets those behind them, and nobody loses anything. From time to time they go back, for somebody else
/// who can.
struct LeftDeliveries {
    /// Their numbers.
    fileprivate var numbers: [UInt64] = []
    /// When they go back.
    fileprivate var due = Instant.zero
    /// How long they stay the next time.
    fileprivate var patience = LeftDeliveries.patience.lowerBound

    fileprivate static let patience = Interval.seconds(1)...Interval.seconds(4)

    var isEmpty: Bool { numbers.isEmpty }
}

extension DeliverySource {
    /// Keeps a message from the client.
    func leave(_ number: UInt64, _ obstacle: QueueSession.Obstacle) {
        session?.tell(obstacle, in: queue)
        if left.isEmpty { left.due = channel.broker.now + left.patience }
        left.numbers.append(number)
        channel.hasLeftDeliveries = true
        session?.setPrefetch(consumer, window) {}
    }

    /// Most deliveries that the queue may have open here; 0 leaves it to the queue.
    var window: UInt32 {
        let wanted = flow == .full ? outstandingLimit : 1
        guard !left.isEmpty else { return wanted }
        return (wanted == 0 ? QueueSettings().defaultPrefetch : wanted) + UInt32(clamping: left.numbers.count)
    }

    /// Gives back what was left, if it is time.
    func returnLeft(now: Instant) {
        guard !left.isEmpty, now >= left.due else { return }
        left.patience = min(left.patience + left.patience, LeftDeliveries.patience.upperBound)
        returnLeft()
    }

    /// Gives back what was left.
    func returnLeft() {
        guard !left.isEmpty else { return }
        let numbers = left.numbers
        left.numbers = []
        // First, or the client could be sent more than it wants.
        if state == .active { session?.setPrefetch(consumer, window) {} }
        for number in numbers { requeue(number...number, .unused) }
    }
}

extension ClientChannel {
    /// Gives back what clients could not read, for others.
    func returnLeftDeliveries(now: Instant) {
        guard hasLeftDeliveries else { return }
        for source in sources { source?.returnLeft(now: now) }
        hasLeftDeliveries = sources.contains { $0.map { !$0.left.isEmpty } ?? false }
    }
}
