import Primitives

/// The progress of bringing the queues that this node leads up to date after a change of policies or features.
///
/// The pass visits the groups in order, one slice per tick. A queue that is about to take a command is refreshed out of
/// turn, so a change holds for every queue from the moment it is applied.
struct RulePass {
    /// The work of one slice. Skipping a group costs 1, and refreshing a queue `refreshCost` plus 1 for each policy.
    private static let sliceWork = 4_096
    static let refreshCost = 32
    private static let slicePause = Interval.milliseconds(10)

    /// The group at which the pass continues; nil when no pass is under way.
    private(set) var cursor: GroupID?
    /// A change came after the pass had begun, so the groups before the cursor need another round.
    private var needsAnotherRound = false

    /// Changes are numbered from 1 within a pass.
    private var lastChange = 0
    private var lastChangeEverywhere = 0
    private var lastChangeByHost: [String: Int] = [:]
    /// The last change that each refreshed queue has seen.
    private var refreshed: [GroupID: Int] = [:]

    private var workLeft = 0
    private var nextSlice = Instant.zero

    var isUnderWay: Bool { cursor != nil }
    var next: Instant { isUnderWay ? nextSlice : .distantFuture }

    /// - Parameter vhost: nil for a change that concerns all virtual hosts.
    mutating func noteChange(in vhost: String?) {
        lastChange += 1
        if let vhost { lastChangeByHost[vhost] = lastChange } else { lastChangeEverywhere = lastChange }
        if isUnderWay { needsAnotherRound = true } else { cursor = .topology }
    }

    /// Returns whether the queue has missed a change, and records that it is up to date from now on.
    mutating func takeStale(_ group: GroupID, in vhost: String) -> Bool {
        guard max(lastChangeEverywhere, lastChangeByHost[vhost] ?? 0) > refreshed[group] ?? 0 else { return false }
        refreshed[group] = lastChange
        return true
    }

    /// Returns whether the present slice has work left, beginning a new slice if one is due.
    mutating func hasWorkLeft(at now: Instant) -> Bool {
        if now >= nextSlice {
            workLeft = RulePass.sliceWork
            nextSlice = now + RulePass.slicePause
        }
        return workLeft > 0
    }

    mutating func advance(past group: GroupID, work: Int) {
        precondition(isUnderWay)
        cursor = GroupID(group.rawValue + 1)
        workLeft -= work
    }

    /// The cursor has passed the last group.
    mutating func endRound() {
        precondition(isUnderWay)
        cursor = needsAnotherRound ? .topology : nil
        needsAnotherRound = false
        guard !isUnderWay else { return }
        lastChange = 0
        lastChangeEverywhere = 0
        lastChangeByHost = [:]
        refreshed = [:]
    }
}
