import Primitives

/// Bounds the memory that large messages use between the clients' sockets and the queues.
///
/// An incoming body reserves at most twice the bytes received so far, so slow senders use little. Its connection is not
/// read while reservations and unanswered commands leave too little memory to extend the reservation. An extension
/// always fits while at most half of the limit is in use, and every wait has a timeout.
package struct LargeBodies {
    /// Bodies of at least this size need a reservation. Smaller ones are bounded by the connections' read limits.
    package static let minSize = 256 << 10
    /// The longest time that a body waits for a reservation.
    static let timeout = Interval.seconds(30)
    /// `limit` is the node's memory limit divided by this, and at most `maxLimit`.
    private static let memoryDivisor: UInt64 = 8
    private static let maxLimit: UInt64 = 256 << 20

    /// The byte budget for incoming bodies and unanswered commands.
    let limit: Int
    /// The size of the commands that their queues have not answered yet.
    var unanswered = 0 { didSet { precondition(unanswered >= 0) } }
    /// Bytes of copies for several queues that were made in this turn, and that the flush will add to `unanswered`.
    var unflushed = 0

    /// - Parameter loops: the number of event loops on the node. Each has its own limit.
    init(_ limits: ResourceLimits, loops: Int) {
        // With a lower limit, the commands for one unavailable queue would block large bodies for all other queues.
        limit = max(LargeBodies.limit(of: limits) / max(1, loops), limits.minQuota)
    }

    /// The budget that the event loops divide among them.
    static func limit(of limits: ResourceLimits) -> Int {
        max(Int(min(limits.memory / memoryDivisor, maxLimit)), limits.minQuota)
    }

    /// Whether the unanswered commands alone exceed the limit.
    package var isFull: Bool { unanswered &+ unflushed > limit }

    func hasCapacity(forCopies bytes: Int) -> Bool { unanswered + unflushed + bytes <= limit }
}
