import Primitives
import QuorumQueue

// Messages that come back from consumers, and dead letters that their consumer cannot publish.
extension ReferenceModel {
    func isPoisonCandidate(_ message: Message) -> Bool {
        rules.deliveryLimit.map { message.history.losses > $0 / 2 } ?? false
    }

    /// Requeues the messages of lost consumers. A consumer's possible poison messages count as failed; if it held none,
    /// its oldest message does.
    mutating func requeueFromLostConsumers(
        _ numbers: ClosedRange<UInt64> = 0...UInt64.max, by matches: (ConsumerID) -> Bool
    ) {
        let left = messages.filter { $0.holder.map(matches) == true && numbers.contains($0.number) }
        var failed: Set<MessageID> = []
        for (holder, held) in Dictionary(grouping: left, by: \.holder) {
            if version < 2 || holder?.number == 0 {
                failed.formUnion(held.map(\.id))
            } else if let oldest = held.min(by: { $0.number < $1.number }), oldest.history.death == nil {
                failed.formUnion(
                    held.contains(where: isPoisonCandidate) ? held.filter(isPoisonCandidate).map(\.id) : [oldest.id])
                noteLoss(of: Set(held.map(\.id)))
            }
        }
        let all = Set(left.map(\.id))
        release(failed: failed) { all.contains($0.id) }
        requeue(.failed) { failed.contains($0.id) }
        requeue(.unused) { all.contains($0.id) }
    }

    private mutating func noteLoss(of ids: Set<MessageID>) {
        guard version >= 6 else { return }
        for at in messages.indices where ids.contains(messages[at].id) {
            if let limit = rules.deliveryLimit, isPoisonCandidate(messages[at]) {
                messages[at].history.deliveryCount = max(messages[at].history.deliveryCount, limit / 2)
            }
            if messages[at].history.losses < .max { messages[at].history.losses += 1 }
        }
    }

    /// Requeues messages in the order in which each consumer received them.
    mutating func takeBack(_ reason: ReturnReason, until due: UInt64? = nil, where matches: (Message) -> Bool) {
        release(where: matches)
        requeue(reason, until: due, where: matches)
    }

    private mutating func requeue(_ reason: ReturnReason, until due: UInt64? = nil, where matches: (Message) -> Bool) {
        let waiting = heads
        var returned: [(holder: ConsumerID, number: UInt64, id: MessageID)] = []
        for at in messages.indices where matches(messages[at]) {
            guard let holder = messages[at].holder else { continue }
            returned.append((holder, messages[at].number, messages[at].id))
            holds[holder, default: 0] -= 1
            messages[at].holder = nil
            messages[at].isReturned = true
            messages[at].history.redelivered = true
            if version >= 4 && messages[at].history.death != nil { continue }
            messages[at].history.acquiredCount += 1
            if reason.isFailure { messages[at].history.deliveryCount += 1 }
        }
        returned.sort {
            ($0.holder.session, $0.holder.number, $0.number) < ($1.holder.session, $1.holder.number, $1.number)
        }
        let isDead = Set(messages.filter { $0.history.death != nil }.map(\.id))
        dead = returned.map(\.id).filter(isDead.contains) + dead
        settleReturned(returned.map(\.id), reason, until: due)
        join(returned.map(\.id), behind: waiting)
    }

    /// Dead-letters or delays requeued messages as the rules require, in the order of their delivery numbers.
    mutating func settleReturned(_ ids: [MessageID], _ reason: ReturnReason, until due: UInt64?) {
        for id in ids {
            guard let at = messages.firstIndex(where: { $0.id == id }), messages[at].history.death == nil else {
                continue
            }
            let failures = messages[at].history.deliveryCount
            if let limit = rules.deliveryLimit, failures > limit {
                deadLetter(at, .deliveryLimit)
            } else if let due {
                if due > now { messages[at].due = due }
            } else if rules.delayedRetry == .all || rules.delayedRetry == (reason.isFailure ? .failed : .returned) {
                let delay = min(
                    rules.delayedRetryMin * UInt64(max(1, failures)), rules.delayedRetryMax ?? rules.delayedRetryMin)
                messages[at].due = now + delay
            }
        }
    }

    mutating func revive() {
        let waiting = heads
        for at in messages.indices where dead.contains(messages[at].id) {
            if version >= 4, messages[at].history.death == .rejected { messages[at].history.redelivered = true }
            messages[at].history.death = nil
            messages[at].history.deliveryCount = 0
            messages[at].history.losses = 0
            messages[at].holdsGroup = false
            messages[at].isReturned = true
        }
        join(dead, behind: waiting)
        dead = []
    }

    /// The blocked dead letters in excess of their consumer's prefetch.
    var excessDeadLetters: (count: Int, bytes: Int) {
        guard let id = deadConsumer, let consumer = sessions[id.session]?.consumers[id.number] else { return (0, 0) }
        let count = max(0, consumer.blocked.count - consumer.prefetch)
        return (count, consumer.blocked.bytes / max(1, consumer.blocked.count) * count)
    }

    mutating func recallBlockedDeadLetters() {
        guard let id = deadConsumer, sessions[id.session]?.consumers[id.number]?.blocked.count != 0 else { return }
        takeBack(.unused) { $0.holder == id }
        effects.append(.consumerGone(id))
        detach(id)
    }

    mutating func reread(_ numbers: ClosedRange<UInt64>, of id: ConsumerID, numberedFrom first: UInt64) {
        let held = messages.filter { id == deadConsumer && $0.holder == id && numbers.contains($0.number) }
        for message in held.sorted(by: { $0.number < $1.number }) {
            let copy = Delivery(
                consumer: ConsumerID(session: id.session, number: 0),
                firstNumber: first + message.number - numbers.lowerBound, index: message.id.index,
                firstOrdinal: message.id.ordinal, count: 1, history: message.history)
            effects.append(.deliver(copy))
        }
    }
}
