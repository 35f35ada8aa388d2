import Gateway
import Primitives

/// Holds back the confirms of other protocols while this node may be cut off from the majority.
///
/// A client that subscribes on the majority's side does not wait for an unreachable node, and is disconnected for
/// missed messages only when that node is reachable again. If the node never returned, a message that it had confirmed
/// would be lost unnoticed. The majority may also have created an MQTT store, so the gate opens only with current
/// metadata.
final class IsolationGate {
    /// The bytes of waiting messages at which their publishers are slowed down. Mandatory messages stay in memory.
    private static let limit = 8 << 20
    /// The memory of a waiting confirm, without its message.
    private static let overhead = 512
    /// How long the other gateways need to reconnect to a returning node, if necessary through a relay.
    private static let reconnectDelay = Interval.seconds(1)

    private unowned let gateway: GatewayLoop
    private var opensAt = Instant.zero
    private var reconnectedAfterPauseAt = Instant.zero
    private var waiters = Ring<(size: Int, done: () -> Void)>()
    private var bytes = 0
    private var isConfirmingMetadata = false

    init(_ gateway: GatewayLoop) { self.gateway = gateway }

    var isClosed: Bool { gateway.now < opensAt || !gateway.lease.admitsCommands() }
    var isFull: Bool { bytes >= IsolationGate.limit }
    var isIdle: Bool { waiters.isEmpty }

    /// Calls `done` once the gate is open and this loop's metadata is as new as this call.
    func wait(size: Int, _ done: @escaping () -> Void) {
        waiters.append((size + IsolationGate.overhead, done))
        bytes += size + IsolationGate.overhead
    }

    /// - Parameter hasClients: whether MQTT has been used. If not, a pause needs no `reconnectDelay`.
    func tick(wasProcessPaused: Bool, hasClients: Bool) {
        if wasProcessPaused && !gateway.lease.admitsCommands() {
            reconnectedAfterPauseAt = gateway.now + IsolationGate.reconnectDelay
        }
        if gateway.lease.isInMinority { opensAt = gateway.now + IsolationGate.reconnectDelay }
        if hasClients { opensAt = max(opensAt, reconnectedAfterPauseAt) }
        guard !waiters.isEmpty, !isConfirmingMetadata, !isClosed else { return }
        isConfirmingMetadata = true
        let count = waiters.count
        gateway.confirmMetadata { [self] isCurrent in
            isConfirmingMetadata = false
            for _ in 0..<(isCurrent ? count : 0) {
                guard let waiter = waiters.popFirst() else { break }
                bytes -= waiter.size
                waiter.done()
            }
        }
    }
}
