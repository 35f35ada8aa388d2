import Primitives
import QuorumQueue

extension QueueModel {
    /// Deduplicates a command, and returns how many of its trailing sequence numbers are new.
    mutating func accept(_ command: Command, _ cursor: inout BatchCursor, _ closed: inout [SessionID]) -> Int {
        guard let session = cursor.session, !cursor.isRefused, !command.isLeaderOnly else { return 0 }
        if isSealed && cursor.sequence + UInt64(command.count) > (sessions[session] ?? 0) + 1 {
            cursor.isRefused = true
            return 0
        }
        guard let last = sessions[session] else {
            guard command == .open, cursor.sequence == 1, openIfNew(session, &closed) else {
                cursor.isRefused = true
                return 0
            }
            sessions[session] = 1
            cursor.sequence = 2
            return 0
        }
        guard cursor.sequence <= last + 1 else {
            cursor.isRefused = true
            return 0
        }
        cursor.sequence += UInt64(command.count)
        guard cursor.sequence > last + 1 else { return 0 }
        sessions[session] = cursor.sequence - 1
        return Int(cursor.sequence - last - 1)
    }

    private mutating func openIfNew(_ session: SessionID, _ closed: inout [SessionID]) -> Bool {
        guard raiseIncarnation(session.gateway.node, to: session.incarnation, &closed) else { return false }
        let now = (session.incarnation.rawValue, session.number)
        if let before = highest[session.gateway], now <= (before.incarnation, before.number) { return false }
        highest[session.gateway] = (incarnation: now.0, number: now.1)
        return true
    }

    private mutating func raiseIncarnation(_ node: NodeID, to incarnation: Incarnation, _ closed: inout [SessionID])
        -> Bool
    {
        if let knownIncarnation = incarnations[node], knownIncarnation > incarnation { return false }
        if let knownIncarnation = incarnations[node], knownIncarnation < incarnation {
            closeReportedSessions(&closed) { $0.gateway.node == node && $0.incarnation < incarnation }
        }
        incarnations[node] = incarnation
        return true
    }

    mutating func perform(leaders command: Command, _ closed: inout [SessionID]) {
        switch command {
        case .gatewayDown(let node):
            for session in sessions.keys where session.gateway.node == node { suspended.insert(session) }
            active.suspended(node)
        case .gatewayUp(let node, let incarnation):
            if raiseIncarnation(node, to: incarnation, &closed) {
                suspended = suspended.filter { $0.gateway.node != node }
                overdue.formIntersection(suspended)
            }
        case .gatewayOverdue(let node): overdue.formUnion(suspended.filter { $0.gateway.node == node })
        case .gatewayExpired(let node): closeReportedSessions(&closed) { $0.gateway.node == node }
        case .detachUnknown(let consumer): fail("consumers", "\(consumer) was unknown")
        case .configure(let rules, let index):
            guard index >= rulesIndex else { return }
            rulesIndex = index
            if rules.limits != self.rules.limits { noteLimitsChanged() }
            self.rules = rules
            if !rules.singleActiveConsumer { active = ActiveConsumer() }
        case .setClockLead(let lead): work.clockLead = lead
        case .forgetKeys(let keptCount): forgetKeys(keeping: Int(keptCount))
        case .upgrade(let next): version = max(version, next)
        case .sealUnused:
            if !consumers.contains(where: { $0.key.number != 0 && $0.value.isAttached && !$0.value.takesDeadLetters }) {
                sealConditions = sealConditions ?? []
            }
        default: break
        }
    }

    /// Closes the sessions in `closed` that one leader command ends. Sessions opened after it stay in the list.
    private mutating func closeReportedSessions(_ closed: inout [SessionID], where isIntended: (SessionID) -> Bool) {
        let affectedSessions = closed.filter { sessions[$0] != nil && isIntended($0) }
        for session in affectedSessions { close(session) }
        closed.removeAll { affectedSessions.contains($0) }
    }

    private mutating func close(_ session: SessionID) {
        for number in consumersOf[session] ?? [] {
            let consumer = ConsumerID(session: session, number: number)
            requeueRemaining(by: consumer)
            detach(consumer)
        }
        sessions[session] = nil
        staged[session] = nil
        suspended.remove(session)
    }

    private mutating func detach(_ consumer: ConsumerID) {
        consumers[consumer]?.isAttached = false
        if let tag = consumers[consumer]?.tag, credit.attached[tag] == consumer { credit.attached[tag] = nil }
        if deadLetterConsumer == consumer { deadLetterConsumer = nil }
    }

    // MARK: Commands of sessions

    mutating func perform(_ command: Command, _ session: SessionID, get: Delivery?, isRefused: Bool) {
        func id(_ number: UInt32) -> ConsumerID { ConsumerID(session: session, number: number) }
        switch command {
        case .close: close(session)
        case .attach(let number, let options): if !isRefused { attach(id(number), options) }
        case .detach(let number): detach(id(number))
        case .holdsReclaimed(let number, let last, let count):
            guard let reclaimed = consumers[id(number)]?.reclaimed, reclaimed.through == last else { break }
            consumers[id(number)]?.reclaimed.count = min(reclaimed.count, Int(count))
        case .setPrefetch(let number, let prefetch): consumers[id(number)]?.prefetch = prefetch == 0 ? 2_000 : prefetch
        case .settle(let number, let numbers):
            let isAtMostOnce = consumers[id(number)].map { $0.isAutoAck && $0.creditLimit != nil } ?? false
            for position in removeHeld(numbers, from: id(number)) {
                end(position, as: live[position]?.death != nil ? .deadLettered : isAtMostOnce ? .dropped : .settled)
            }
        case .discard(let number, let numbers):
            for position in removeHeld(numbers, from: id(number)) { discard(position) }
        case .return(let number, let numbers, .lost): requeueRemaining(numbers, by: id(number))
        case .blocked(let number, let deadLetters): consumers[id(number)]?.blocked = deadLetters.count
        case .return(let number, let numbers, let reason):
            for position in removeHeld(numbers, from: id(number)) { requeue(position, reason) }
        case .postpone(let number, let numbers, let reason, let time):
            hasOptions = true
            let due = WallTime(milliseconds: time.milliseconds + work.clockLead)
            for position in removeHeld(numbers, from: id(number)) { requeue(position, reason, until: due) }
        case .annotate(let number, let numbers, let annotations): annotate(numbers, of: id(number), with: annotations)
        case .credit(let number, let limit, _): setCredit(limit, of: id(number))
        case .get, .take, .takeMore:
            let consumer = id(0)
            if consumers[consumer] == nil { attach(consumer, ConsumerOptions(prefetch: .max)) }
            let isOperator = if case .get = command { false } else { true }
            if let get { deliver(get, isLast: false, toOperator: isOperator) }
        case .purge: purge()
        case .purgeDeadLetters, .reviveDeadLetters: unpark(revives: command == .reviveDeadLetters)
        case .pause(let end):
            work.isUsed = true
            work.pausedUntil = end.milliseconds + (end == QueueMachine.indefinitely ? 0 : work.clockLead)
        default: break
        }
    }

    private mutating func attach(_ id: ConsumerID, _ options: ConsumerOptions) {
        var consumer = Consumer(prefetch: options.prefetch == 0 ? 2_000 : options.prefetch)
        consumer.priority = options.priority
        consumer.takesDeadLetters = options.takesDeadLetters
        consumer.isAutoAck = options.autoAck
        consumer.isExclusive = options.exclusive
        consumer.tag = options.tag
        if options.usesCredit {
            consumer.creditLimit = 0
            credit.attached[options.tag] = id
        }
        preempt(for: id, consumer)
        consumers[id] = consumer
        consumersOf[id.session, default: []].append(id.number)
        guard options.takesDeadLetters else { return }
        if let old = deadLetterConsumer {
            if !suspended.contains(old.session) { fail("dead letters", "\(id) took the place of \(old)") }
            requeueAll(of: old, .unused)
            detach(old)
        }
        deadLetterConsumer = id
    }

    /// Detaches the consumers of unreachable nodes that conflict with a new consumer, if either is exclusive.
    private mutating func preempt(for id: ConsumerID, _ consumer: Consumer) {
        guard id.number != 0, !consumer.takesDeadLetters else { return }
        let others = consumers.filter { $0.key.number != 0 && $0.value.isAttached && !$0.value.takesDeadLetters }
        guard consumer.isExclusive || others.contains(where: { $0.value.isExclusive }) else { return }
        for other in others.keys.sorted() {
            if !suspended.contains(other.session) {
                fail("exclusive consumers", "\(id) was attached in addition to \(other)")
            }
            requeueRemaining(by: other)
            detach(other)
        }
    }

    /// Checks that the queue meets the conditions of its deletion.
    mutating func seal(_ command: Command) {
        guard case .seal(let conditions) = command else { return }
        sealConditions = conditions
        if conditions.contains(.ifEmpty), let message = oldestRemainingMessage {
            fail("conditional deletions", "it was deleted as empty, but held message \(message.stamp.message)")
        }
    }

    /// Requeues the messages of a single active consumer on an unreachable node, if another consumer can take over.
    mutating func replaceSuspendedActive() {
        guard rules.singleActiveConsumer, let id = active.id, suspended.contains(id.session),
            consumers[id]?.isAttached ?? false, consumers.contains(where: { canTakeOver($0, $1) })
        else { return }
        requeueRemaining(by: id)
        active = ActiveConsumer()
    }

    /// Requeues what the queue has reclaimed from an unreachable consumer, and checks that it had the right to.
    mutating func reclaim(from id: ConsumerID, through last: UInt64) {
        let capacity = consumers.filter { canTakeOver($0, $1) }.values.reduce(0) { $0 + $1.capacity }
        let positions = removeHeld(1...last, from: id)
        consumers[id]?.reclaimed.through = last
        guard !positions.isEmpty else { return }
        let unexpired = positions.filter { live[$0]?.expiry ?? 0 > time }
        if !overdue.contains(id.session) || unexpired.count > capacity || unexpired.last != positions.last
            || positions.contains(where: { live[$0]?.group != 0 })
        {
            fail("held messages stay", "\(id) lost \(positions.count) messages, and others can take \(capacity)")
        }
        consumers[id]?.reclaimed.count += positions.count
        records.reclaimed[id.session.gateway.node, default: []].formUnion(
            positions.compactMap { live[$0]?.stamp.message })
        for position in positions { requeue(position, .unused, until: machine.time) }
    }

    private func canTakeOver(_ id: ConsumerID, _ consumer: Consumer) -> Bool {
        id.number != 0 && consumer.isAttached && !consumer.takesDeadLetters && !suspended.contains(id.session)
            && consumer.capacity > 0
    }

    private mutating func removeHeld(_ numbers: ClosedRange<UInt64>, from consumer: ConsumerID) -> [UInt64] {
        // A client's range may include deliveries that it does not hold.
        let held = consumers[consumer]?.held.keys.filter(numbers.contains).sorted() ?? []
        return held.compactMap { consumers[consumer]?.held.removeValue(forKey: $0) }
    }

    /// Requeues a lost consumer's messages. A failure counts for the suspected poison messages, or else for the oldest
    /// message. Every message from `basic.get` counts as failed.
    private mutating func requeueRemaining(_ numbers: ClosedRange<UInt64> = 1...UInt64.max, by consumer: ConsumerID) {
        if consumers[consumer]?.takesDeadLetters ?? false {
            return requeueAll(of: consumer, .unused)
        }
        let held = removeHeld(numbers, from: consumer)
        let candidates = Set(held.filter { live[$0].map(isPoisonCandidate) ?? false })
        let hasTriedAll = consumer.number == 0
        for position in held {
            if !hasTriedAll { noteLoss(of: position) }
            let hasFailed = hasTriedAll || (candidates.isEmpty ? position == held.first : candidates.contains(position))
            requeue(position, hasFailed ? .failed : .unused)
        }
    }

    private mutating func requeueAll(of consumer: ConsumerID, _ reason: ReturnReason) {
        for position in consumers[consumer]?.held.values.sorted() ?? [] { requeue(position, reason) }
        consumers[consumer]?.held = [:]
    }
}
