import Primitives
import QuorumQueue

/// The reference model of a queue. It uses plain lists and dictionaries and handles one message at a time.
struct ReferenceModel {
    struct Message: Equatable {
        var id: MessageID
        var priority: UInt8 = 4
        var length = 0
        /// All times are in milliseconds.
        var expiry: UInt64?
        var deliveryRecord = DeliveryRecord()
        /// Whether the message is served before those that never left the queue.
        var isReturned = false
        /// The time until which the message is delayed.
        var due: UInt64?
        var holder: ConsumerID?
        var number: UInt64 = 0
        var annotations: [Annotation] = []
        var group: UInt32 = 0
        /// Whether the message is parked and still counts towards its group's concurrency limit.
        var blocksGroup = false

        var isInProgress: Bool { holder != nil && deliveryRecord.death == nil }
        var countsTowardsConcurrency: Bool { isInProgress || blocksGroup || due != nil && deliveryRecord.redelivered }
        var isReady: Bool { holder == nil && due == nil && deliveryRecord.death == nil }
    }
    struct Consumer {
        var prefetch: Int
        var priority: Int32
        var exclusive: Bool
        var attached: Bool
        var takesDeadLetters = false
        var autoAck = false
        var next: UInt64 = 1
        var reclaimedThrough: UInt64 = 0
        /// The highest delivery number that the consumer may receive; nil unless it uses credit.
        var creditLimit: UInt64?
        var blocked = BlockedDeadLetters()
        /// The delivery number of the last possible poison message that the consumer received.
        var poisonCandidate: UInt64?
    }
    struct Session {
        var last: UInt64 = 1
        var lowWater: UInt64 = 0
        var outcomes: [UInt64: Outcome] = [:]
        var suspended = false
        var consumers: [UInt32: Consumer] = [:]
    }

    var version: UInt32 = 1
    var isSealed = false
    var rules = QueueRules()
    var rulesIndex = LogIndex.zero
    private var clockLead: UInt64 = 0
    /// The first and the highest number of each publisher.
    var publishedRanges: [UInt64: ClosedRange<UInt64>] = [:]
    var refused: Set<PublishingID> = []
    var now: UInt64 = 0
    /// The waiting dead letters, in the order in which they were dead-lettered.
    var waitingDeadLetters: [MessageID] = []
    var deadLetterConsumer: ConsumerID?
    var active: ConsumerID?
    /// All messages of the queue in log order, wherever they are.
    var messages: [Message] = []
    var sessions: [SessionID: Session] = [:]
    var newestSessions: [GatewayID: (UInt32, UInt64)] = [:]
    var incarnations: [NodeID: Incarnation] = [:]
    /// The consumers in round-robin order.
    var roundRobinOrder: [ConsumerID] = []
    var effects: [QueueEffect] = []
    /// The number of messages that each consumer holds. Recounting would be too slow for long streams.
    var unackedCounts: [ConsumerID: Int] = [:]
    /// The mean body length of the current entry, if its bodies have similar lengths.
    var meanLength: Int?
    var groupingState = GroupingState()

    mutating func apply(index: LogIndex, _ commands: [Command]) -> [QueueEffect] {
        effects = []
        now = index.rawValue
        let formerlyActive = activeWithCredit
        let lengths = commands.flatMap { command -> [Int] in
            guard case .enqueue(let run) = command else { return [] }
            return Array(repeating: max(0, run.length - Int(run.options.headLength)), count: run.count)
        }
        let areSimilar = lengths.max() ?? 0 <= 2 * (lengths.min() ?? 0)
        meanLength = areSimilar ? lengths.reduce(lengths.count / 2, +) / max(1, lengths.count) : nil
        endDueDelays()
        expire()
        var touchedSessions: [SessionID] = []
        var through: [SessionID: UInt64] = [:]
        var current: (id: SessionID, next: UInt64, refused: Bool)?
        var ordinal: UInt16 = 0
        for command in commands {
            if case .session(let id, let first, let lowWater) = command {
                current = (id, first, false)
                if let session = sessions[id], min(lowWater, session.last) > session.lowWater {
                    sessions[id]?.lowWater = min(lowWater, session.last)
                    sessions[id]?.outcomes = session.outcomes.filter { $0.key > min(lowWater, session.last) }
                }
                continue
            }
            if command.isLeaderOnly {
                current = nil
                applyLeaderCommand(command)
                continue
            }
            for _ in 0..<command.count {
                if case .enqueue = command { ordinal += 1 }
                guard let (id, sequence, refused) = current, !refused else { continue }
                current?.next += 1
                if isSealed, sessions[id].map({ sequence > $0.last }) ?? true {
                    current?.refused = true
                    continue
                }
                guard sessions[id] != nil || command == .open && sequence == 1 else {
                    current?.refused = true
                    effects.append(.refused(id, .unknown))
                    continue
                }
                if sessions[id] == nil {
                    guard open(id) else {
                        current?.refused = true
                        effects.append(.refused(id, .stale))
                        continue
                    }
                } else if let last = sessions[id]?.last, sequence > last + 1 {
                    current?.refused = true
                    effects.append(.outOfSequence(id, expected: last + 1))
                    continue
                } else if let last = sessions[id]?.last, sequence <= last {
                    if let outcome = sessions[id]?.outcomes[sequence] {
                        effects.append(.outcome(id, sequence: sequence, outcome))
                    }
                } else {
                    sessions[id]?.last = sequence
                    through[id] = sequence
                    perform(command, id, sequence, MessageID(index: index, ordinal: ordinal &- 1))
                }
                if !touchedSessions.contains(id) { touchedSessions.append(id) }
                if let last = sessions[id]?.last { through[id] = last }
            }
        }
        for id in touchedSessions { effects.append(.applied(id, through: through[id] ?? 0)) }
        repeat { prepare(for: .serve) } while deliverDeadLetters()
        reportActivity(formerly: formerlyActive)
        return effects
    }

    mutating func open(_ id: SessionID) -> Bool {
        guard acceptIncarnation(id.gateway.node, id.incarnation) else { return false }
        if let highest = newestSessions[id.gateway], (id.incarnation.rawValue, id.number) <= highest { return false }
        newestSessions[id.gateway] = (id.incarnation.rawValue, id.number)
        sessions[id] = Session()
        return true
    }

    mutating func acceptIncarnation(_ node: NodeID, _ incarnation: Incarnation) -> Bool {
        if let known = incarnations[node], known > incarnation { return false }
        incarnations[node] = incarnation
        expire(sessions.keys.sorted().filter { $0.gateway.node == node && $0.incarnation < incarnation })
        return true
    }

    mutating func expire(_ ids: [SessionID]) {
        effects += ids.map { .sessionClosed($0) }
        close(ids)
    }

    mutating func close(_ ids: [SessionID]) {
        func isClosed(_ consumer: ConsumerID?) -> Bool { consumer.map { ids.contains($0.session) } ?? false }
        requeueFromLostConsumers { isClosed($0) }
        roundRobinOrder.removeAll(where: isClosed)
        if isClosed(active) { active = nil }
        if isClosed(deadLetterConsumer) { deadLetterConsumer = nil }
        for id in ids { sessions[id] = nil }
    }

    mutating func deadLetter(_ at: Int, _ reason: DeathReason) {
        guard rules.hasDeadLetterExchange || reason == .deliveryLimit && !rules.dropsAtDeliveryLimit else {
            messages.remove(at: at)
            return
        }
        messages[at].deliveryRecord.death = reason
        messages[at].expiry = nil
        messages[at].blocksGroup = !rules.hasDeadLetterExchange && concurrency(of: messages[at].group) == 1
        waitingDeadLetters.append(messages[at].id)
    }

    mutating func expire() { expire(before: now + 1) }

    /// Expires messages at the head of the requeued messages and of each priority, the default priority first.
    mutating func expire(before time: UInt64) {
        func isExpired(_ at: Int) -> Bool { messages[at].expiry.map { $0 < time } ?? false }
        while true {
            var fronts: [Int?] = [front { $0.isReturned }, front { !$0.isReturned && $0.priority == 4 }]
            for priority in Set(messages.map(\.priority)).sorted(by: >) where priority != 4 {
                fronts.append(front { !$0.isReturned && $0.priority == priority })
            }
            let grouped: [(UInt64, Int)] = groupHeads.values.map { (messages[$0].expiry ?? .max, $0) }
            fronts.append(grouped.min(by: <)?.1)
            guard let at = fronts.compactMap({ $0 }).first(where: isExpired) else { return }
            deadLetter(at, .expired)
        }
    }

    var readyBytes: Int { messages.reduce(0) { $1.isReady ? $0 + $1.length : $0 } }
    var readyCount: Int { messages.reduce(0) { $1.isReady ? $0 + 1 : $0 } }

    mutating func dropOverflow() {
        guard rules.overflow == .dropHead else { return }
        while let limit = rules.maxLength, readyCount > limit, let at = nextDropped { deadLetter(at, .maxlen) }
        while let limit = rules.maxLengthBytes, readyBytes > limit, let at = nextDropped { deadLetter(at, .maxlen) }
    }

    func hasCapacity(for length: Int, _ options: PublishOptions) -> Bool {
        if isFull(options.group) && !options.isDeadLetter { return false }
        if rules.overflow == .dropHead { return true }
        let countsDeadLetters = version < 3 || rules.hasDeadLetterExchange && !(version >= 5 && options.isDeadLetter)
        let countedDeadLetters = countsDeadLetters ? waitingDeadLetters : []
        let excess = countsDeadLetters ? excessDeadLetters : (count: 0, bytes: 0)
        if let limit = rules.maxLength, readyCount + excess.count + countedDeadLetters.count + 1 > limit {
            return false
        }
        let deadBytes = messages.reduce(excess.bytes) { countedDeadLetters.contains($1.id) ? $0 + $1.length : $0 }
        if let limit = rules.maxLengthBytes, length > 0, readyBytes + deadBytes + length > limit { return false }
        return true
    }

    func rank(of priority: UInt8?) -> UInt8 {
        guard let highest = rules.maxPriority else { return rules.isClassic ? 4 : min(31, priority ?? 4) }
        return min(highest, priority ?? 0, rules.isClassic ? .max : 31)
    }

    /// - Returns: whether the queue accepted the message.
    mutating func enqueue(
        _ run: EnqueueRun, _ id: MessageID, _ session: SessionID, _ sequence: UInt64
    ) -> Bool {
        var message = Message(id: id, group: run.options.group)
        let mayRefuse = rules.overflow != .dropHead || message.group != 0 && rules.limits.groupMaxLength != 0
        message.priority = rank(of: run.options.priority)
        if let lifetime = [rules.messageTTL, run.options.expiration].compactMap({ $0 }).min() {
            message.expiry = now + (run.options.delay ?? 0) + lifetime
        }
        if version >= 5 { message.length = meanLength ?? max(0, run.length - Int(run.options.headLength)) }
        if rules.maxLengthBytes != nil { message.length = max(0, run.length - Int(run.options.headLength)) }
        let isDelayed = run.options.delay ?? 0 > 0
        if isDelayed && (version < 7 || run.options.isKept) {
            // These delayed messages are exempt from the length limits.
        } else if version >= 6, !isDelayed, mayRefuse, run.options.isDeadLetter,
            sessions[session]?.outcomes.max(by: { $0.key < $1.key })?.value == .rejected(.full)
        {
            record(.rejected(.full), session, sequence)
            return false
        } else if mayRefuse && !hasCapacity(for: message.length, run.options) {
            serve()
            if version >= 8 { expire() }
            if !hasCapacity(for: message.length, run.options) {
                let isDeadLettered = rules.overflow == .rejectPublishDeadLetter && !run.options.isKept
                let isForwarded = version >= 4 && isDeadLettered && rules.hasDeadLetterExchange
                record(.rejected(isForwarded ? .deadLettered : .full), session, sequence)
                if isDeadLettered {
                    messages.append(message)
                    deadLetter(messages.count - 1, .maxlen)
                }
                return false
            }
        }
        if isDelayed { message.due = now + (run.options.delay ?? 0) }
        if message.isReady && groupHeads[message.group] == nil { moveToEndOfRotation(message.group) }
        messages.append(message)
        return true
    }

    mutating func applyLeaderCommand(_ command: Command) {
        switch command {
        case .setClockLead(let lead): clockLead = lead
        case .gatewayDown(let node):
            for id in sessions.keys where id.gateway.node == node { sessions[id]?.suspended = true }
        case .gatewayUp(let node, let incarnation):
            guard acceptIncarnation(node, incarnation) else { return }
            for id in sessions.keys.sorted() where id.gateway.node == node {
                sessions[id]?.suspended = false
                for number in (sessions[id]?.consumers.keys).map({ $0.sorted() }) ?? [] {
                    addToRoundRobin(ConsumerID(session: id, number: number))
                }
            }
        case .gatewayExpired(let node):
            expire(sessions.keys.sorted().filter { $0.gateway.node == node && sessions[$0]?.suspended == true })
        case .detachUnknown(let id):
            releaseAndRequeue(.unused) { $0.holder == id }
            detach(id)
        case .configure(let new, let index):
            guard index >= rulesIndex else { return }
            rulesIndex = index
            prepare(for: new.limits)
            rules = new
            if !rules.singleActiveConsumer, let id = active {
                active = nil
                addToRoundRobin(id)
            }
        case .upgrade(let next): if next <= 4 { version = max(version, next) }
        case .sealUnused: if attached.isEmpty { isSealed = true } else { effects.append(.stays) }
        default: break
        }
    }

    /// Before a command that observes the queue, completes the deliveries, expiry and trimming of earlier commands.
    mutating func prepare(for command: Command) {
        switch command {
        case .get, .take, .peek, .purge, .seal, .serve:
            serve()
            expire()
            dropOverflow()
        default: break
        }
    }

    mutating func perform(_ command: Command, _ id: SessionID, _ sequence: UInt64, _ message: MessageID) {
        if version >= 2 { prepare(for: command) }
        switch command {
        case .enqueue(let run):
            let numberedID = run.options.publishingID
            if let numberedID, let known = publishedRanges[numberedID.publisher], known.contains(numberedID.number),
                !refused.contains(numberedID)
            {
                return
            }
            let isAccepted = enqueue(run, message, id, sequence)
            guard let numberedID else { return }
            let known = publishedRanges[numberedID.publisher] ?? numberedID.number...numberedID.number
            if version >= 3, numberedID.number > known.upperBound {
                for skipped in known.upperBound + 1..<numberedID.number {
                    refused.insert(PublishingID(publisher: numberedID.publisher, number: skipped))
                }
            }
            if version >= 4, numberedID.number < known.lowerBound {
                for skipped in numberedID.number + 1..<known.lowerBound {
                    refused.insert(PublishingID(publisher: numberedID.publisher, number: skipped))
                }
            }
            let first = version >= 4 ? min(known.lowerBound, numberedID.number) : known.lowerBound
            publishedRanges[numberedID.publisher] = first...max(known.upperBound, numberedID.number)
            // A dead letter that this queue dead-letters again is not lost, so its retry is a duplicate.
            let isPassedOn =
                version >= 7 && run.options.isDeadLetter && sessions[id]?.outcomes[sequence] == .rejected(.deadLettered)
            if isAccepted || isPassedOn { refused.remove(numberedID) } else { refused.insert(numberedID) }
        case .close: close([id])
        case .attach(let number, let options):
            if let refusal = attach(ConsumerID(session: id, number: number), options) {
                record(.consumerRefused(refusal), id, sequence)
            }
        case .detach(let number): detach(ConsumerID(session: id, number: number))
        case .seal(let conditions): record(seal(conditions), id, sequence)
        case .peek(let skipped, let count): peek(skipped: Int(skipped), count: Int(count), id, sequence)
        case .setPrefetch(let number, let prefetch):
            sessions[id]?.consumers[number]?.prefetch = prefetch == 0 ? 2_000 : Int(prefetch)
            addToRoundRobin(ConsumerID(session: id, number: number))
        case .discard(let number, let numbers):
            if numbers.lowerBound <= sessions[id]?.consumers[number]?.reclaimedThrough ?? 0 {
                record(.reclaimed, id, sequence)
            }
            let consumer = ConsumerID(session: id, number: number)
            release { numbers.contains($0.number) && $0.holder == consumer }
            let ids = messages.filter { numbers.contains($0.number) && $0.holder == consumer }
                .sorted { $0.number < $1.number }.map(\.id)
            for id in ids {
                guard let at = messages.firstIndex(where: { $0.id == id }) else { continue }
                unackedCounts[consumer, default: 0] -= 1
                messages[at].holder = nil
                if messages[at].deliveryRecord.death == nil {
                    deadLetter(at, .rejected)
                } else {
                    messages.remove(at: at)
                }
            }
            released(consumer)
        case .settle(let number, let numbers):
            if numbers.lowerBound <= sessions[id]?.consumers[number]?.reclaimedThrough ?? 0 {
                record(.reclaimed, id, sequence)
            }
            let consumer = ConsumerID(session: id, number: number)
            release { numbers.contains($0.number) && $0.holder == consumer }
            let before = messages.count
            messages.removeAll { numbers.contains($0.number) && $0.holder == consumer }
            unackedCounts[consumer, default: 0] -= before - messages.count
            released(consumer)
        case .return(let number, let numbers, .lost):
            let consumer = ConsumerID(session: id, number: number)
            requeueFromLostConsumers(numbers) { $0 == consumer }
            released(consumer)
        case .blocked(let number, let deadLetters):
            if deadLetterConsumer == ConsumerID(session: id, number: number) {
                sessions[id]?.consumers[number]?.blocked = deadLetters
            }
        case .reread(let number, let numbers, let first):
            reread(numbers, of: ConsumerID(session: id, number: number), numberedFrom: first)
        case .return(let number, let numbers, let reason):
            let consumer = ConsumerID(session: id, number: number)
            releaseAndRequeue(reason) { numbers.contains($0.number) && $0.holder == consumer }
            released(consumer)
        case .postpone(let number, let numbers, let reason, let due):
            let consumer = ConsumerID(session: id, number: number)
            releaseAndRequeue(reason, until: max(due.milliseconds, due.milliseconds &+ clockLead)) {
                numbers.contains($0.number) && $0.holder == consumer
            }
            released(consumer)
        case .annotate(let number, let numbers, let annotations):
            annotate(numbers, of: ConsumerID(session: id, number: number), with: annotations)
        case .credit(let number, let limit, let drains):
            setCredit(limit, drains: drains, of: ConsumerID(session: id, number: number), sequence)
        case .get, .take: get(id, sequence, isOperator: command == .take)
        case .pause(let end): groupingState.pausedUntil = max(end.milliseconds, end.milliseconds &+ clockLead)
        case .purge:
            let before = messages.count
            messages.removeAll { $0.isReady || $0.due != nil }
            record(.purged(UInt64(before - messages.count)), id, sequence)
        case .reviveDeadLetters:
            recallBlockedDeadLetters()
            record(.purged(UInt64(waitingDeadLetters.count)), id, sequence)
            requeueDeadLetters()
        case .purgeDeadLetters:
            recallBlockedDeadLetters()
            record(.purged(UInt64(waitingDeadLetters.count)), id, sequence)
            messages.removeAll { waitingDeadLetters.contains($0.id) }
            waitingDeadLetters = []
        default: break
        }
    }

    mutating func record(_ outcome: Outcome, _ id: SessionID, _ sequence: UInt64) {
        sessions[id]?.outcomes[sequence] = outcome
        effects.append(.outcome(id, sequence: sequence, outcome))
    }
}
