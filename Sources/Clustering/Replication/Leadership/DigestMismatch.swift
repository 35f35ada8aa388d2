package import Primitives

/// Tracks how long a peer's digest (a hash of the groups that it leads) has differed from what this node expects.
///
/// If the peer stepped down unnoticed, the difference is constant. Creating and deleting queues causes a harmless
/// difference that keeps changing. That is tolerated for longer, because comparing thousands of groups is costly.
package struct DigestMismatch: Sendable {
    /// A difference that keeps changing is tolerated for this many times the timeout.
    private static let changingFactor: UInt64 = 20

    private var difference: UInt64 = 0
    /// When `difference`, the XOR of the reported and the expected digest, last changed.
    private var since = Instant.zero
    private var began = Instant.zero

    package init() {}

    /// Records the XOR of the reported and the expected digest. Returns true, and restarts the timeout, if the digests
    /// have differed for so long that the groups' leaders should be compared one by one.
    package mutating func lasts(_ newest: UInt64, timeout: Interval, now: Instant) -> Bool {
        if difference == 0 { began = now }
        if difference != newest { since = now }
        difference = newest
        guard newest != 0, now - since >= timeout || now - began >= timeout * DigestMismatch.changingFactor else {
            return false
        }
        since = now
        began = now
        return true
    }
}

/// Hashes of the shared groups that this node leads and that a peer leads. Heartbeats use them to find stale leaders.
struct LeadershipDigests: Sendable {
    /// The XOR of the hashes of the groups that this node leads and the peer follows.
    var led: UInt64 = 0
    /// The XOR of the hashes of the groups that this node believes the peer to lead.
    var believed: UInt64 = 0
}
