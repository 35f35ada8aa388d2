import Primitives

/// Removes the expired messages that nobody reads: retained ones, and those at the front of the queues of offline
/// sessions and shared subscriptions. A connected client's gateway skips expired messages itself.
struct ExpirySweep: Sendable {
    /// Where an interrupted sweep continues.
    enum Position: Sendable {
        case sessions(from: UInt64)
        case sharedSubscriptions(from: Bytes)
        case retained(below: UInt64)
    }

    /// The least time between the starts of two sweeps, in seconds.
    private static let interval: UInt32 = 10

    var lastStart = WallTime.zero
    /// Nil if no message is known to expire.
    var nextStart: WallTime?
    /// Nil between two sweeps.
    private(set) var position: Position?

    mutating func schedule(for expiry: WallTime) {
        let due = max(expiry + 1, lastStart + ExpirySweep.interval)
        nextStart = min(nextStart ?? due, due)
    }

    /// Starts a sweep that is due, and sweeps until the work of the entry reaches `limit`.
    mutating func run(_ queues: inout SessionQueues, _ retained: inout RetainedMessages, until limit: Int) {
        if position == nil, let due = nextStart, due <= queues.time {
            lastStart = queues.time
            nextStart = nil
            position = .sessions(from: 0)
        }
        while let current = position, queues.work < limit {
            guard queues.messages.expiringCount > 0 else {
                position = nil
                return
            }
            switch current {
            case .sessions(let first): position = sweepSessions(from: first, &queues, until: limit)
            case .sharedSubscriptions(let first): position = sweepShared(from: first, &queues, until: limit)
            case .retained(let bound): position = sweepRetained(below: bound, &queues, &retained, until: limit)
            }
        }
    }

    private mutating func sweepSessions(from first: UInt64, _ queues: inout SessionQueues, until limit: Int) -> Position
    {
        defer { queues.charge(MQTTStoreWork.scan(queues.sessions.count)) }
        // Every session but the last costs a lookup, so the budget runs out before this many are visited.
        let maxVisits = (limit - queues.work) / MQTTStoreWork.lookup + 2
        for number in queues.sessions.clients.values.lazy.filter({ $0 >= first }).smallest(maxVisits, by: <) {
            guard queues.work < limit, scheduleIfUnexpired(queues.expire(inSession: number, until: limit), queues.time)
            else {
                return .sessions(from: number)
            }
        }
        return .sharedSubscriptions(from: Bytes())
    }

    private mutating func sweepShared(from first: Bytes, _ queues: inout SessionQueues, until limit: Int) -> Position {
        defer { queues.charge(MQTTStoreWork.scan(queues.shared.count)) }
        let maxVisits = (limit - queues.work) / MQTTStoreWork.lookup + 2
        for filter in queues.shared.keys.filter({ !$0.precedes(first) }).smallest(maxVisits, by: { $0.precedes($1) }) {
            guard queues.work < limit, scheduleIfUnexpired(queues.expire(inShared: filter, until: limit), queues.time)
            else {
                return .sharedSubscriptions(from: filter)
            }
        }
        return .retained(below: queues.messages.lastID + 1)
    }

    private mutating func sweepRetained(
        below bound: UInt64, _ queues: inout SessionQueues, _ retained: inout RetainedMessages, until limit: Int
    ) -> Position? {
        let time = queues.time
        let part = retained.remove(below: bound, &queues.messages, limit: limit - queues.work) {
            !scheduleIfUnexpired($0.expiresAt, time)
        }
        queues.losses.expired += UInt64(part.removed)
        queues.charge(part.work)
        return part.rest.map { .retained(below: $0) }
    }

    /// Returns whether a message is still unexpired, and if so schedules a sweep for its expiry.
    private mutating func scheduleIfUnexpired(_ expiry: WallTime?, _ time: WallTime) -> Bool {
        guard let expiry else { return true }
        if expiry >= time { schedule(for: expiry) }
        return expiry >= time
    }

    func encodePosition(into writer: inout ByteWriter) {
        switch position {
        case nil: writer.write(UInt8(0))
        case .sessions(let first)?:
            writer.write(UInt8(1))
            writer.put(first)
        case .sharedSubscriptions(let first)?:
            writer.write(UInt8(2))
            writer.put(first)
        case .retained(let bound)?:
            writer.write(UInt8(3))
            writer.put(bound)
        }
    }

    mutating func decodePosition(_ reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 0: position = nil
        case 1: position = .sessions(from: try reader.number())
        case 2: position = .sharedSubscriptions(from: try reader.name())
        case 3: position = .retained(below: try reader.number())
        default: throw .invalid("position of the expiry sweep")
        }
    }
}
