import Synchronization

/// Limits the total unsent bytes of all data connections of a node. Safe on any thread.
///
/// A connection reports its bytes twice a second, and with each message while it is backed up. A connection that is not
/// backed up therefore takes no lock per message.
package final class SendBudget: Sendable {
    private let limit: Int
    private let usage = Mutex((bytes: 0, connections: 0))

    package init(limit: Int) { self.limit = limit }

    /// Replaces a connection's last report.
    ///
    /// - Returns: false if the budget is exceeded and this connection holds at least the average number of bytes.
    package func replace(_ previous: Int, with bytes: Int) -> Bool {
        guard previous > 0 || bytes > 0 else { return true }
        return usage.withLock { usage in
            usage.bytes += bytes - previous
            usage.connections += bytes.signum() - previous.signum()
            return usage.bytes <= limit || bytes * usage.connections < usage.bytes
        }
    }
}
