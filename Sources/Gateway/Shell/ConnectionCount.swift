import Synchronization

/// How many clients are connected with a node, on all of its event loops.
package final class ConnectionCount: Sendable {
    private let count = Atomic<Int>(0)
    /// By user and virtual host, of those that are open.
    let usage = UsageCount()
    /// What they make the node hold.
    let memory = ClientMemory()
    /// Who guesses passwords.
    let logins = Mutex(LoginThrottle())
    package let loginAttempts = LoginAttempts()

    /// Nobody yet.
    package init() {}

    /// Whether nobody is connected.
    var isZero: Bool { count.load(ordering: .relaxed) == 0 }

    /// Whether there are more than `limit`.
    func isAbove(_ limit: Int) -> Bool { count.load(ordering: .relaxed) > limit }

    /// Counts one more, unless there are `limit`.
    func admit(limit: Int) -> Bool {
        guard count.wrappingAdd(1, ordering: .relaxed).oldValue < limit else {
            leave()
            return false
        }
        return true
    }

    /// Counts one less.
    func leave() { count.wrappingSubtract(1, ordering: .relaxed) }
}
