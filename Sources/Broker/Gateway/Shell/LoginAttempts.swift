import Synchronization

/// Counts the logins of each protocol on all event loops of a node.
package final class LoginAttempts: Sendable {
    package struct Counts: Sendable {
        package var succeeded: UInt64 = 0
        package var failed: UInt64 = 0
    }

    private let state = Mutex<[ClientProtocol: Counts]>([:])

    /// Has only the protocols with at least one attempt.
    package var counts: [ClientProtocol: Counts] { state.withLock { $0 } }

    package func reset() { state.withLock { $0 = [:] } }

    func count(_ clientProtocol: ClientProtocol, isAccepted: Bool) {
        state.withLock { countsByProtocol in
            var counts = countsByProtocol[clientProtocol] ?? Counts()
            if isAccepted { counts.succeeded += 1 } else { counts.failed += 1 }
            countsByProtocol[clientProtocol] = counts
        }
    }
}
