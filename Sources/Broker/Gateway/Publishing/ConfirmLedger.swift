import Primitives

/// The unconfirmed publishes of one channel in confirm mode, by publish number from 1.
///
/// A publish is answered when every queue it was routed to has answered. Complete publishes without a gap from the
/// oldest unconfirmed one are answered in ranges of equal outcome. The others are answered one by one.
package struct ConfirmLedger: Sendable {
    /// For each publish from `firstPendingTag` on, the number of queues yet to answer and the flags below.
    private var pending = Ring<UInt32>()
    private var firstPendingTag: UInt64 = 1
    /// The publishes in `pending` that were answered out of order.
    private var answeredCount = 0
    /// The unanswered publishes below `firstPendingTag`, moved out of `pending` so it can drop later answered ones.
    private var olderUnanswered: [UInt64: UInt32] = [:]
    private var completedOlder: [UInt64] = []
    /// Publishes that completed out of order since the last `drain`, in order of completion.
    private var completedOutOfOrder: [ClosedRange<UInt64>] = []
    private var isOldestComplete = false
    /// The number of publishes that were answered with `basic.ack`.
    package private(set) var confirmedCount: UInt64 = 0

    /// `pending` is compacted when it has more answered publishes than this, and they exceed seven eighths of it.
    private static let answeredLimit = 1_024
    private static let answeredFlag: UInt32 = 1 << 31
    /// Flag: at least one queue has stored the message.
    private static let stored: UInt32 = 1 << 30
    /// The position of a 3-bit field with the raw value of the first `PublishOutcome.Reason`, or 0.
    private static let reasonShift: UInt32 = 27
    private static let reasonMask: UInt32 = 7 << reasonShift
    private static let countMask: UInt32 = (1 << reasonShift) - 1

    package init() {}

    package var next: UInt64 { firstPendingTag + UInt64(pending.count) }
    package var unconfirmed: Int { pending.count - answeredCount + olderUnanswered.count }
    /// Every publish below this number is answered.
    package var oldest: UInt64 {
        olderUnanswered.isEmpty ? firstPendingTag : olderUnanswered.keys.min() ?? firstPendingTag
    }
    func isAnswered(_ tag: UInt64) -> Bool {
        tag < firstPendingTag && (olderUnanswered.isEmpty || olderUnanswered[tag] == nil)
    }
    package var hasAnswers: Bool { isOldestComplete || !completedOutOfOrder.isEmpty || !completedOlder.isEmpty }

    /// Records a publish routed to `targets` queues and returns its number. Without targets it is complete immediately.
    @discardableResult package mutating func publish(targets: Int) -> UInt64 {
        let tag = next
        pending.append(UInt32(targets))
        if targets == 0 { complete(tag...tag) }
        return tag
    }

    /// Makes an incomplete publish wait for one more answer.
    mutating func addTarget(to tag: UInt64) {
        invariant(
            tag + 1 == next && (pending.last ?? 0) & ConfirmLedger.countMask > 0,
            "only the newest publish gains a target, and only while it is incomplete")
        if tag >= firstPendingTag && tag < next {
            pending[Int(tag - firstPendingTag)] += 1
        } else {
            olderUnanswered[tag]? += 1
        }
    }

    /// Records one queue's answer to the publishes in `tags`.
    ///
    /// - Parameter isStored: false when the queue was deleted instead. A publish that no queue stored is unroutable.
    package mutating func applied(_ tags: ClosedRange<UInt64>, isStored: Bool = true) {
        invariant(tags.lowerBound > 0 && tags.upperBound < next, "a queue answers only publishes that were numbered")
        let flag = isStored ? ConfirmLedger.stored : 0
        if tags.lowerBound < firstPendingTag {
            applied(toOlder: tags.lowerBound...min(tags.upperBound, firstPendingTag - 1), flag)
        }
        var run: ClosedRange<UInt64>?
        for tag in tags where tag >= firstPendingTag && tag < next {
            let index = Int(tag - firstPendingTag)
            let state = pending[index]
            guard state & ConfirmLedger.countMask > 0 else { continue }
            pending[index] = (state - 1) | flag
            guard state & ConfirmLedger.countMask == 1 else { continue }
            if let openRun = run, openRun.upperBound + 1 == tag {
                run = openRun.lowerBound...tag
            } else {
                if let openRun = run { complete(openRun) }
                run = tag...tag
            }
        }
        if let openRun = run { complete(openRun) }
    }

    @inline(never)
    private mutating func applied(toOlder tags: ClosedRange<UInt64>, _ flag: UInt32) {
        for tag in tags {
            guard let state = olderUnanswered[tag], state & ConfirmLedger.countMask > 0 else { continue }
            olderUnanswered[tag] = (state - 1) | flag
            if state & ConfirmLedger.countMask == 1 { completedOlder.append(tag) }
        }
    }

    /// Marks the publish `tag` as refused. It is answered once all its queues have answered, with the first reason.
    package mutating func refuse(_ tag: UInt64, _ reason: PublishOutcome.Reason) {
        invariant(tag < next && !isAnswered(tag), "a publish is refused before it is answered")
        let isPending = tag >= firstPendingTag && tag < next
        guard let state = isPending ? pending[Int(tag - firstPendingTag)] : olderUnanswered[tag],
            state & ConfirmLedger.reasonMask == 0
        else { return }
        let refusedState = state | UInt32(reason.rawValue) << ConfirmLedger.reasonShift
        if isPending { pending[Int(tag - firstPendingTag)] = refusedState } else { olderUnanswered[tag] = refusedState }
    }

    private static func outcome(_ state: UInt32) -> PublishOutcome {
        if let reason = PublishOutcome.Reason(rawValue: UInt8((state & reasonMask) >> reasonShift)) {
            return .refused(reason)
        }
        return state & stored == 0 ? .unroutable : .stored
    }

    private mutating func complete(_ tags: ClosedRange<UInt64>) {
        if tags.lowerBound == firstPendingTag && olderUnanswered.isEmpty {
            isOldestComplete = true
        } else if let last = completedOutOfOrder.last, last.upperBound + 1 == tags.lowerBound {
            completedOutOfOrder[completedOutOfOrder.count - 1] = last.lowerBound...tags.upperBound
        } else {
            completedOutOfOrder.append(tags)
        }
    }

    package mutating func drain(_ emit: (ConfirmAnswer) -> Void) {
        invariant(answeredCount >= 0 && answeredCount <= pending.count, "the answered publishes are among the pending")
        for tag in completedOlder {
            if let state = olderUnanswered.removeValue(forKey: tag) { answerSingly(tag, state, emit) }
        }
        if !completedOlder.isEmpty { completedOlder = [] }
        // A cumulative answer would wrongly confirm the unanswered publishes below `firstPendingTag`.
        if olderUnanswered.isEmpty { drainFront(emit) }
        isOldestComplete = false
        guard !completedOutOfOrder.isEmpty else { return }
        for range in completedOutOfOrder where range.upperBound >= firstPendingTag {
            for tag in max(range.lowerBound, firstPendingTag)...range.upperBound {
                let index = Int(tag - firstPendingTag)
                guard pending[index] & ConfirmLedger.answeredFlag == 0 else { continue }
                answerSingly(tag, pending[index], emit)
                pending[index] |= ConfirmLedger.answeredFlag
                answeredCount += 1
            }
        }
        completedOutOfOrder.removeAll(keepingCapacity: true)
        if answeredCount > ConfirmLedger.answeredLimit && answeredCount > pending.count / 8 * 7 { dropAnswered() }
    }

    private mutating func answerSingly(_ tag: UInt64, _ state: UInt32, _ emit: (ConfirmAnswer) -> Void) {
        invariant(
            state & ConfirmLedger.countMask == 0, "a publish is answered only after all of its targets have answered")
        let outcome = ConfirmLedger.outcome(state)
        if outcome.isAck { confirmedCount += 1 }
        emit(ConfirmAnswer(tags: tag...tag, outcome: outcome))
    }

    /// Advances `firstPendingTag` past all answered publishes, and keeps the unanswered ones before it as stragglers.
    private mutating func dropAnswered() {
        while answeredCount > 0, let state = pending.popFirst() {
            if state & ConfirmLedger.answeredFlag == 0 {
                olderUnanswered[firstPendingTag] = state
            } else {
                answeredCount -= 1
            }
            firstPendingTag += 1
        }
    }

    private mutating func drainFront(_ emit: (ConfirmAnswer) -> Void) {
        // An answer is held back until it is known whether the next one covers it.
        var previous: ConfirmAnswer?
        while let state = pending.first, state & ConfirmLedger.countMask == 0 {
            let first = firstPendingTag
            repeat {
                pending.popFirst()
                firstPendingTag += 1
            } while pending.first == state
            guard state & ConfirmLedger.answeredFlag == 0 else {
                answeredCount -= Int(firstPendingTag - first)
                continue
            }
            var answer = ConfirmAnswer(
                tags: first...firstPendingTag - 1, outcome: ConfirmLedger.outcome(state),
                multiple: firstPendingTag - first > 1)
            if answer.isAck { confirmedCount += firstPendingTag - first }
            if var previous {
                previous.isCoveredByNext = previous.isAck == answer.isAck
                if previous.isCoveredByNext { answer.multiple = true }
                emit(previous)
            }
            previous = answer
        }
        if let previous { emit(previous) }
    }
}

/// Maps session sequence numbers to publish numbers for one channel and one queue. Consecutive pairs share a run, so a
/// channel that publishes to a single queue needs only one.
package struct PublishRuns: Sendable {
    private struct Run: Sendable {
        var sequence: UInt64
        var tag: UInt64
        var count: UInt64
    }

    private var runs = Ring<Run>()

    package init() {}

    package var isEmpty: Bool { runs.isEmpty }

    /// Sequence numbers must be appended in increasing order.
    package mutating func append(sequence: UInt64, tag: UInt64) {
        if let last = runs.last, last.sequence + last.count == sequence, last.tag + last.count == tag {
            runs[runs.count - 1].count += 1
        } else {
            beginRun(sequence: sequence, tag: tag)
        }
    }

    /// Out of line, so that `append` is small enough to be inlined into the path of every message.
    @inline(never)
    private mutating func beginRun(sequence: UInt64, tag: UInt64) {
        invariant(runs.last.map { sequence >= $0.sequence + $0.count } ?? true, "sequence numbers increase")
        runs.append(Run(sequence: sequence, tag: tag, count: 1))
    }

    /// Removes the entries up to sequence number `through`, and emits their publish numbers as ranges.
    package mutating func applied(through: UInt64, _ emit: (ClosedRange<UInt64>) -> Void) {
        while let first = runs.first, first.sequence <= through {
            let count = min(first.count, through - first.sequence + 1)
            emit(first.tag...first.tag + count - 1)
            if count == first.count {
                runs.popFirst()
            } else {
                runs[0] = Run(sequence: first.sequence + count, tag: first.tag + count, count: first.count - count)
            }
        }
    }

    /// The publish number of an unconfirmed sequence number.
    package func tag(of sequence: UInt64) -> UInt64? {
        let runIndex = (0..<runs.count).partitioningIndex { runs[$0].sequence + runs[$0].count > sequence }
        guard runIndex < runs.count, runs[runIndex].sequence <= sequence else { return nil }
        return runs[runIndex].tag + (sequence - runs[runIndex].sequence)
    }
}
