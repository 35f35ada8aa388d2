package import LogStore
package import Primitives

/// Statistics on one group's log recovery and replay. The value takes 64 bytes.
package struct GroupRecovery: Hashable, Sendable {
    package let group: GroupID
    /// The last index that the recovered snapshot covers; zero without a snapshot.
    package let snapshotIndex: LogIndex
    /// The index that the replay must reach: that of the last recovered entry, or else of the snapshot.
    package let lastIndex: LogIndex
    /// The size of the log entries that recovery found.
    package let entryBytes: UInt64
    /// The number of log entries found, including those kept below the snapshot index.
    package let entries: UInt32
    package let snapshotBytes: UInt32
    /// Entries that the snapshot refers to and that were not found.
    package let missing: UInt32
    package let damaged: UInt32
    /// Entries repaired from other members since startup.
    package fileprivate(set) var repaired: UInt32 = 0
    package fileprivate(set) var replayed: UInt32 = 0
    /// The time until the log replay finished; `UInt32.max` while it is running.
    private var caughtUpMilliseconds = UInt32.max
    /// The node ID of the leader at the end of the replay; zero if there was none.
    private var leaderNumber: UInt16 = 0

    package init(_ found: RecoveredGroup) {
        group = found.group
        snapshotIndex = found.snapshot?.index ?? .zero
        lastIndex = found.lastIndex
        entryBytes = (found.retained + found.entries).reduce(0) { $0 + UInt64($1.length) }
        entries = UInt32(clamping: found.retained.count + found.entries.count)
        snapshotBytes = UInt32(clamping: found.snapshot?.bytes.count ?? 0)
        missing = UInt32(clamping: found.missing.count)
        damaged = UInt32(clamping: found.damaged.count)
    }

    package var isCaughtUp: Bool { caughtUpMilliseconds < .max }
    /// The time from when the data directory was open to the end of the replay; nil until then.
    package var caughtUpAfter: Interval? { isCaughtUp ? .milliseconds(UInt64(caughtUpMilliseconds)) : nil }
    /// The leader at the end of the replay, which supplied the commit index; nil if there was nothing to replay.
    package var leader: NodeID? { leaderNumber == 0 ? nil : NodeID(leaderNumber) }

    fileprivate mutating func catchUp(after time: Interval, leader: NodeID?) {
        caughtUpMilliseconds = UInt32(clamping: min(time.nanoseconds / 1_000_000, UInt64(UInt32.max - 1)))
        leaderNumber = leader?.rawValue ?? 0
    }
}

package struct RecoveryStatistics: Sendable {
    package private(set) var groups: [GroupRecovery]
    private let start: Instant

    /// - Parameters:
    ///   - found: the groups recovered from the node log, ascending by ID.
    ///   - start: the time from which `GroupRecovery.caughtUpAfter` counts.
    package init(_ found: [RecoveredGroup], start: Instant) {
        groups = found.map { GroupRecovery($0) }
        self.start = start
    }

    package subscript(group: GroupID) -> GroupRecovery? { position(of: group).map { groups[$0] } }

    package mutating func repaired(_ group: GroupID) {
        if let position = position(of: group) { groups[position].repaired &+= 1 }
    }

    package mutating func replayed(_ group: GroupID, _ count: Int) {
        guard let position = position(of: group) else { return }
        groups[position].replayed = UInt32(clamping: Int(groups[position].replayed) + count)
    }

    package mutating func caughtUp(_ group: GroupID, leader: NodeID?, now: Instant) {
        if let position = position(of: group) { groups[position].catchUp(after: now - start, leader: leader) }
    }

    private func position(of group: GroupID) -> Int? {
        let low = groups.partitioningIndex { $0.group >= group }
        return low < groups.count && groups[low].group == group ? low : nil
    }
}
