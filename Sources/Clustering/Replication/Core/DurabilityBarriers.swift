package import LogStore
package import Primitives
package import Raft

/// Holds back Raft messages and durability notifications until the records that they depend on are durable.
///
/// A shard's records reach the disk in order, so each tick's log write needs only one ID, its *ticket*. A ticket
/// completes when the records of its tick and of all earlier ticks are durable.
package struct DurabilityBarriers {
    /// A notification that the shard handles once the tick's records are durable.
    package enum Notice {
        case entries(GroupID, term: Term, through: LogIndex)
        case hardState(GroupID, HardState)
        /// The truncation or group removal that dropped these entries is durable, so their disk space can be freed.
        case unneeded([EntryLocation])
        /// The record that completes a locally taken snapshot is durable.
        case snapshot(GroupID)
        /// The record that completes a snapshot from the leader is durable.
        case installation(GroupID)
        /// The log entries received with the leader's snapshot at `index` are durable up to `through`.
        case snapshotPart(GroupID, index: LogIndex, through: LogIndex)

        fileprivate var group: GroupID? {
            switch self {
            case .entries(let group, _, _), .hardState(let group, _), .snapshot(let group), .installation(let group),
                .snapshotPart(let group, _, _):
                group
            case .unneeded: nil
            }
        }
    }

    private struct Barrier {
        var ticket: UInt64
        var submittedAt = Instant.zero
        var entryBytes = 0
        var notices: [Notice] = []
        var messages: [(group: GroupID, to: NodeID, message: RaftMessage)] = []
    }

    private var current: Barrier
    private var submittedBarriers = Ring<Barrier>()
    /// Bytes of entries that are not durable yet.
    package private(set) var entryBytes = 0
    /// The part of `entryBytes` that has not been submitted to the node log yet.
    package var collectedBytes: Int { current.entryBytes }
    /// The average time that recent records took to become durable.
    private(set) var writeTime = Interval.zero
    private var messageCount = 0

    /// The maximum number of held messages. Further ones are dropped during a long disk stall. This is safe because
    /// Raft tolerates message loss: a peer that needs a reply repeats its request.
    package static let messageLimit = 1 << 17

    package init(firstTicket: UInt64 = 1) { current = Barrier(ticket: firstTicket) }

    package mutating func add(_ notice: Notice) { current.notices.append(notice) }

    package mutating func add(entryBytes count: Int) {
        current.entryBytes += count
        entryBytes += count
    }

    package mutating func add(_ message: RaftMessage, to node: NodeID, group: GroupID) {
        guard messageCount < DurabilityBarriers.messageLimit else { return }
        messageCount += 1
        current.messages.append((group, node, message))
    }

    /// Drops the pending notifications and messages of a removed replica, so that they cannot reach a later replica.
    package mutating func forget(_ group: GroupID) {
        func forget(in barrier: inout Barrier) -> Int {
            let count = barrier.messages.count
            barrier.notices.removeAll { $0.group == group }
            barrier.messages.removeAll { $0.group == group }
            return count - barrier.messages.count
        }
        messageCount -= forget(in: &current)
        for position in 0..<submittedBarriers.count { messageCount -= forget(in: &submittedBarriers[position]) }
    }

    package var isAllDurable: Bool { submittedBarriers.isEmpty }

    /// How long the oldest records that are not durable have been waiting for the disk.
    func oldestAge(at now: Instant) -> Interval { submittedBarriers.first.map { now - $0.submittedAt } ?? .zero }

    /// Ends the tick and returns the ticket that identifies its log write, or 0 if it has no records. The messages of a
    /// tick without records wait for the newest outstanding write.
    package mutating func close(hasRecords: Bool, now: Instant) -> UInt64 {
        if hasRecords {
            current.submittedAt = now
            let ticket = current.ticket
            submittedBarriers.append(current)
            current = Barrier(ticket: ticket + 1)
            return ticket
        }
        if !current.messages.isEmpty, let last = submittedBarriers.popLast() {
            var merged = last
            merged.messages += current.messages
            submittedBarriers.append(merged)
            current.messages = []
        }
        return 0
    }

    /// Removes and returns this tick's messages if the tick has no records and no log write is outstanding.
    package mutating func takeUnblocked(hasRecords: Bool) -> [(group: GroupID, to: NodeID, message: RaftMessage)] {
        guard !hasRecords, isAllDurable else { return [] }
        messageCount -= current.messages.count
        defer { current.messages = [] }
        return current.messages
    }

    /// Removes and returns the notifications and messages that waited for the log writes up to `ticket`.
    package mutating func complete(
        through ticket: UInt64, now: Instant
    ) -> (notices: [Notice], messages: [(group: GroupID, to: NodeID, message: RaftMessage)]) {
        invariant(ticket < current.ticket, "only a submitted log write completes")
        var notices: [Notice] = []
        var messages: [(group: GroupID, to: NodeID, message: RaftMessage)] = []
        while let first = submittedBarriers.first, first.ticket <= ticket {
            writeTime = (writeTime * 3 + min(now - first.submittedAt, .milliseconds(250))) / 4
            notices += first.notices
            messages += first.messages
            entryBytes -= first.entryBytes
            messageCount -= first.messages.count
            submittedBarriers.popFirst()
        }
        precondition(entryBytes >= 0 && messageCount >= 0, "more was completed than was held")
        return (notices, messages)
    }
}
