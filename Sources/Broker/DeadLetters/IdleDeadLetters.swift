import Gateway
import Primitives

/// Finds the blocked dead letters of which no copy can still reach a target. Only those may be edited by an operator.
///
/// A letter is *in doubt* if an earlier forwarder had it, or if its target's session was lost before the answer. The
/// doubt ends when the target refuses a letter. A target stores letters in order, so it has none of the later ones, and
/// from then on it refuses the copies of earlier forwarders.
struct IdleDeadLetters {
    private var unreported = RangeSet<UInt64>()
    /// The letters that would be idle if they were not in doubt.
    private var doubted = RangeSet<UInt64>()
    /// No letter with a higher delivery number is in doubt.
    private var lastInDoubt: UInt64 = 0
    /// The targets that have refused a letter since their last session was lost.
    private var refusingTargets: Set<GroupID> = []

    /// - Parameter target: the queue whose answer was lost; nil for a letter of an earlier forwarder.
    mutating func doubt(_ number: UInt64, at target: GroupID? = nil) {
        lastInDoubt = max(lastInDoubt, number)
        if let target { refusingTargets.remove(target) }
    }

    mutating func noteRefusal(by target: GroupID, waiting: [GroupID: RangeSet<UInt64>]) {
        guard refusingTargets.insert(target).inserted, let candidates = waiting[target] else { return }
        var cleared = doubted.intersection(candidates)
        for (other, numbers) in waiting where !refusingTargets.contains(other) { cleared.subtract(numbers) }
        doubted.subtract(cleared)
        unreported.formUnion(cleared)
    }

    /// Adds a blocked letter that has left this node's memory.
    /// - Parameter targets: the queues that it waits for; nil if its route is unknown.
    mutating func insert(_ number: UInt64, waitingFor targets: [GroupID]?) {
        if number > lastInDoubt || targets?.allSatisfy(refusingTargets.contains) == true {
            unreported.insert(number)
        } else {
            doubted.insert(number)
        }
    }

    /// Removes letters that are fetched again or have been recalled.
    mutating func remove(_ numbers: Range<UInt64>) {
        unreported.remove(contentsOf: numbers)
        doubted.remove(contentsOf: numbers)
    }

    mutating func takeUnreported() -> RangeSet<UInt64> {
        defer { unreported = RangeSet() }
        return unreported
    }
}
