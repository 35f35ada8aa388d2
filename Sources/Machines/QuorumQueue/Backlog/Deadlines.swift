/// Message positions, ordered by a deadline that is a wall time in milliseconds.
struct Deadlines: Sendable {
    private struct Deadline: Sendable {
        var time: UInt64
        var position: Position
    }

    private var all = SortedChunks<Deadline>()

    var next: UInt64 { all.first?.time ?? MessageState.never }

    func first(dueAt time: UInt64) -> Position? { all.first.flatMap { $0.time <= time ? $0.position : nil } }

    mutating func insert(_ position: Position, at time: UInt64) {
        all.insert(Deadline(time: time, position: position), at: index(of: position, at: time))
    }

    /// Removes a deadline, which must be present.
    mutating func remove(_ position: Position, at time: UInt64) { all.remove(at: index(of: position, at: time)) }

    private func index(of position: Position, at time: UInt64) -> SortedChunks<Deadline>.Index {
        all.search { $0.time != time ? $0.time > time : $0.position >= position }
    }
}
