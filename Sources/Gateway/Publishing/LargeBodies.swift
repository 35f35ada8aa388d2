import Primitives

/// Bounds the memory that large messages take between the clients' sockets and the queues: a connection that begins one
/// is not read any further while those that are being received, and everything published and not answered, leave no
/// room for it.
///
/// One that finds no more than half of the limit in use has room, whatever its size, and none waits for ever: a client
/// that stops in the middle of a message must not hold up the others.
struct LargeBodies {
    /// Bodies of this size and more wait for room; smaller ones are bounded by what their connections are read for.
    static let least = 256 << 10
    /// How long a body waits for room at most.
    static let timeout = Interval.seconds(30)
    /// The share of the memory limit, and its bounds.
    private static let share: UInt64 = 8
    private static let bounds: ClosedRange<UInt64> = (16 << 20)...(256 << 20)

    /// Bytes for bodies being received and for commands without an answer.
    let limit: Int
    /// Announced sizes of the bodies being received.
    private(set) var receiving = 0
    /// Bytes of commands that no queue has answered.
    var unanswered = 0 { didSet { precondition(unanswered >= 0) } }
    /// Bytes of copies for several queues that were made in this turn, and that the flush will add to `unanswered`.
    var unflushed = 0
    /// Publishers with a body that waits for room, in order.
    private var waiters = Ring<(publisher: Publisher, since: Instant)>()

    /// - Parameters:
    ///   - memory: the node's memory limit, in bytes.
    ///   - loops: event loops of the node, each with a limit of its own.
    init(memory: UInt64, loops: Int) {
        let share = memory / LargeBodies.share
        limit = Int(min(max(share, LargeBodies.bounds.lowerBound), LargeBodies.bounds.upperBound)) / max(1, loops)
    }

    /// Whether the unanswered commands alone exceed the limit.
    var isFull: Bool { unanswered &+ unflushed > limit }

    /// Whether so many more bytes of commands stay within the limit.
    func hasRoom(forCopies bytes: Int) -> Bool { unanswered + unflushed + bytes <= limit }

    private func hasRoom(for size: Int) -> Bool {
        let used = receiving + unanswered
        return used <= limit / 2 || used + size <= limit
    }

    /// Takes `size` bytes, if nobody waits for room and there is some.
    mutating func admit(_ size: Int) -> Bool {
        guard waiters.isEmpty && hasRoom(for: size) else { return false }
        receiving += size
        return true
    }

    /// Takes `size` bytes in any case.
    mutating func force(_ size: Int) { receiving += size }

    mutating func wait(_ publisher: Publisher, since now: Instant) { waiters.append((publisher, now)) }

    /// Gives `size` bytes back.
    mutating func release(_ size: Int) {
        precondition(size <= receiving)
        receiving -= size
    }

    /// The next publisher whose body has room, or has waited long enough; its bytes are taken.
    mutating func nextAdmitted(now: Instant) -> Publisher? {
        while let first = waiters.first {
            guard case .waiting(let size) = first.publisher.room else {
                waiters.popFirst()
                continue
            }
            guard hasRoom(for: size) || now - first.since > LargeBodies.timeout else { return nil }
            waiters.popFirst()
            receiving += size
            return first.publisher
        }
        return nil
    }
}

/// Whether a channel's body under way has room.
enum BodyRoom {
    /// There is no large body under way.
    case none
    /// The connection is not read until there is room for this many bytes.
    case waiting(Int)
    case taken(Int)
}

extension Publisher {
    /// A large body of `size` bytes begins.
    func takeRoom(_ size: Int) {
        // Under an alarm not even the rest of the message is read.
        if let alarm = broker.alarms.reason { connection.blockForAlarm(alarm, size: 0) }
        // The channel may hold room for an incomplete message, which is that of the largest one.
        guard case .none = room else { return }
        if connection.bodiesWithRoom > 0 {
            // Whoever waits keeps the connection from being read, and the body that has room from being finished.
            broker.largeBodies.force(size)
        } else if !broker.largeBodies.admit(size) {
            room = .waiting(size)
            broker.largeBodies.wait(self, since: broker.now)
            connection.holdReading()
            return
        }
        room = .taken(size)
        connection.bodiesWithRoom += 1
    }

    /// There is room now.
    func roomTaken() {
        guard case .waiting(let size) = room else { return }
        room = .taken(size)
        connection.bodiesWithRoom += 1
        connection.releaseReading()
    }

    /// The body is complete, or will not be.
    func giveRoomBack() {
        switch room {
        case .none: return
        case .waiting: connection.releaseReading()
        case .taken(let size):
            connection.bodiesWithRoom -= 1
            broker.largeBodies.release(size)
        }
        room = .none
        broker.admitBodies()
    }
}

extension BrokerLoop {
    /// Goes on reading large bodies as far as there is room.
    func admitBodies() {
        while let publisher = largeBodies.nextAdmitted(now: now) { publisher.roomTaken() }
    }
}
