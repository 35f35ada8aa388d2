import Primitives
import QuorumQueue
import Topology

// Requeues the unsettled deliveries of a subscription or a channel that ends.
extension SubscriptionTable {
    /// Whether the channel has a consumer, or a delivery that it must settle.
    var holdsDeliveries: Bool { slots.contains { $0 != nil } }

    /// Ends a subscription at once, and requeues its unsettled deliveries without counting a failure.
    ///
    /// - Parameter keptTags: ranges of tags that open transactions are going to settle. The caller repeats the call
    ///   when those have ended.
    package func release(_ subscription: Subscription, keeping keptTags: [ClosedRange<UInt64>]) {
        if subscription.state == .active { stop(subscription) }
        // No client can settle the timed-out deliveries any more.
        unacked.take(tags: 1...UInt64.max, of: UnackedRing.expired) { _, _ in }
        guard self[slot: subscription.slot] === subscription else { return }
        // The messages of a stream or a deleted queue are not redelivered.
        let requeuedTags = subscription.session == nil ? [] : unacked.tags(of: subscription.slot)
        var runs: [ClosedRange<UInt64>] = []
        for tags in (1...unacked.next).subtracting(keptTags) {
            unacked.take(tags: tags, of: subscription.slot) { runs.append($1) }
        }
        revoked.insert(requeuedTags.filter { !unacked.isLive($0) })
        for numbers in runs { subscription.apply(.requeue(.unused), to: numbers) }
    }

    /// Whether a delivery in the range has gone back to its queue, so that a transaction can no longer remove it.
    package func wasRevoked(_ tags: ClosedRange<UInt64>) -> Bool { revoked.overlaps(tags, in: unacked) }

    /// Records that the queue has replaced this consumer with another and has requeued its messages.
    func noteReplaced(_ subscription: Subscription) {
        guard self[slot: subscription.slot] === subscription else { return }
        revoked.lateSettlements += 1
        revoked.insert(unacked.tags(of: subscription.slot))
    }

    /// Records that the queue has requeued the deliveries up to this number of the chosen subscriptions.
    func noteReclaimed(through last: UInt64, of isChosen: (Subscription) -> Bool) {
        var counts: [UInt32: Int] = [:]
        let tags = unacked.tags { slot, number in
            guard number <= last, self[slot: slot].map(isChosen) == true else { return false }
            counts[slot, default: 0] += 1
            return true
        }
        revoked.insert(tags)
        for case let subscription? in slots where isChosen(subscription) {
            subscription.noteReclaimed(through: last, held: counts[subscription.slot] ?? 0)
        }
    }

    /// Called before the client requeues deliveries, so that an open transaction that acknowledges one cannot commit.
    func revokeClaimed(in tags: ClosedRange<UInt64>, of subscription: Subscription?) {
        for claimed in channel.namedTransactions.claimedTags(in: tags) {
            revoked.insert(
                claimed.filter { tag in unacked.source(of: tag).map { $0 == subscription?.slot ?? $0 } ?? false })
        }
    }

    /// Requeues the unsettled deliveries of a channel that ends. Each message of a get counts as a failed delivery. For
    /// a consumer, the queue chooses the message that counts as failed.
    ///
    /// A consumer's messages are requeued by one command. One command for each run would fill several log entries, and
    /// the queue would deliver the first messages to this channel again.
    ///
    /// - Parameter isOrderly: the client or an operator closed the channel. This counts as no failure if the queue was
    ///   declared neither as a quorum queue nor with a delivery limit.
    func requeueAll(isOrderly: Bool) {
        unacked.restoreHeld()
        var requeuedSlots: Set<UInt32> = []
        var exemptByQueue: [String: Bool] = [:]
        func isExempt(_ subscription: Subscription) -> Bool {
            guard isOrderly else { return false }
            let result = exemptByQueue[subscription.queue] ?? hasOnlyDefaultLimit(subscription.queueRecord)
            exemptByQueue[subscription.queue] = result
            return result
        }
        for case let subscription? in slots where subscription.state != .getting {
            subscription.credit?.end()
            guard isExempt(subscription) else { continue }
            // This includes messages in flight, which the queue would count as failed when the session closes.
            requeuedSlots.insert(subscription.slot)
            subscription.requeue(1...CommandLimits.number, .unused)
        }
        for run in takeAll() {
            guard let subscription = self[slot: run.slot] else { continue }
            if subscription.state == .getting {
                subscription.apply(.requeue(isExempt(subscription) ? .unused : .failed), to: run.numbers)
            } else if requeuedSlots.insert(run.slot).inserted {
                subscription.requeue(run.numbers.lowerBound...CommandLimits.number, .lost)
            }
        }
    }

    /// Like `requeueAll`, but ends the subscriptions, and keeps the deliveries that a commit is about to settle.
    func requeueAllButHeld(isOrderly: Bool) {
        for subscription in consumers { stop(subscription) }
        // The queue counts one failed delivery per range, so adjacent runs are joined.
        var joinedRuns: [AcknowledgedRun] = []
        for run in takeAll().sorted(by: { ($0.slot, $0.numbers.lowerBound) < ($1.slot, $1.numbers.lowerBound) }) {
            if let last = joinedRuns.last, last.slot == run.slot, last.numbers.upperBound + 1 == run.numbers.lowerBound
            {
                joinedRuns[joinedRuns.count - 1].numbers = last.numbers.lowerBound...run.numbers.upperBound
            } else {
                joinedRuns.append(run)
            }
        }
        for run in joinedRuns {
            guard let subscription = self[slot: run.slot] else { continue }
            let isExempt = isOrderly && hasOnlyDefaultLimit(subscription.queueRecord)
            apply(.requeue(isExempt ? .unused : subscription.state == .getting ? .failed : .lost), to: run)
        }
    }

    private func hasOnlyDefaultLimit(_ queue: QueueRecord?) -> Bool {
        guard let queue, !queue.hasClassicRules else { return false }
        return queue.declaredType != .quorum && topology.effectiveArguments(of: queue)["delivery-limit"] == nil
    }
}

extension ClosedRange<UInt64> {
    /// Returns the parts of this range of tags that are in none of the others, in ascending order.
    package func subtracting(_ others: [ClosedRange<UInt64>]) -> [ClosedRange<UInt64>] {
        var parts = [ClosedRange<UInt64>]()
        var first = lowerBound
        for other in others.filter(overlaps).sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if first < other.lowerBound { parts.append(first...other.lowerBound - 1) }
            first = Swift.max(first, other.upperBound + 1)
        }
        return first <= upperBound ? parts + [first...upperBound] : parts
    }
}
