import Primitives

/// The memory for the large body that a channel is receiving, in bytes.
package final class BodyReservation: PublisherPart {
    private(set) var reserved = 0
    /// The additional bytes requested. The connection is not read until they are reserved.
    fileprivate var requestedBytes = 0
    /// The wait timed out, so further reservations for this body are granted immediately.
    fileprivate var hasTimedOut = false

    /// Extends an incomplete body's reservation to exceed the bytes received so far. `size` is the body's maximum size.
    package func reserve(received: Int, of size: Int) {
        guard received >= reserved else { return }
        reserve(min(size, 2 * received))
    }

    func reserve(_ size: Int) {
        // During an alarm, reading stops even in the middle of a message.
        if let alarm = gateway.alarms.reason { connection.blockForAlarm(alarm, size: 0) }
        guard requestedBytes == 0, size > reserved else { return }
        requestedBytes = size - reserved
        // Waiting would stop reading the connection, so another channel's reserved body could not complete.
        let isForced = hasTimedOut || connection.reservedBytes > reserved
        guard
            gateway.bodyAdmission.admit(
                requestedBytes, for: self, isForced: isForced, in: gateway.largeBodies, now: gateway.now)
        else {
            connection.holdReading()
            return gateway.requestFlush()
        }
        completeReservation()
    }

    fileprivate func completeReservation() {
        invariant(requestedBytes > 0, "memory is reserved only for a publisher that has asked for it")
        connection.reservedBytes += requestedBytes
        reserved += requestedBytes
        requestedBytes = 0
    }

    /// Releases the reservation when the body is complete or abandoned.
    func release() {
        guard reserved + requestedBytes > 0 else { return }
        let previous = (reserved: reserved, requestedBytes: requestedBytes)
        (reserved, requestedBytes, hasTimedOut) = (0, 0, false)
        if previous.requestedBytes > 0 { connection.releaseReading() }
        invariant(
            connection.reservedBytes >= previous.reserved, "a connection's reservation includes those of its channels")
        connection.reservedBytes -= previous.reserved
        gateway.bodyAdmission.release(previous.reserved, of: self)
        gateway.admitBodies()
    }
}

/// Grants the reservations of an event loop within its `LargeBodies` budget, oldest first.
struct BodyAdmission {
    /// The reservations of the bodies that are being received.
    private(set) var receiving = 0
    /// Publishers that wait for a reservation, oldest first.
    private var waiters = Ring<(publisher: BodyReservation, since: Instant)>()
    /// The one publisher that may exceed the limit. Otherwise incomplete bodies could fill the budget and deadlock.
    private var exemptPublisher: BodyReservation?

    var hasWaiters: Bool { !waiters.isEmpty }

    private func hasCapacity(for size: Int, in budget: LargeBodies) -> Bool {
        let used = receiving + budget.unanswered
        return used <= budget.limit / 2 || used + size <= budget.limit
    }

    /// Reserves `size` more bytes if that is possible now or `isForced` is set, and otherwise queues the publisher.
    mutating func admit(
        _ size: Int, for publisher: BodyReservation, isForced: Bool, in budget: LargeBodies, now: Instant
    ) -> Bool {
        guard
            isForced || exemptPublisher === publisher && !budget.isFull
                || (waiters.isEmpty && hasCapacity(for: size, in: budget))
        else {
            waiters.append((publisher, now))
            return false
        }
        receiving += size
        return true
    }

    mutating func release(_ size: Int, of publisher: BodyReservation) {
        precondition(size <= receiving)
        receiving -= size
        if exemptPublisher === publisher { exemptPublisher = nil }
    }

    /// Reserves memory for the next waiting publisher and returns it, if its request fits or may exceed the limit.
    mutating func nextAdmitted(in budget: LargeBodies, now: Instant) -> BodyReservation? {
        while let first = waiters.first {
            let size = first.publisher.requestedBytes
            if size > 0 && now - first.since > LargeBodies.timeout {
                first.publisher.hasTimedOut = true
            } else if size > 0 && !hasCapacity(for: size, in: budget) {
                // The exempt publisher waits only if unanswered commands exceeded the limit when it asked.
                guard !budget.isFull, receiving > 0, exemptPublisher?.requestedBytes != 0 else { return nil }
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

extension GatewayLoop {
    package var publishedBytes: Int { bodyAdmission.receiving + largeBodies.unanswered }

    /// Resumes reading large bodies while memory is available.
    @inline(__always)
    func admitBodies() {
        while bodyAdmission.hasWaiters, let publisher = bodyAdmission.nextAdmitted(in: largeBodies, now: now) {
            publisher.completeReservation()
            publisher.connection.releaseReading()
        }
    }
}
