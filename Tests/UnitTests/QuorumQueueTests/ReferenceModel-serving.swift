import QuorumQueue

// The assignment of messages to consumers.
extension ReferenceModel {
    var attached: [Consumer] {
        sessions.values.flatMap { $0.consumers.values.filter { $0.attached && !$0.takesDeadLetters } }
    }

    mutating func attach(_ id: ConsumerID, _ options: ConsumerOptions) -> ConsumerRefusal? {
        if sessions[id.session]?.consumers[id.number] != nil { return .duplicate }
        if options.takesDeadLetters {
            if let old = deadConsumer {
                guard sessions[old.session]?.suspended == true else { return .exclusive }
                takeBack(.unused) { $0.holder == old }
                detach(old)
            }
            deadConsumer = id
        } else if attached.contains(where: \.exclusive) || options.exclusive && !attached.isEmpty {
            guard version >= 2, replaceSuspended() else { return .exclusive }
        }
        sessions[id.session]?.consumers[id.number] = Consumer(
            prefetch: options.prefetch == 0 ? 2_000 : Int(options.prefetch), priority: options.priority,
            exclusive: options.exclusive, attached: true, takesDeadLetters: options.takesDeadLetters,
            autoAck: options.autoAck, creditLimit: options.usesCredit ? 0 : nil)
        enlist(id)
        return nil
    }

    /// Detaches all consumers if all of them are suspended. Returns whether it did.
    mutating func replaceSuspended() -> Bool {
        var found: [ConsumerID] = []
        for (id, session) in sessions.sorted(by: { $0.key < $1.key }) {
            for (number, consumer) in session.consumers.sorted(by: { $0.key < $1.key })
            where consumer.attached && !consumer.takesDeadLetters {
                guard session.suspended else { return false }
                found.append(ConsumerID(session: id, number: number))
            }
        }
        requeueFromLostConsumers { found.contains($0) }
        for id in found {
            effects.append(.consumerGone(id))
            detach(id)
        }
        return true
    }

    mutating func detach(_ id: ConsumerID) {
        sessions[id.session]?.consumers[id.number]?.attached = false
        turn.removeAll { $0 == id }
        if active == id { active = nil }
        if deadConsumer == id { deadConsumer = nil }
        released(id)
    }

    mutating func released(_ id: ConsumerID) {
        enlist(id)
        if id.number != 0 && sessions[id.session]?.consumers[id.number]?.attached == false && held(id) == 0 {
            sessions[id.session]?.consumers[id.number] = nil
        }
    }

    func held(_ id: ConsumerID) -> Int { holds[id] ?? 0 }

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

    mutating func enlist(_ id: ConsumerID) {
        if isEligible(id) && !turn.contains(id) && id != active && id != deadConsumer { turn.append(id) }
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
        for at in order where !work.hasGroups { messages[at].isReturned = true }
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
                        history: messages[at].history)))
        }
    }

    func priority(_ id: ConsumerID) -> Int32 { sessions[id.session]?.consumers[id.number]?.priority ?? 0 }

    mutating func serve() {
        if rules.singleActiveConsumer { return serveActive() }
        while hasMessage(), mayDeliver, let id = takeTurn() {
            guard isEligible(id) else { continue }
            deliver(to: id)
            enlist(id)
        }
    }

    mutating func takeTurn() -> ConsumerID? {
        guard let highest = turn.map(priority).max(), let at = turn.firstIndex(where: { priority($0) == highest })
        else { return nil }
        return turn.remove(at: at)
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
        return messages.contains { $0.isReady && $0.group == 0 } || heads.keys.contains { isEligible(group: $0) }
    }

    func isOutranked(_ id: ConsumerID) -> Bool {
        !rules.isClassic && turn.contains { priority($0) > priority(id) && isEligible($0) }
    }

    mutating func serveActive() {
        if let id = active, sessions[id.session]?.suspended == true {
            guard turn.contains(where: isEligible) else { return }
            active = nil
            requeueFromLostConsumers { $0 == id }
        }
        while hasMessage() {
            activate()
            guard let id = active, isEligible(id), !isOutranked(id), mayDeliver else { break }
            deliver(to: id)
        }
        activateWithoutMessage()
    }

    mutating func activate() {
        if let id = active, held(id) == 0 && isOutranked(id) {
            active = nil
            enlist(id)
        }
        while active == nil, let id = takeTurn() { if isEligible(id) { active = id } }
    }

    /// - Returns: whether a parked message has freed its group.
    mutating func serveDead() -> Bool {
        var hasFreed = false
        while let id = deadConsumer, isEligible(id), let first = dead.first,
            let at = messages.firstIndex(where: { $0.id == first })
        {
            dead.removeFirst()
            if messages[at].holdsGroup { hasFreed = true }
            messages[at].holdsGroup = false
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
        if id != deadConsumer && isPoisonCandidate(messages[at]) {
            sessions[id.session]?.consumers[id.number]?.poisonCandidate = number
        }
        messages[at].holder = id
        messages[at].number = number
        holds[id, default: 0] += 1
        effects.append(
            .deliver(
                Delivery(
                    consumer: id, firstNumber: number, index: messages[at].id.index,
                    firstOrdinal: messages[at].id.ordinal, count: 1, history: messages[at].history)))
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
            if conditions.contains(.ignoringHeld) { return message.history.death != nil }
            return version >= 4 || !autoAckConsumers.contains(holder)
        }
        let deadLetters = rules.hasDeadLetterExchange ? messages.count { $0.history.death != nil } : 0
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
