import Primitives
import Topology

/// Counts a connection's input that has been read but cannot be executed yet, and holds the publishes that block it.
///
/// A publish waits during an alarm, or for an unresponsive queue. The connection is still read, so that its
/// acknowledgements, pings and other channels are served, until the buffered input exceeds its limit.
package final class HeldInput {
    private static let lowMemoryLimit = 64 << 10

    /// The connection owns this object, and everything that holds it also holds the connection.
    private unowned(unsafe) let connection: GatewayConnection
    private(set) var bytes = 0
    /// The bytes that the connection has published to overfull queues; see ``Congestion``.
    var bytesOverBudget = 0
    private var hasPausedReading = false
    private var waiters: [(size: Int, isOver: () -> Bool, resume: () -> Void)] = []

    init(_ connection: GatewayConnection) { self.connection = connection }

    /// Counts bytes that an adapter has buffered. The count is negative for bytes that it has executed or dropped.
    package func add(_ count: Int) {
        guard count != 0 else { return }
        bytes += count
        invariant(bytes >= 0, "an adapter releases only input that it has counted")
        connection.output.adjustMemoryCharge(count)
        let gateway = connection.gateway
        let isShortOfMemory = isWaiting && (gateway.clientMemory.hasMemoryAlarm || gateway.clientBudget.isUnderPressure)
        let isFull = bytes > min(gateway.configuration.deferredLimit, isShortOfMemory ? HeldInput.lowMemoryLimit : .max)
        guard isFull != hasPausedReading else { return }
        hasPausedReading = isFull
        if isFull { connection.holdReading() } else { connection.releaseReading() }
    }

    package var isWaiting: Bool { !waiters.isEmpty }

    /// Calls `resume` in a turn after `recheckWaiters` has found `isOver` true, and counts `size` bytes until then.
    func wait(holding size: Int, until isOver: @escaping () -> Bool, _ resume: @escaping () -> Void) {
        waiters.append((size, isOver, resume))
        add(size)
        connection.wake()
    }

    /// Rechecks the waiters, because an alarm has ended, a queue has caught up or a channel has closed.
    func recheckWaiters() {
        guard isWaiting else { return }
        connection.gateway.node.schedule(after: .zero) { [self, connection] in
            defer { withExtendedLifetime(connection) {} }
            while let index = waiters.firstIndex(where: { $0.isOver() }) {
                let waiter = waiters.remove(at: index)
                add(-waiter.size)
                waiter.resume()
            }
        }
    }

    /// Whether the client has disconnected and its blocked publishes must be discarded. They were never confirmed.
    /// Keeping them would hold up deliveries or the client's next connection, or use up a connection slot that a
    /// consumer needs to clear the alarm.
    var isAbandoned: Bool {
        guard isWaiting, connection.output.hasLostSocket else { return false }
        // A commit has to reach all of its queues.
        guard connection.channels.values.allSatisfy({ $0.publisher.pacer.distribution == nil }) else {
            return false
        }
        let gateway = connection.gateway
        let isNearConnectionLimit = [UsageOwner.virtualHost(connection.vhost), .user(connection.user)].contains {
            owner in
            let limit = gateway.node.topology.limits(of: owner).maximum(.connections)
            return limit.map { Int64(gateway.usage.total(Usage(.connections, of: owner))) > $0 / 2 } ?? false
        }
        return isNearConnectionLimit || gateway.connectionCount.isAbove(gateway.configuration.connectionLimit / 2)
            || gateway.clientBudget.isUnderPressure || connection.ownsExclusiveQueues
            || connection.channels.values.contains { $0.subscriptions.holdsDeliveries || $0.streams != nil }
    }

    /// Drops the waiting messages, so that the client's last frames can be read.
    func close() {
        let size = waiters.reduce(0) { $0 + $1.size }
        waiters = []
        add(-size)
    }
}
