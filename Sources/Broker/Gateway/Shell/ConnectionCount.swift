import Synchronization

/// Counts the client connections of a node across all of its event loops.
package final class ConnectionCount: Sendable {
    private let count = Atomic<Int>(0)
    /// The open connections and channels, by user and virtual host.
    let usage = UsageCount()
    let memory = ClientMemory()
    /// Tracks failed logins to throttle password guessing.
    let logins = Mutex(LoginThrottle())
    package let loginAttempts = LoginAttempts()

    package init() {}

    package var isZero: Bool { count.load(ordering: .relaxed) == 0 }

    package func isAbove(_ limit: Int) -> Bool { count.load(ordering: .relaxed) > limit }

    /// Counts a new connection, or returns false if `limit` has been reached.
    func admit(limit: Int) -> Bool {
        guard count.wrappingAdd(1, ordering: .relaxed).oldValue < limit else {
            leave()
            return false
        }
        return true
    }

    func leave() { count.wrappingSubtract(1, ordering: .relaxed) }
}
