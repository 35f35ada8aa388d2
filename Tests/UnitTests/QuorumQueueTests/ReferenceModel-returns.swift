import Primitives
import QuorumQueue

// Messages that come back from consumers, and dead letters that their consumer cannot publish.
extension ReferenceModel {
    func isPoisonCandidate(_ message: Message) -> Bool {
        rules.deliveryLimit.map { message.deliveryRecord.losses > $0 / 2 } ?? false
    }

    /// Requeues the messages of lost consumers. A consumer's possible poison messages count as failed; if it held none,
    /// its oldest message does.
    mutating func requeueFromLostConsumers(
        _ numbers: ClosedRange<UInt64> = 0...UInt64.max, by matches: (ConsumerID) -> Bool
    ) {
        let orphanedMessages = messages.filter { $0.holder.map(matches) == true && numbers.contains($0.number) }
        var failed: Set<MessageID> = []
        for (holder, held) in Dictionary(grouping: orphanedMessages, by: \.holder) {
            if version < 2 || holder?.number == 0 {
                failed.formUnion(held.map(\.id))
            } else if let oldest = held.min(by: { $0.number < $1.number }), oldest.deliveryRecord.death == nil {
                failed.formUnion(
                    held.contains(where: isPoisonCandidate) ? held.filter(isPoisonCandidate).map(\.id) : [oldest.id])
                countConsumerLoss(of: Set(held.map(\.id)))
            }
        }
        let all = Set(orphanedMessages.map(\.id))
        release(failed: failed) { all.contains($0.id) }
        requeue(.failed) { failed.contains($0.id) }
        requeue(.unused) { all.contains($0.id) }
    }

    private mutating func countConsumerLoss(of ids: Set<MessageID>) {
        guard version >= 6 else { return }
        for at in messages.indices where ids.contains(messages[at].id) {
            if let limit = rules.deliveryLimit, isPoisonCandidate(messages[at]) {
                messages[at].deliveryRecord.deliveryCount = max(messages[at].deliveryRecord.deliveryCount, limit / 2)
            }
            if messages[at].deliveryRecord.losses < .max { messages[at].deliveryRecord.losses += 1 }
        }
    }

    /// Requeues messages in the order in which each consumer received them.
    mutating func releaseAndRequeue(_ reason: ReturnReason, until due: UInt64? = nil, where matches: (Message) -> Bool)
    {
        release(where: matches)
        requeue(reason, until: due, where: matches)
    }

    private mutating func requeue(_ reason: ReturnReason, until due: UInt64? = nil, where matches: (Message) -> Bool) {
        let previousHeads = groupHeads
        var returned: [(holder: ConsumerID, number: UInt64, id: MessageID)] = []
        for at in messages.indices where matches(messages[at]) {
            guard let holder = messages[at].holder else { continue }
            returned.append((holder, messages[at].number, messages[at].id))
            unackedCounts[holder, default: 0] -= 1
            messages[at].holder = nil
            messages[at].isReturned = true
            messages[at].deliveryRecord.redelivered = true
            if version >= 4 && messages[at].deliveryRecord.death != nil { continue }
            messages[at].deliveryRecord.acquiredCount += 1
            if reason.isFailure { messages[at].deliveryRecord.deliveryCount += 1 }
        }
        returned.sort {
            ($0.holder.session, $0.holder.number, $0.number) < ($1.holder.session, $1.holder.number, $1.number)
        }
        let deadLetterIDs = Set(messages.filter { $0.deliveryRecord.death != nil }.map(\.id))
        waitingDeadLetters = returned.map(\.id).filter(deadLetterIDs.contains) + waitingDeadLetters
        deadLetterOrDelay(returned.map(\.id), reason, until: due)
        addToRotation(returned.map(\.id), behind: previousHeads)
    }

    /// Dead-letters or delays requeued messages as the rules require, in the order of their delivery numbers.
    mutating func deadLetterOrDelay(_ ids: [MessageID], _ reason: ReturnReason, until due: UInt64?) {
        for id in ids {
            guard let at = messages.firstIndex(where: { $0.id == id }), messages[at].deliveryRecord.death == nil else {
                continue
            }
            let failures = messages[at].deliveryRecord.deliveryCount
            if let limit = rules.deliveryLimit, failures > limit {
                deadLetter(at, .deliveryLimit)
            } else if let due {
                if due > now { messages[at].due = due }
            } else if rules.delayedRetry == .all || rules.delayedRetry == (reason.isFailure ? .failed : .returned) {
                let delay = min(
                    rules.delayedRetryMin * UInt64(max(1, failures)), rules.delayedRetryMax ?? rules.delayedRetryMin)
                messages[at].due = now + delay
            }
            expireIfRequeuedTooLate(id)
        }
    }

    private mutating func expireIfRequeuedTooLate(_ id: MessageID) {
        guard version >= 9, let at = messages.firstIndex(where: { $0.id == id }),
            messages[at].deliveryRecord.death == nil, messages[at].due == nil, messages[at].expiry ?? .max <= now
        else { return }
        deadLetter(at, .expired)
    }

    mutating func requeueDeadLetters() {
        let previousHeads = groupHeads
        for at in messages.indices where waitingDeadLetters.contains(messages[at].id) {
            if version >= 4, messages[at].deliveryRecord.death == .rejected {
                messages[at].deliveryRecord.redelivered = true
            }
            messages[at].deliveryRecord.death = nil
            messages[at].deliveryRecord.deliveryCount = 0
            messages[at].deliveryRecord.losses = 0
            messages[at].blocksGroup = false
            messages[at].isReturned = true
        }
        addToRotation(waitingDeadLetters, behind: previousHeads)
        waitingDeadLetters = []
    }

    /// The blocked dead letters in excess of their consumer's prefetch.
    var excessDeadLetters: (count: Int, bytes: Int) {
        guard let id = deadLetterConsumer, let consumer = sessions[id.session]?.consumers[id.number] else {
            return (0, 0)
        }
        let count = max(0, consumer.blocked.count - consumer.prefetch)
        return (count, consumer.blocked.bytes / max(1, consumer.blocked.count) * count)
    }

    mutating func recallBlockedDeadLetters() {
        guard let id = deadLetterConsumer, sessions[id.session]?.consumers[id.number]?.blocked.count != 0 else {
            return
        }
        releaseAndRequeue(.unused) { $0.holder == id }
        effects.append(.consumerGone(id))
        detach(id)
    }

    mutating func reread(_ numbers: ClosedRange<UInt64>, of id: ConsumerID, numberedFrom first: UInt64) {
        let held = messages.filter { id == deadLetterConsumer && $0.holder == id && numbers.contains($0.number) }
        for message in held.sorted(by: { $0.number < $1.number }) {
            let copy = Delivery(
                consumer: ConsumerID(session: id.session, number: 0),
                firstNumber: first + message.number - numbers.lowerBound, index: message.id.index,
                firstOrdinal: message.id.ordinal, count: 1, deliveryRecord: message.deliveryRecord)
            effects.append(.deliver(copy))
        }
    }
}
