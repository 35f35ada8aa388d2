import Primitives
import QuorumQueue

/// Generates random entries as gateways and leaders would propose them, with duplicates, gaps, dead sessions and
/// restarts.
struct CommandStream {
    private var random: SeededRandom
    /// The commands that each session has sent, from sequence number 1. A retry resends the same command.
    private var sentCommands: [SessionID: [Command]] = [:]
    /// Sessions in creation order. Some are closed or expired.
    private var sessions: [SessionID] = []
    private var incarnations: [UInt32] = [1, 1, 1]
    private var numbers: [UInt64] = [0, 0, 0]
    private var consumers: [SessionID: UInt32] = [:]

    /// Whether the queue has arguments and policies, and messages have publish options.
    private let hasRules: Bool
    /// The state machine version. Later versions support more commands.
    private let version: UInt32

    /// Whether some consumers use credit, and annotate and postpone messages.
    private let hasCredit: Bool
    /// The number of entries so far, which the tests use as the time.
    private var time: UInt64 = 0
    /// Whether the queue has groups, delivery limits and pauses.
    private let hasGroups: Bool
    /// It never changes, because the model remembers the allowance of empty groups for ever.
    private let groupRate: UInt32

    init(seed: UInt64, hasRules: Bool = false, version: UInt32 = 1, hasCredit: Bool = false, hasGroups: Bool = false) {
        self.hasGroups = hasGroups
        groupRate = seed % 3 == 0 ? UInt32(2 + seed % 20) : 0
        self.hasCredit = hasCredit
        random = SeededRandom(seed: seed)
        self.version = version
        self.hasRules = hasRules
    }

    /// The commands of one entry: several session headers with their commands, and commands of the leader.
    mutating func next() -> [Command] {
        time += 1
        var commands: [Command] = []
        if hasGroups && time % 25 == 1 {
            var rules = randomRules()
            rules.limits = randomLimits()
            commands.append(.configure(rules, asOf: LogIndex(10 + time)))
        }
        for _ in 0..<1 + random.next(below: 4) {
            if random.oneIn(8) { commands.append(leaderCommand()) } else { commands += sessionCommands() }
        }
        return commands
    }

    private mutating func sessionCommands() -> [Command] {
        let id = pickSession()
        let sentCount = UInt64(sentCommands[id]?.count ?? 0)
        var first = sentCount + 1
        if random.oneIn(5) { first = max(1, first - min(first, random.next(below: 5))) }
        if random.oneIn(20) { first += 1 + random.next(below: 2) }
        let lowWater = random.oneIn(3) ? random.next(below: sentCount + 2) : 0
        var commands: [Command] = [.session(id, firstSequence: first, lowWater: lowWater)]
        var sequence = first
        for _ in 0..<1 + random.next(below: 6) {
            let index = Int(sequence) - 1
            if let old = sentCommands[id], index < old.count {
                commands.append(old[index])
            } else {
                let command = sequence == 1 ? .open : sessionCommand(id)
                // Commands after a gap are refused, so they are not recorded.
                if index == sentCommands[id]?.count ?? 0 {
                    sentCommands[id, default: []] += Array(repeating: singleEnqueue(command), count: command.count)
                }
                commands.append(command)
                sequence += UInt64(command.count) - 1
            }
            sequence += 1
        }
        return commands
    }

    /// Reduces a run of enqueues to a single one.
    private func singleEnqueue(_ command: Command) -> Command {
        guard case .enqueue(var run) = command else { return command }
        run.count = 1
        return .enqueue(run)
    }

    private mutating func pickSession() -> SessionID {
        if sessions.isEmpty || random.oneIn(12) {
            let node = Int(random.next(below: 3))
            numbers[node] += 1 + random.next(below: 2)
            if random.oneIn(15) { incarnations[node] += 1 }
            // Occasionally reuse an earlier session number.
            let numberOffset = random.oneIn(15) ? min(numbers[node] - 1, 1) : 0
            let id = session(
                numbers[node] - numberOffset, node: UInt16(node + 1), incarnation: incarnations[node])
            sessions.append(id)
            return id
        }
        let recentCount = UInt64(min(sessions.count, 6))
        return sessions[sessions.count - 1 - Int(random.next(below: recentCount))]
    }

    private mutating func numberRange() -> ClosedRange<UInt64> {
        // Limited consumers reach only low delivery numbers.
        let first = 1 + random.next(below: hasGroups ? 4 : 60)
        return first...first + random.next(below: random.oneIn(3) ? 60 : 3)
    }

    private mutating func randomReturnReason() -> ReturnReason {
        [.unused, .failed, .refused][Int(random.next(below: 3))]
    }

    private mutating func sessionCommand(_ id: SessionID) -> Command {
        let consumer = UInt32(1 + random.next(below: UInt64(consumers[id, default: 0] + 1)))
        if hasGroups && random.oneIn(4) { return groupCommand() }
        if hasCredit && random.oneIn(3) { return creditCommand(consumer) }
        if version >= 6 && random.oneIn(5) { return retryCommand(consumer) }
        switch random.next(below: 30) {
        case 0..<9:
            let options = randomPublishOptions()
            let count = random.oneIn(3) && options.publishingID == nil ? 1 + random.next(below: hasGroups ? 6 : 40) : 1
            return .enqueue(Int(count), length: Int(random.next(below: 2)), options)
        case 9..<12:
            consumers[id, default: 0] += random.oneIn(6) ? 0 : 1
            var options = ConsumerOptions(
                prefetch: random.oneIn(4) ? 0 : UInt32(1 + random.next(below: 20)), exclusive: random.oneIn(12),
                priority: random.oneIn(5) ? 1 : 0, tag: "c", takesDeadLetters: hasRules && random.oneIn(5))
            options.usesCredit = hasCredit && !options.takesDeadLetters && !random.oneIn(4)
            return .attach(consumer: max(1, consumers[id, default: 0]), options)
        case 12: return .detach(consumer: consumer)
        case 13: return .setPrefetch(consumer: consumer, UInt32(random.next(below: 30)))
        case 14..<20: return .settle(consumer: random.oneIn(6) ? 0 : consumer, numberRange())
        case 20..<24:
            return .return(consumer: random.oneIn(6) ? 0 : consumer, numberRange(), randomReturnReason())
        case 24: return .discard(consumer: random.oneIn(6) ? 0 : consumer, numberRange())
        case 25..<28: return .get(autoAck: random.oneIn(2))
        case 28:
            if hasRules && random.oneIn(3) { return random.oneIn(2) ? .purgeDeadLetters : .reviveDeadLetters }
            return random.oneIn(3) ? .purge : .get(autoAck: false)
        default:
            // Seal rarely, because a sealed queue, which is about to be deleted, accepts no further commands.
            if version >= 2, random.oneIn(40) {
                return .seal(
                    SealConditions(rawValue: UInt8(1 + random.next(below: version >= 5 ? 15 : version >= 4 ? 7 : 3))))
            }
            if version >= 2, random.oneIn(3) {
                return random.oneIn(2)
                    ? .serve : .peek(skipped: UInt32(random.next(below: 4)), count: UInt32(random.next(below: 9)))
            }
            return random.oneIn(3) ? .close : .enqueue(2)
        }
    }

    private mutating func randomGroup() -> UInt32 {
        random.oneIn(20) ? 0 : random.oneIn(10) ? MessageGroup.keyless : UInt32(1 + random.next(below: 9))
    }

    private mutating func groupCommand() -> Command {
        switch random.next(below: 20) {
        case 0:
            let end = WallTime(milliseconds: time + random.next(below: 6))
            return .pause(until: random.oneIn(4) ? QueueMachine.indefinitely : end)
        case 1, 2: return .pause(until: .zero)
        case 3: return .take
        case 4: return .close
        case 5..<10: return .settle(consumer: UInt32(random.next(below: 3)), 1...1_000)
        default:
            // Adjacent messages that differ only in their group share a command.
            var options = PublishOptions()
            options.group = randomGroup()
            return .enqueue(1, length: 1, options)
        }
    }

    private mutating func randomLimits() -> DeliveryLimits {
        var limits = DeliveryLimits()
        limits.interval = 70
        if random.oneIn(3) { limits.rate = UInt32(1 + random.next(below: 60)) }
        if random.oneIn(2) { limits.burst = UInt32(1 + random.next(below: 20)) }
        if random.oneIn(4) { limits.maxUnacknowledged = UInt32(1 + random.next(below: 40)) }
        limits.grouping = groupRate == 0 && random.oneIn(4) ? 0 : UInt32(1 + random.next(below: 2))
        if random.oneIn(2) { limits.groupConcurrency = UInt32(random.next(below: 5)) }
        if random.oneIn(2) { limits.groupMaxLength = UInt32(1 + random.next(below: 8)) }
        limits.groupRate = groupRate
        return limits
    }

    private mutating func retryCommand(_ consumer: UInt32) -> Command {
        switch random.next(below: 4) {
        case 0:
            let deadLetters = BlockedDeadLetters(
                count: Int(random.next(below: 30)), bytes: Int(random.next(below: 60)),
                queue: random.oneIn(2) ? "q" : nil, routingKey: random.oneIn(2) ? "" : nil)
            return .blocked(consumer: consumer, deadLetters)
        case 1: return .reread(consumer: consumer, numberRange(), numberedFrom: time)
        default: return .return(consumer: consumer, 1 + random.next(below: 3)...1_000, .lost)
        }
    }

    private mutating func creditCommand(_ consumer: UInt32) -> Command {
        let numbers = random.oneIn(2) ? 1...1 + random.next(below: 20) : numberRange()
        switch random.next(below: 4) {
        case 0:
            // Three large values exceed the limit of a message.
            let annotations = (0..<4).filter { _ in random.oneIn(3) }.suffix(2).map { key in
                Annotation(key: Bytes("k\(key)"), value: randomAnnotationValue())
            }
            return .annotate(consumer: consumer, numbers, annotations + [Annotation(key: Bytes("k"), value: Bytes())])
        case 1:
            let due = WallTime(milliseconds: max(5, time + random.next(below: 20)) - 5)
            return .postpone(consumer: consumer, numbers, randomReturnReason(), until: due)
        default: return .credit(consumer: consumer, limit: random.next(below: 40), drains: random.oneIn(3))
        }
    }

    private mutating func randomAnnotationValue() -> Bytes {
        Bytes(String(repeating: "v", count: random.oneIn(8) ? 3_000 : Int(random.next(below: 9))))
    }

    private mutating func randomPublishOptions() -> PublishOptions {
        guard hasRules else { return PublishOptions() }
        var options = PublishOptions(
            priority: random.oneIn(2) ? UInt8(random.next(below: 40)) : nil,
            expiration: random.oneIn(4) ? random.next(below: 30) : nil,
            delay: random.oneIn(8) ? random.next(below: 20) : nil, headLength: UInt32(random.next(below: 2)),
            publishingID: random.oneIn(6)
                ? PublishingID(publisher: random.next(below: 3), number: random.next(below: 200)) : nil,
            isKept: version >= 4 && random.oneIn(3))
        options.isDeadLetter = version >= 5 && random.oneIn(3)
        if hasGroups { options.group = randomGroup() }
        return options
    }

    private mutating func randomRules() -> QueueRules {
        var rules = QueueRules()
        if random.oneIn(3) { rules.messageTTL = random.next(below: 60) }
        if random.oneIn(3) { rules.maxLength = random.next(below: 60) }
        if random.oneIn(4) { rules.maxLengthBytes = random.next(below: 40) }
        rules.overflow = [.dropHead, .rejectPublish, .rejectPublishDeadLetter][Int(random.next(below: 3))]
        rules.deliveryLimit = random.oneIn(4) ? nil : UInt32(random.next(below: 3))
        rules.hasDeadLetterExchange = random.oneIn(2)
        rules.dropsAtDeliveryLimit = random.oneIn(2)
        rules.singleActiveConsumer = random.oneIn(3)
        rules.delayedRetry = [.disabled, .refused, .all, .failed, .returned][Int(random.next(below: 5))]
        if rules.delayedRetry != .disabled { rules.delayedRetryMin = random.next(below: 10) }
        if random.oneIn(2) { rules.delayedRetryMax = random.next(below: 20) }
        rules.isClassic = random.oneIn(3)
        if rules.isClassic && random.oneIn(2) { rules.maxPriority = UInt8(1 + random.next(below: 50)) }
        return rules
    }

    private mutating func leaderCommand() -> Command {
        if hasRules && random.oneIn(3) {
            return .configure(randomRules(), asOf: LogIndex(random.next(below: 10)))
        }
        if version >= 3, random.oneIn(200) { return .sealUnused }
        let node = Int(random.next(below: 3))
        let id = NodeID(UInt16(node + 1))
        switch random.next(below: 6) {
        case 0, 1: return .gatewayDown(id)
        case 2, 3: return .gatewayUp(id, Incarnation(incarnations[node]))
        case 4 where version >= 9 && time > 50 && time % 2 == 0: return .setClockLead(random.next(below: 4))
        case 4: return random.oneIn(3) ? .gatewayExpired(id) : .tick
        default:
            guard let session = sessions.last else { return .tick }
            return .detachUnknown(ConsumerID(session: session, number: UInt32(random.next(below: 4))))
        }
    }
}
