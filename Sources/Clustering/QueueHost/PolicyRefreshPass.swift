import Primitives

/// The progress of applying changed policies or features to all queues that this node leads.
///
/// The pass visits the Raft groups in order, one slice per tick. A queue that receives a command is refreshed out of
/// turn, so a change takes effect for every queue as soon as the metadata applies it.
struct PolicyRefreshPass {
    /// The work of one slice. Skipping a group costs 1, and refreshing a queue `refreshCost` plus 1 for each policy.
    private static let sliceWork = 4_096
    static let refreshCost = 32
    private static let slicePause = Interval.milliseconds(10)

    /// The group at which the pass continues; nil when no pass is under way.
    private(set) var cursor: GroupID?
    /// Whether a change arrived after the pass began, so that the groups before the cursor need another round.
    private var needsAnotherRound = false

    /// The number of the latest change. Changes are numbered from 1 within a pass.
    private var lastChange = 0
    private var lastChangeEverywhere = 0
    private var lastChangeByVhost: [String: Int] = [:]
    private var changeSeenByQueue: [GroupID: Int] = [:]

    private var workLeft = 0
    private var nextSlice = Instant.zero

    var isUnderWay: Bool { cursor != nil }
    var next: Instant { isUnderWay ? nextSlice : .distantFuture }

    /// - Parameter vhost: nil for a change that concerns all virtual hosts.
    mutating func noteChange(in vhost: String?) {
        lastChange += 1
        if let vhost { lastChangeByVhost[vhost] = lastChange } else { lastChangeEverywhere = lastChange }
        if isUnderWay { needsAnotherRound = true } else { cursor = .topology }
    }

    /// Returns whether the queue has missed a change, and records that it is up to date from now on.
    mutating func takeStale(_ group: GroupID, in vhost: String) -> Bool {
        invariant(isUnderWay, "changes are numbered only within a pass")
        guard max(lastChangeEverywhere, lastChangeByVhost[vhost] ?? 0) > changeSeenByQueue[group] ?? 0 else {
            return false
        }
        changeSeenByQueue[group] = lastChange
        return true
    }

    /// Returns whether the current slice has budget left. Begins a new slice if one is due.
    mutating func hasWorkLeft(at now: Instant) -> Bool {
        if now >= nextSlice {
            workLeft = PolicyRefreshPass.sliceWork
            nextSlice = now + PolicyRefreshPass.slicePause
        }
        return workLeft > 0
    }

    mutating func advance(past group: GroupID, work: Int) {
        precondition(isUnderWay)
        invariant(cursor.map { $0 <= group } ?? false, "the cursor does not move back within a round")
        cursor = GroupID(group.rawValue + 1)
        workLeft -= work
    }

    /// Ends the pass or restarts it from the first group. Call it when the cursor has passed the last group.
    mutating func endRound() {
        precondition(isUnderWay)
        cursor = needsAnotherRound ? .topology : nil
        needsAnotherRound = false
        guard !isUnderWay else { return }
        lastChange = 0
        lastChangeEverywhere = 0
        lastChangeByVhost = [:]
        changeSeenByQueue = [:]
    }
}
