import Primitives

/// Bounds the memory that large messages use between the clients' sockets and the queues.
///
/// An incoming body reserves at most twice the bytes received so far, so slow senders use little. Its connection is not
/// read while reservations and unanswered commands leave too little memory to extend the reservation. An extension
/// always fits while at most half of the limit is in use, and every wait has a timeout.
struct LargeBodies {
    /// Bodies of at least this size need a reservation. Smaller ones are bounded by the connections' read limits.
    static let least = 256 << 10
    /// The longest time that a body waits for a reservation.
    static let timeout = Interval.seconds(30)
    /// The divisor that derives `limit` from the node's memory limit, and the bounds of the result.
    private static let share: UInt64 = 8
    private static let bounds: ClosedRange<UInt64> = (16 << 20)...(256 << 20)

    /// The byte budget for incoming bodies and unanswered commands.
    let limit: Int
    /// The reservations of the bodies that are being received.
    private(set) var receiving = 0
    /// Bytes of commands that no queue has answered.
    var unanswered = 0 { didSet { precondition(unanswered >= 0) } }
    /// Bytes of copies for several queues that were made in this turn, and that the flush will add to `unanswered`.
    var unflushed = 0
    /// Publishers that wait for a reservation, oldest first.
    private var waiters = Ring<(publisher: Publisher, since: Instant)>()
    /// The one publisher that may exceed the limit. Incomplete bodies that fill it could otherwise never be finished.
    private var favoured: Publisher?

    /// - Parameters:
    ///   - memory: the node's memory limit, in bytes.
    ///   - loops: event loops of the node, each with a limit of its own.
    init(memory: UInt64, loops: Int) {
        let share = memory / LargeBodies.share
        limit = Int(min(max(share, LargeBodies.bounds.lowerBound), LargeBodies.bounds.upperBound)) / max(1, loops)
    }

    var hasWaiters: Bool { !waiters.isEmpty }

    /// Whether the unanswered commands alone exceed the limit.
    var isFull: Bool { unanswered &+ unflushed > limit }

    /// Whether `bytes` more bytes of commands fit within the limit.
    func hasRoom(forCopies bytes: Int) -> Bool { unanswered + unflushed + bytes <= limit }

    private func hasRoom(for size: Int) -> Bool {
        let used = receiving + unanswered
        return used <= limit / 2 || used + size <= limit
    }

    /// Reserves `size` more bytes if that is possible now, and otherwise queues the publisher.
    ///
    /// - Parameter isForced: whether to reserve them in any case.
    mutating func admit(_ size: Int, for publisher: Publisher, isForced: Bool, now: Instant) -> Bool {
        guard isForced || isFavoured(publisher) || (waiters.isEmpty && hasRoom(for: size)) else {
            waiters.append((publisher, now))
            return false
        }
        receiving += size
        return true
    }

    private func isFavoured(_ publisher: Publisher) -> Bool { favoured === publisher && !isFull }

    mutating func release(_ size: Int, of publisher: Publisher) {
        precondition(size <= receiving)
        receiving -= size
        if favoured === publisher { favoured = nil }
    }

    /// Reserves memory for the next waiting publisher and returns it, if its request fits or may exceed the limit.
    mutating func nextAdmitted(now: Instant) -> Publisher? {
        while let first = waiters.first {
            let size = first.publisher.room.wanted
            if size > 0 && now - first.since > LargeBodies.timeout {
                first.publisher.room.isOverdue = true
            } else if size > 0 && !hasRoom(for: size) {
                // A favoured publisher waits only if unanswered commands exceeded the limit when it asked.
                guard !isFull, receiving > 0, favoured?.room.wanted != 0 else { return nil }
                favoured = first.publisher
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
struct BodyRoom {
    fileprivate(set) var taken = 0
    /// The connection is not read until this much more is reserved.
    fileprivate var wanted = 0
    /// The wait timed out, so further reservations for this body are granted immediately.
    fileprivate var isOverdue = false
}

extension Publisher {
    /// Keeps the reservation for an incomplete body ahead of what has arrived.
    ///
    /// - Parameter size: the most that the body can have.
    package func reserve(received: Int, of size: Int) {
        guard received >= room.taken else { return }
        takeRoom(min(size, 2 * received))
    }

    /// Raises the reservation to `size` bytes.
    func takeRoom(_ size: Int) {
        // During an alarm not even the rest of the message is read.
        if let alarm = broker.alarms.reason { connection.blockForAlarm(alarm, size: 0) }
        guard room.wanted == 0, size > room.taken else { return }
        room.wanted = size - room.taken
        // Waiting would stop reading the connection, so another channel's reserved body could not complete.
        let isForced = room.isOverdue || connection.reservedRoom > room.taken
        guard broker.largeBodies.admit(room.wanted, for: self, isForced: isForced, now: broker.now) else {
            connection.holdReading()
            return broker.askForFlush()
        }
        noteReserved()
    }

    fileprivate func noteReserved() {
        connection.reservedRoom += room.wanted
        (room.taken, room.wanted) = (room.taken + room.wanted, 0)
    }

    /// Releases the reservation when the body is complete or abandoned.
    func giveRoomBack() {
        let old = room
        guard old.taken + old.wanted > 0 else { return }
        room = BodyRoom()
        if old.wanted > 0 { connection.releaseReading() }
        connection.reservedRoom -= old.taken
        broker.largeBodies.release(old.taken, of: self)
        broker.admitBodies()
    }
}

extension BrokerLoop {
    /// Resumes reading large bodies while memory is available.
    @inline(__always)
    func admitBodies() {
        while largeBodies.hasWaiters, let publisher = largeBodies.nextAdmitted(now: now) {
            publisher.noteReserved()
            publisher.connection.releaseReading()
        }
    }
}
