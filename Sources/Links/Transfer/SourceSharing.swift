import Primitives

/// Finds out whether a link is the only consumer of its source queue. Only then are redeliveries in order, which a
/// target needs to recognize them by their content.
///
/// Another consumer is often the link's own previous connection, whose end the source has not noticed yet. The link
/// therefore waits a while for it to leave.
struct SourceSharing {
    /// The wait when the other consumers may belong to applications.
    private static let shortWait = Interval.seconds(3)

    /// Whether the present connection has ever found other consumers; nil before the link has consumed.
    private(set) var isShared: Bool?
    private var deadline = Instant.zero
    private(set) var nextCheck = Instant.zero

    /// - Parameter heartbeat: in seconds. A broker notices a silent connection after two or three of them.
    mutating func connected(heartbeat: UInt16, at now: Instant) {
        let wait = isShared == false ? Interval.seconds(3 * UInt64(min(heartbeat, 20))) : .zero
        (isShared, deadline) = (nil, now + max(wait, SourceSharing.shortWait))
    }

    /// Takes the result of a check, and returns whether the link should consume now.
    mutating func found(otherConsumers: Bool, at now: Instant) -> Bool {
        guard !otherConsumers || isShared != nil || now >= deadline else {
            nextCheck = now + .milliseconds(50)
            return false
        }
        isShared = isShared == true || otherConsumers
        return true
    }
}
