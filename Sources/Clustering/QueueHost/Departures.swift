import Primitives
import QuorumQueue

/// When the broker last took a message out of a queue to store it in another. Every replica keeps this, so that a
/// backup learns of it after a failover too. The times are the queue's own, and may be too late but never too early.
struct Departures {
    /// By an operator's move.
    private(set) var lastMove = WallTime.zero
    /// As a dead letter, after a delay, or through a link.
    private(set) var lastForwarding = WallTime.zero
    /// Whether the next entry may settle a message that is being forwarded.
    private var wasForwarding = false
    private var nextCheck: UInt64 = 0

    init() {}

    init(restoring machine: QueueMachine) {
        (lastMove, lastForwarding, wasForwarding) = (machine.time, machine.time, machine.isForwarding)
    }

    /// - Parameter isForwarding: `QueueMachine.isForwarding`, which is too slow to evaluate for every entry.
    mutating func note(_ effects: [QueueEffect], hadMoves: Bool, at time: WallTime, isForwarding: () -> Bool) {
        if hadMoves { lastMove = time }
        guard wasForwarding || effects.contains(where: \.isForwardingDelivery) else { return }
        (lastForwarding, wasForwarding) = (time, true)
        guard time.milliseconds >= nextCheck else { return }
        (wasForwarding, nextCheck) = (isForwarding(), time.milliseconds + 1_000)
    }
}

extension QueueEffect {
    fileprivate var isForwardingDelivery: Bool {
        guard case .deliver(let delivery) = self else { return false }
        return delivery.isForForwarding
    }
}
