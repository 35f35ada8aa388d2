import Primitives

/// Tracks the unconfirmed publishes of a channel. Sequence numbers start at 1, as on the server.
package struct ConfirmWindow: Sendable {
    /// The number of the last publish; 0 before the first.
    package private(set) var lastSequence: UInt64 = 0
    /// All numbers up to here are settled.
    package private(set) var settledThrough: UInt64 = 0
    /// Settled flags of the numbers after `settledThrough`; the first is always false.
    private var settledFlags = Ring<Bool>()
    package private(set) var outstanding = 0
    /// The number of duplicate confirms, which are a bug of the server.
    package private(set) var repeated: UInt64 = 0

    package init() {}

    package mutating func next() -> UInt64 {
        lastSequence += 1
        outstanding += 1
        settledFlags.append(false)
        return lastSequence
    }

    /// Records a confirm, and appends the ranges that it settles to `runs`. Returns false if `tag` was never published.
    package mutating func settle(
        _ tag: UInt64, multiple: Bool, into runs: inout [ClosedRange<UInt64>]
    ) -> Bool {
        if multiple {
            let last = tag == 0 ? lastSequence : tag
            guard last <= lastSequence else { return false }
            if last <= settledThrough {
                if tag != 0 { repeated += 1 }
                return true
            }
            settleAll(through: last, into: &runs)
        } else {
            guard tag > 0 && tag <= lastSequence else { return false }
            guard tag > settledThrough, !settledFlags[Int(tag - settledThrough) - 1] else {
                repeated += 1
                return true
            }
            settledFlags[Int(tag - settledThrough) - 1] = true
            outstanding -= 1
            runs.append(tag...tag)
        }
        while settledFlags.first == true {
            settledFlags.popFirst()
            settledThrough += 1
        }
        return true
    }

    private mutating func settleAll(through last: UInt64, into runs: inout [ClosedRange<UInt64>]) {
        var start: UInt64?
        while settledThrough < last {
            let wasSettled = settledFlags.popFirst() == true
            settledThrough += 1
            if !wasSettled {
                outstanding -= 1
                if start == nil { start = settledThrough }
            } else if let first = start {
                runs.append(first...settledThrough - 1)
                start = nil
            }
        }
        if let first = start { runs.append(first...last) }
    }
}
