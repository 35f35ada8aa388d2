import HeapModule
package import Primitives

/// The sessions of a store, by their number and by their client identifier, with their deadlines.
package struct SessionTable: Sendable {
    private struct Deadline: Comparable {
        let time: WallTime
        let session: UInt64

        static func < (a: Deadline, b: Deadline) -> Bool { (a.time, a.session) < (b.time, b.session) }
    }

    private var sessions = [StoredSession.wills: StoredSession(clientID: Bytes())]
    private var numbers: [Bytes: UInt64] = [:]
    /// May contain obsolete deadlines, which are skipped when they are due.
    private var deadlines = Heap<Deadline>()
    /// Session numbers are never reused.
    var lastNumber: UInt64 = 0
    /// The sum of `StoredSession.baseSize`.
    private(set) var size = StoredSession(clientID: Bytes()).baseSize
    /// The sum of `StoredSession.connectionSize`.
    private(set) var connectionSize = StoredSession(clientID: Bytes()).connectionSize
    private(set) var rows = 0
    private(set) var replayed = 0
    package private(set) var unfinished = 0

    package var count: Int { numbers.count }
    /// The session numbers by client identifier, in no particular order.
    package var clients: [Bytes: UInt64] { numbers }
    package var sortedNumbers: [UInt64] { numbers.values.sorted() }
    var nextDeadline: WallTime? { deadlines.min?.time }

    package subscript(number: UInt64) -> StoredSession? { sessions[number] }

    /// Reads a session without copying it.
    package func read<Value>(_ number: UInt64, _ body: (borrowing StoredSession) -> Value) -> Value? {
        sessions.index(forKey: number).map { body(sessions.values[$0]) }
    }

    /// Changes a session in place, and keeps the totals and its deadline up to date.
    @discardableResult
    mutating func update<Value>(_ number: UInt64, _ change: (inout StoredSession) -> Value) -> Value? {
        guard let index = sessions.index(forKey: number) else { return nil }
        let before = Footprint(sessions.values[index])
        let result = change(&sessions.values[index])
        let after = Footprint(sessions.values[index])
        updateTotals(after, replacing: before)
        if after.deadline != before.deadline { schedule(number, at: after.deadline) }
        return result
    }

    /// Adds a session under a number that is new, or that a snapshot names.
    mutating func insert(_ session: StoredSession, as number: UInt64) {
        let replacedSession = sessions.updateValue(session, forKey: number)
        updateTotals(Footprint(session), replacing: replacedSession.map { Footprint($0) } ?? Footprint())
        guard number != StoredSession.wills else { return }
        numbers[session.clientID] = number
        schedule(number, at: session.deadline)
    }

    mutating func add(_ session: StoredSession) -> UInt64 {
        invariant(numbers[session.clientID] == nil, "a client identifier has at most one session")
        lastNumber += 1
        insert(session, as: lastNumber)
        return lastNumber
    }

    mutating func remove(_ number: UInt64) -> StoredSession? {
        guard let session = sessions.removeValue(forKey: number) else { return nil }
        numbers[session.clientID] = nil
        updateTotals(Footprint(), replacing: Footprint(session))
        return session
    }

    /// Returns a session whose deadline has come.
    mutating func popDueSession(at time: WallTime) -> UInt64? {
        while let first = deadlines.min, first.time <= time {
            deadlines.removeMin()
            if read(first.session, { $0.deadline }) == first.time { return first.session }
        }
        return nil
    }

    private mutating func schedule(_ number: UInt64, at time: WallTime?) {
        guard let time, number != StoredSession.wills else { return }
        deadlines.insert(Deadline(time: time, session: number))
        guard deadlines.count > 2 * numbers.count + 1_024 else { return }
        let sessions = sessions
        deadlines = Heap(
            numbers.values.compactMap { number in sessions[number]?.deadline.map { Deadline(time: $0, session: number) }
            }
        )
    }

    private struct Footprint {
        var size = 0
        var connectionSize = 0
        var rows = 0
        var replayed = 0
        var unfinished = 0
        var deadline: WallTime?

        init() {}

        init(_ session: borrowing StoredSession) {
            size = session.baseSize
            rows = session.queue.count
            unfinished = session.queue.unfinished
            connectionSize = session.connectionSize
            replayed = session.queue.replayed
            deadline = session.deadline
        }
    }

    private mutating func updateTotals(_ after: Footprint, replacing before: Footprint) {
        size += after.size - before.size
        connectionSize += after.connectionSize - before.connectionSize
        replayed += after.replayed - before.replayed
        rows += after.rows - before.rows
        unfinished += after.unfinished - before.unfinished
    }
}
