import Primitives

/// Bounds the memory that large messages use between the clients' sockets and the queues.
///
/// An incoming body reserves at most twice the bytes received so far, so slow senders use little. Its connection is not
/// read while reservations and unanswered commands leave too little memory to extend the reservation. An extension
/// always fits while at most half of the limit is in use, and every wait has a timeout.
struct LargeBodies {
    /// Bodies of at least this size need a reservation. Smaller ones are bounded by the connections' read limits.
    static let minSize = 256 << 10
    /// The longest time that a body waits for a reservation.
    static let timeout = Interval.seconds(30)
    /// `limit` is the node's memory limit divided by this, and at most `maxLimit`.
    private static let memoryDivisor: UInt64 = 8
    private static let maxLimit: UInt64 = 256 << 20

    /// The byte budget for incoming bodies and unanswered commands.
    let limit: Int
    /// The reservations of the bodies that are being received.
    private(set) var receiving = 0
    /// The size of the commands that their queues have not answered yet.
    var unanswered = 0 { didSet { precondition(unanswered >= 0) } }
    /// Bytes of copies for several queues that were made in this turn, and that the flush will add to `unanswered`.
    var unflushed = 0
    /// Publishers that wait for a reservation, oldest first.
    private var waiters = Ring<(publisher: Publisher, since: Instant)>()
    /// The one publisher that may exceed the limit. Otherwise incomplete bodies could fill the budget and deadlock.
    private var exemptPublisher: Publisher?

    /// - Parameter loops: the number of event loops on the node. Each has its own limit.
    init(_ limits: ResourceLimits, loops: Int) {
        // With a lower limit, the commands for one unavailable queue would block large bodies for all other queues.
        limit = max(LargeBodies.limit(of: limits) / max(1, loops), limits.minQuota)
    }

    /// The budget that the event loops divide among them.
    static func limit(of limits: ResourceLimits) -> Int {
        max(Int(min(limits.memory / memoryDivisor, maxLimit)), limits.minQuota)
    }

    var hasWaiters: Bool { !waiters.isEmpty }

    /// Whether the unanswered commands alone exceed the limit.
    var isFull: Bool { unanswered &+ unflushed > limit }

    func hasCapacity(forCopies bytes: Int) -> Bool { unanswered + unflushed + bytes <= limit }

    private func hasCapacity(for size: Int) -> Bool {
        let used = receiving + unanswered
        return used <= limit / 2 || used + size <= limit
    }

    /// Reserves `size` more bytes if that is possible now or `isForced` is set, and otherwise queues the publisher.
    mutating func admit(_ size: Int, for publisher: Publisher, isForced: Bool, now: Instant) -> Bool {
        guard isForced || isExempt(publisher) || (waiters.isEmpty && hasCapacity(for: size)) else {
            waiters.append((publisher, now))
            return false
        }
        receiving += size
        return true
    }

    private func isExempt(_ publisher: Publisher) -> Bool { exemptPublisher === publisher && !isFull }

    mutating func release(_ size: Int, of publisher: Publisher) {
        precondition(size <= receiving)
        receiving -= size
        if exemptPublisher === publisher { exemptPublisher = nil }
    }

    /// Reserves memory for the next waiting publisher and returns it, if its request fits or may exceed the limit.
    mutating func nextAdmitted(now: Instant) -> Publisher? {
        while let first = waiters.first {
            let size = first.publisher.reservation.requestedBytes
            if size > 0 && now - first.since > LargeBodies.timeout {
                first.publisher.reservation.hasTimedOut = true
            } else if size > 0 && !hasCapacity(for: size) {
                // The exempt publisher waits only if unanswered commands exceeded the limit when it asked.
                guard !isFull, receiving > 0, exemptPublisher?.reservation.requestedBytes != 0 else { return nil }
                exemptPublisher = first.publisher
            }
            waiters.popFirst()
            guard size > 0 else { continue }
            receiving += size
            return first.publisher
        }
        return nil
    }
}

/// The memory for the large body that a channel is receiving, in bytes.
struct BodyReservation {
    fileprivate(set) var reserved = 0
    /// The additional bytes requested. The connection is not read until they are reserved.
    fileprivate var requestedBytes = 0
    /// The wait timed out, so further reservations for this body are granted immediately.
    fileprivate var hasTimedOut = false
}

extension Publisher {
    /// Extends an incomplete body's reservation to exceed the bytes received so far. `size` is the body's maximum size.
    package func reserve(received: Int, of size: Int) {
        guard received >= reservation.reserved else { return }
        reserveMemory(min(size, 2 * received))
    }

    func reserveMemory(_ size: Int) {
        // During an alarm, reading stops even in the middle of a message.
        if let alarm = gateway.alarms.reason { connection.blockForAlarm(alarm, size: 0) }
        guard reservation.requestedBytes == 0, size > reservation.reserved else { return }
        reservation.requestedBytes = size - reservation.reserved
        // Waiting would stop reading the connection, so another channel's reserved body could not complete.
        let isForced = reservation.hasTimedOut || connection.reservedBytes > reservation.reserved
        guard gateway.largeBodies.admit(reservation.requestedBytes, for: self, isForced: isForced, now: gateway.now)
        else {
            connection.holdReading()
            return gateway.requestFlush()
        }
        completeReservation()
    }

    fileprivate func completeReservation() {
        invariant(reservation.requestedBytes > 0, "memory is reserved only for a publisher that has asked for it")
        connection.reservedBytes += reservation.requestedBytes
        reservation.reserved += reservation.requestedBytes
        reservation.requestedBytes = 0
    }

    /// Releases the reservation when the body is complete or abandoned.
    func releaseMemory() {
        let previous = reservation
        guard previous.reserved + previous.requestedBytes > 0 else { return }
        reservation = BodyReservation()
        if previous.requestedBytes > 0 { connection.releaseReading() }
        invariant(
            connection.reservedBytes >= previous.reserved, "a connection's reservation includes those of its channels")
        connection.reservedBytes -= previous.reserved
        gateway.largeBodies.release(previous.reserved, of: self)
        gateway.admitBodies()
    }
}

extension GatewayLoop {
    package var publishedBytes: Int { largeBodies.receiving + largeBodies.unanswered }

    /// Resumes reading large bodies while memory is available.
    @inline(__always)
    func admitBodies() {
        while largeBodies.hasWaiters, let publisher = largeBodies.nextAdmitted(now: now) {
            publisher.completeReservation()
            publisher.connection.releaseReading()
        }
    }
}
