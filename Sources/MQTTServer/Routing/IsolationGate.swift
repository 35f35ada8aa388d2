import Gateway
import Primitives

/// Holds back the confirms of other protocols while this node may be cut off from the majority.
///
/// New subscribers there do not wait for a silent node, and are disconnected for what they have missed only when they
/// hear it again. A message that it confirmed in the meantime would be lost unnoticed if it never returned.
final class IsolationGate {
    /// The number of waiting confirms at which their publishers are slowed down.
    private static let limit = 10_000
    /// How long the other gateways need to hear a node that is back, if necessary through a relay.
    private static let returnDelay = Interval.seconds(1)

    private unowned let broker: BrokerLoop
    private var opensAt = Instant.zero
    private var waiters: [() -> Void] = []

    init(_ broker: BrokerLoop) { self.broker = broker }

    var isClosed: Bool { broker.now < opensAt || !broker.lease.admitsCommands() }
    var isFull: Bool { waiters.count >= IsolationGate.limit }

    /// Calls `done` at the first tick at which the gate is open.
    func wait(_ done: @escaping () -> Void) { waiters.append(done) }

    func tick(hasPaused: Bool) {
        if broker.lease.isInMinority || hasPaused && !broker.lease.admitsCommands() {
            opensAt = broker.now + IsolationGate.returnDelay
        }
        guard !waiters.isEmpty, !isClosed else { return }
        let due = waiters
        waiters = []
        for done in due { done() }
    }
}
