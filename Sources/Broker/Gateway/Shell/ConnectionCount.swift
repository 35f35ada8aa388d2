import Synchronization

package final class ConnectionCount: Sendable {
    private let count = Atomic<Int>(0)
    /// The number of commits that continue after their clients have disconnected.
    private let orphanedCommits = Atomic<Int>(0)
    /// The open connections and channels, by user and virtual host.
    let usage = UsageCount()
    let memory = ClientMemory()
    let logins = Mutex(LoginThrottle())
    package let loginAttempts = LoginAttempts()
    /// The delayed exchanges, as virtual host and name, for which a returned-and-kept message has been logged.
    private let loggedKeptReturns = Mutex<Set<[String]>>([])

    package init() {}

    /// Whether there are no connections and no commits of disconnected clients.
    package var isZero: Bool { count.load(ordering: .relaxed) == 0 && orphanedCommits.load(ordering: .relaxed) == 0 }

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

    /// Returns true once for each of the first 1,000 exchanges.
    func isFirstKeptReturn(by exchange: String, in vhost: String) -> Bool {
        loggedKeptReturns.withLock { $0.count < 1_000 && $0.insert([vhost, exchange]).inserted }
    }

    /// Counts a commit whose client has gone, or returns false if `limit` has been reached.
    func admitCommit(limit: Int) -> Bool {
        guard orphanedCommits.wrappingAdd(1, ordering: .relaxed).oldValue >= limit else { return true }
        endCommit()
        return false
    }

    func endCommit() { orphanedCommits.wrappingSubtract(1, ordering: .relaxed) }
}
