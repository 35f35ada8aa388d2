package import Primitives

/// The sessions of a store, by their number and by their client identifier, with their deadlines.
package struct SessionTable: Sendable {
    private var sessions = [StoredSession.wills: StoredSession(clientID: Bytes())]
    private var numbers: [Bytes: UInt64] = [:]
    private var deadlines = SessionTimes { $0.deadline }
    private var absences = SessionTimes { $0.offlineSince }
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
    var nextDeadline: WallTime? { deadlines.earliest }
    /// No session has been offline since an earlier time.
    var earliestAbsence: WallTime? { absences.earliest }

    package subscript(number: UInt64) -> StoredSession? { sessions[number] }

    /// Reads a session without copying it.
    package func read<Value>(_ number: UInt64, _ body: (borrowing StoredSession) -> Value) -> Value? {
        sessions.index(forKey: number).map { body(sessions.values[$0]) }
    }

    func isOffline(_ number: UInt64, since time: WallTime) -> Bool {
        read(number) { $0.connection == nil && $0.since <= time } ?? false
    }

    /// Changes a session in place, and keeps the totals and its deadline up to date.
    @discardableResult
    mutating func update<Value>(_ number: UInt64, _ change: (inout StoredSession) -> Value) -> Value? {
        guard let index = sessions.index(forKey: number) else { return nil }
        let before = Footprint(sessions.values[index])
        let result = change(&sessions.values[index])
        let after = Footprint(sessions.values[index])
        updateTotals(after, replacing: before)
        if after.deadline != before.deadline { deadlines.add(number, of: sessions) }
        return result
    }

    /// Adds a session under a number that is new, or that a snapshot names.
    mutating func insert(_ session: StoredSession, as number: UInt64) {
        let replacedSession = sessions.updateValue(session, forKey: number)
        updateTotals(Footprint(session), replacing: replacedSession.map { Footprint($0) } ?? Footprint())
        guard number != StoredSession.wills else { return }
        numbers[session.clientID] = number
        deadlines.add(number, of: sessions)
        noteOffline(number)
    }

    /// Call this when a session has lost its connection. `update` does not check for that, as it runs for each message.
    mutating func noteOffline(_ number: UInt64) { absences.add(number, of: sessions) }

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
    mutating func popDueSession(at time: WallTime) -> UInt64? { deadlines.pop(through: time, of: sessions) }

    /// Returns the session that has been offline longest, if that is since `time` or earlier. The caller must end it.
    mutating func popSession(offlineSince time: WallTime) -> UInt64? { absences.pop(through: time, of: sessions) }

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
