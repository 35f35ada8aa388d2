import QuorumQueue

// The assignment of messages to consumers.
extension ReferenceModel {
    var attached: [Consumer] {
        sessions.values.flatMap { $0.consumers.values.filter { $0.attached && !$0.takesDeadLetters } }
    }

    mutating func attach(_ id: ConsumerID, _ options: ConsumerOptions) -> ConsumerRefusal? {
        if sessions[id.session]?.consumers[id.number] != nil { return .duplicate }
        if options.takesDeadLetters {
            if let old = deadLetterConsumer {
                guard sessions[old.session]?.suspended == true else { return .exclusive }
                releaseAndRequeue(.unused) { $0.holder == old }
                detach(old)
            }
            deadLetterConsumer = id
        } else if attached.contains(where: \.exclusive) || options.exclusive && !attached.isEmpty {
            guard version >= 2, detachSuspendedConsumers() else { return .exclusive }
        }
        sessions[id.session]?.consumers[id.number] = Consumer(
            prefetch: options.prefetch == 0 ? 2_000 : Int(options.prefetch), priority: options.priority,
            exclusive: options.exclusive, attached: true, takesDeadLetters: options.takesDeadLetters,
            autoAck: options.autoAck, creditLimit: options.usesCredit ? 0 : nil)
        addToRoundRobin(id)
        return nil
    }

    /// Detaches all consumers if all of them are suspended. Returns whether it did.
    mutating func detachSuspendedConsumers() -> Bool {
        var suspendedConsumers: [ConsumerID] = []
        for (id, session) in sessions.sorted(by: { $0.key < $1.key }) {
            for (number, consumer) in session.consumers.sorted(by: { $0.key < $1.key })
            where consumer.attached && !consumer.takesDeadLetters {
                guard session.suspended else { return false }
                suspendedConsumers.append(ConsumerID(session: id, number: number))
            }
        }
        requeueFromLostConsumers { suspendedConsumers.contains($0) }
        for id in suspendedConsumers {
            effects.append(.consumerGone(id))
            detach(id)
        }
        return true
    }

    mutating func detach(_ id: ConsumerID) {
        sessions[id.session]?.consumers[id.number]?.attached = false
        roundRobinOrder.removeAll { $0 == id }
        if active == id { active = nil }
        if deadLetterConsumer == id { deadLetterConsumer = nil }
        released(id)
    }

    mutating func released(_ id: ConsumerID) {
        addToRoundRobin(id)
        if id.number != 0, let consumer = sessions[id.session]?.consumers[id.number], !consumer.attached,
            consumer.reclaimedThrough == 0, held(id) == 0
        {
            sessions[id.session]?.consumers[id.number] = nil
        }
    }

    func held(_ id: ConsumerID) -> Int { unackedCounts[id] ?? 0 }

    func isEligible(_ id: ConsumerID) -> Bool {
        guard let session = sessions[id.session], let consumer = session.consumers[id.number] else { return false }
        if let poisonCandidate = consumer.poisonCandidate,
            messages.contains(where: { $0.holder == id && $0.number == poisonCandidate })
        {
            return false
        }
        return consumer.attached && !session.suspended && held(id) < consumer.prefetch + consumer.blocked.count
            && consumer.next <= consumer.creditLimit ?? .max
    }

    mutating func addToRoundRobin(_ id: ConsumerID) {
        if isEligible(id) && !roundRobinOrder.contains(id) && id != active && id != deadLetterConsumer {
            roundRobinOrder.append(id)
        }
    }

    mutating func get(_ id: SessionID, _ sequence: UInt64, isOperator: Bool) {
        guard hasMessage() && mayDeliver || isOperator && readyCount > 0 else { return record(.getEmpty, id, sequence) }
        if sessions[id]?.consumers[0] == nil {
            sessions[id]?.consumers[0] = Consumer(prefetch: 0, priority: 0, exclusive: false, attached: false)
        }
        let number = sessions[id]?.consumers[0]?.next ?? 0
        deliver(to: ConsumerID(session: id, number: 0), isOperator: isOperator)
        let delivery = effects.removeLast()
        if version >= 8 { expire() }
        record(.got(number: number, remaining: UInt64(readyCount)), id, sequence)
        effects.append(delivery)
    }

    mutating func peek(skipped: Int, count: Int, _ id: SessionID, _ sequence: UInt64) {
        // List the messages in delivery order.
        var order: [Int] = []
        var copy = self
        while order.count < skipped + count, let at = copy.nextAssigned {
            copy.moveToEndOfRotation(serving: at)
            copy.messages[at].holder = ConsumerID(session: id, number: 0)
            order.append(at)
        }
        let total = readyCount
        let shown = order.dropFirst(skipped)
        let remaining = max(0, total - skipped) - shown.count
        record(.shown(count: UInt64(shown.count), remaining: UInt64(remaining)), id, sequence)
        for at in order where !groupingState.hasGroups { messages[at].isReturned = true }
        guard !shown.isEmpty else { return }
        if sessions[id]?.consumers[0] == nil {
            sessions[id]?.consumers[0] = Consumer(prefetch: 0, priority: 0, exclusive: false, attached: false)
        }
        for at in shown {
            let number = sessions[id]?.consumers[0]?.next ?? 0
            sessions[id]?.consumers[0]?.next += 1
            effects.append(
                .deliver(
                    Delivery(
                        consumer: ConsumerID(session: id, number: 0), firstNumber: number,
                        index: messages[at].id.index, firstOrdinal: messages[at].id.ordinal, count: 1,
                        deliveryRecord: messages[at].deliveryRecord)))
        }
    }

    func priority(_ id: ConsumerID) -> Int32 { sessions[id.session]?.consumers[id.number]?.priority ?? 0 }

    mutating func serve() {
        if rules.singleActiveConsumer { return deliverToActiveConsumer() }
        while hasMessage(), mayDeliver, let id = popNextConsumer() {
            guard isEligible(id) else { continue }
            deliver(to: id)
            addToRoundRobin(id)
        }
    }

    mutating func popNextConsumer() -> ConsumerID? {
        guard let highest = roundRobinOrder.map(priority).max(),
            let at = roundRobinOrder.firstIndex(where: { priority($0) == highest })
        else { return nil }
        return roundRobinOrder.remove(at: at)
    }

    /// The next message without a group, or the next of those that `matches` picks.
    func front(where matches: (Message) -> Bool = { _ in true }) -> Int? {
        let ready = messages.indices.filter { messages[$0].isReady && messages[$0].group == 0 && matches(messages[$0]) }
        guard let highest = ready.map({ messages[$0].priority }).max() else { return nil }
        let first = ready.filter { messages[$0].priority == highest }
        // From version 3 on, a delayed message that is due no longer goes ahead of earlier messages.
        return version < 3 ? first.first { messages[$0].isReturned } ?? first.first : first.first
    }

    /// Expires overdue messages, and returns whether any message can be delivered.
    mutating func hasMessage() -> Bool {
        expire(before: now)
        return messages.contains { $0.isReady && $0.group == 0 } || groupHeads.keys.contains { isEligible(group: $0) }
    }

    func hasHigherPriorityConsumer(_ id: ConsumerID) -> Bool {
        !rules.isClassic && roundRobinOrder.contains { priority($0) > priority(id) && isEligible($0) }
    }

    mutating func deliverToActiveConsumer() {
        if let id = active, sessions[id.session]?.suspended == true {
            guard roundRobinOrder.contains(where: isEligible) else { return }
            active = nil
            if version >= 9, messages.contains(where: { $0.holder == id }),
                let next = sessions[id.session]?.consumers[id.number]?.next
            {
                sessions[id.session]?.consumers[id.number]?.reclaimedThrough = next - 1
                effects.append(.reclaimed(id, through: next - 1))
            }
            requeueFromLostConsumers { $0 == id }
        }
        while hasMessage() {
            activate()
            guard let id = active, isEligible(id), !hasHigherPriorityConsumer(id), mayDeliver else { break }
            deliver(to: id)
        }
        activateWithoutMessage()
    }

    mutating func activate() {
        if let id = active, held(id) == 0 && hasHigherPriorityConsumer(id) {
            active = nil
            addToRoundRobin(id)
        }
        while active == nil, let id = popNextConsumer() { if isEligible(id) { active = id } }
    }

    /// - Returns: whether a parked message has freed its group.
    mutating func deliverDeadLetters() -> Bool {
        var hasFreed = false
        while let id = deadLetterConsumer, isEligible(id), let first = waitingDeadLetters.first,
            let at = messages.firstIndex(where: { $0.id == first })
        {
            waitingDeadLetters.removeFirst()
            if messages[at].blocksGroup { hasFreed = true }
            messages[at].blocksGroup = false
            deliver(at, to: id)
        }
        return hasFreed
    }

    mutating func deliver(to id: ConsumerID, isOperator: Bool = false) {
        guard let at = nextAssigned else { return }
        if !isOperator { for group in Set([0, messages[at].group]) { spendToken(group) } }
        moveToEndOfRotation(serving: at)
        deliver(at, to: id)
    }

    mutating func deliver(_ at: Int, to id: ConsumerID) {
        guard let number = sessions[id.session]?.consumers[id.number]?.next else { return }
        sessions[id.session]?.consumers[id.number]?.next += 1
        if id != deadLetterConsumer && isPoisonCandidate(messages[at]) {
            sessions[id.session]?.consumers[id.number]?.poisonCandidate = number
        }
        messages[at].holder = id
        messages[at].number = number
        unackedCounts[id, default: 0] += 1
        effects.append(
            .deliver(
                Delivery(
                    consumer: id, firstNumber: number, index: messages[at].id.index,
                    firstOrdinal: messages[at].id.ordinal, count: 1, deliveryRecord: messages[at].deliveryRecord)))
    }

    mutating func seal(_ conditions: SealConditions) -> Outcome {
        let autoAckConsumers = Set(
            sessions.flatMap { id, session in
                session.consumers.filter(\.value.autoAck).map {
                    ConsumerID(session: id, number: $0.key)
                }
            })
        let needed = messages.count { message in
            guard let holder = message.holder else { return true }
            if conditions.contains(.ignoringHeld) { return message.deliveryRecord.death != nil }
            return version >= 4 || !autoAckConsumers.contains(holder)
        }
        let deadLetters = rules.hasDeadLetterExchange ? messages.count { $0.deliveryRecord.death != nil } : 0
        let (ready, others) =
            conditions.contains(.ifEmpty)
            ? (readyCount, needed - readyCount) : (0, conditions.contains(.ifDeadLettersForwarded) ? deadLetters : 0)
        let consumers = conditions.contains(.ifUnused) ? attached.count : 0
        guard ready + others + consumers == 0 else {
            return .inUse(ready: UInt64(ready), others: UInt64(others), consumers: UInt64(consumers))
        }
        isSealed = true
        return .sealed(ready: UInt64(readyCount))
    }
}
