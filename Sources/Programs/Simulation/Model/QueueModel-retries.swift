import QuorumQueue

/// The model's state of back-offs and refused dead letters.
struct RetryRecords {
    var backOffEnd: UInt64 = 0
    /// The last refused dead letter of each session, until the session has heard of the refusal.
    var refusedDeadLetters: [SessionID: UInt64] = [:]

    mutating func noteHeard(by session: SessionID, through sequence: UInt64) {
        if let refused = refusedDeadLetters[session], refused <= sequence { refusedDeadLetters[session] = nil }
    }
}

// The invariants of retries: they keep their order, and a poison message is given up.
extension QueueModel {
    func isPoisonCandidate(_ message: Message) -> Bool { rules.deliveryLimit.map { message.losses > $0 / 2 } ?? false }

    mutating func noteLoss(of position: UInt64) {
        guard var message = live[position] else { return }
        if let limit = rules.deliveryLimit {
            if isPoisonCandidate(message) { message.failures = max(message.failures, limit / 2) }
            message.lossesUnderLimit += 1
        }
        message.losses += 1
        live[position] = message
    }

    private func isPaused(_ consumer: Consumer) -> Bool {
        consumer.poisonCandidate.map { $0.until > time && consumer.held[$0.number] != nil } ?? false
    }

    var attachedConsumers: [Consumer] {
        consumers.filter { $0.key.number != 0 && $0.value.isAttached && !$0.value.takesDeadLetters }.map(\.value)
    }

    /// Whether the order of retries matters to the queue's only consumer.
    var servesOneAtATime: Bool {
        let attached = attachedConsumers
        guard attached.count == 1, let onlyConsumer = attached.first else { return false }
        return onlyConsumer.prefetch == 1 || onlyConsumer.creditLimit.map { $0 <= onlyConsumer.nextNumber } ?? false
    }

    /// Returns the invariant that forbids deliveries to a consumer, despite its free capacity.
    func violation(ifDeliveringTo consumer: Consumer) -> String? {
        if isPaused(consumer) { return "one suspect at a time" }
        guard retries.backOffEnd > time else { return nil }
        let backedOffCount = live.values.count { $0.isBackedOff && $0.due > time && $0.reservation == nil }
        return backedOffCount > 0 && (rules.singleActiveConsumer || servesOneAtATime) ? "ordered retries" : nil
    }

    mutating func checkRetry(of message: Message, number: UInt64, to id: ConsumerID) {
        guard let consumer = consumers[id] else { return }
        if let invariant = violation(ifDeliveringTo: consumer) {
            fail(invariant, "\(id) was given message \(message.stamp.message) while it had to wait")
        }
        if let limit = rules.deliveryLimit, Int(message.lossesUnderLimit) >= Int(limit) + 2 {
            fail("poison messages", "message \(message.stamp.message) outlived \(message.losses) consumers")
        }
        if isPoisonCandidate(message), consumer.poisonCandidate.flatMap({ consumer.held[$0.number] }) == nil {
            let end = time + QueueRules.isolationTime
            consumers[id]?.poisonCandidate = (number, end)
        }
    }

    /// Checks that a dead letter does not overtake a refused one.
    ///
    /// - Returns: whether the dead letter had to be refused to keep that order.
    mutating func checkDeadLetterOrder(
        _ options: PublishOptions, _ session: SessionID, _ sequence: UInt64, isRefused: Bool
    ) -> Bool {
        guard options.isDeadLetter, rules.overflow == .rejectPublish else { return false }
        let isBehindRefusal = retries.refusedDeadLetters[session] != nil
        if isRefused {
            retries.refusedDeadLetters[session] = sequence
        } else if isBehindRefusal {
            fail("ordered retries", "a dead letter of \(session) overtook a refused one")
        }
        return isBehindRefusal
    }
}
