import Primitives

/// Flow control for the stored data that one peer is sent in order to catch up: old entries and parts of snapshots.
///
/// All groups share the window and take turns in it. Without it, a node that returns to many queues would be sent more
/// than its peer link and its disk can hold, and the excess would be dropped and sent again.
final class CatchUpWindow {
    /// Data that was read for the peer and that the peer has not acknowledged.
    struct Batch {
        let group: GroupID
        /// The batch is acknowledged when the peer's log is durable up to this index.
        let through: LogIndex
        let bytes: Int
        let expires: Instant
    }

    /// A batch that is never acknowledged stops counting after this time, so that it cannot block other groups.
    private static let timeout = Interval.seconds(2)
    private static let batchLimit = 256

    private var batches: [Batch] = []
    private var byteCount = 0
    private var waiting = Ring<GroupID>()
    private var waitingGroups: Set<GroupID> = []

    var hasWaiting: Bool { !waiting.isEmpty }

    func enqueue(_ group: GroupID, isUrgent: Bool) {
        guard waitingGroups.insert(group).inserted else { return }
        if isUrgent { waiting.prepend(group) } else { waiting.append(group) }
    }

    /// Returns the next waiting group if fewer than `limit` bytes are in flight.
    func nextGroup(limit: Int, now: Instant, isAcknowledged: (Batch) -> Bool) -> GroupID? {
        invariant(waiting.count == waitingGroups.count, "each waiting group is queued exactly once")
        guard !waiting.isEmpty else { return nil }
        if isFull(limit) { remove { $0.expires <= now || isAcknowledged($0) } }
        guard !isFull(limit), let group = waiting.popFirst() else { return nil }
        waitingGroups.remove(group)
        return group
    }

    func add(_ group: GroupID, through: LogIndex, bytes: Int, now: Instant) {
        batches.append(Batch(group: group, through: through, bytes: bytes, expires: now + CatchUpWindow.timeout))
        byteCount += bytes
    }

    /// Frees the flow-control credit of a group's batches that end at or after `index`.
    func release(_ group: GroupID, from index: LogIndex = .zero) {
        remove { $0.group == group && $0.through >= index }
    }

    /// Drops all batches in flight and all waiting groups, because the peer link was lost.
    func reset() {
        batches = []
        byteCount = 0
        waiting = Ring()
        waitingGroups = []
    }

    private func isFull(_ limit: Int) -> Bool {
        byteCount >= max(limit, 1) || batches.count >= CatchUpWindow.batchLimit
    }

    private func remove(where isDone: (Batch) -> Bool) {
        batches.removeAll(where: isDone)
        byteCount = batches.reduce(0) { $0 + $1.bytes }
    }
}
