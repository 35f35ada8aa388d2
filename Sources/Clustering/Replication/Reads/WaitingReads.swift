import Primitives

/// A read of a group's state that waits until a quorum has confirmed the leader and the state has caught up.
struct LinearizableRead {
    enum Purpose {
        case machine
        /// A node asks the metadata leader for its applied index, to find out whether its own copy is up to date.
        case metadata(NodeID, requestID: UInt64)
    }

    let id: UInt64
    let purpose: Purpose
    /// The last entry that preceded the read, committed or not. The answer has to reflect it.
    let minimumIndex: LogIndex
    /// The index that must be applied before the read is answered; nil until a quorum has confirmed the leader.
    var index: LogIndex?
}

/// The unanswered reads of a replica. A read that a quorum has confirmed stays valid if the leadership ends.
struct WaitingReads {
    /// The waiting reads, ascending by ID.
    private var waiting: [LinearizableRead] = []

    var isEmpty: Bool { waiting.isEmpty }

    /// Whether the newest read must reflect an entry that follows `index`.
    func awaitsEntry(after index: LogIndex) -> Bool { waiting.last.map { $0.minimumIndex > index } ?? false }

    mutating func append(_ read: LinearizableRead) {
        invariant(waiting.last.map { $0.id < read.id } ?? true, "reads begin in the order of their IDs")
        waiting.append(read)
    }

    mutating func confirm(_ id: UInt64, at index: LogIndex) {
        let position = waiting.partitioningIndex { $0.id >= id }
        guard position < waiting.count && waiting[position].id == id else { return }
        waiting[position].index = max(index, waiting[position].minimumIndex)
    }

    mutating func remove(where isAnswered: (LinearizableRead) -> Bool) { waiting.removeAll(where: isAnswered) }
}
