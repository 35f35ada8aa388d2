import Primitives
import QuorumQueue
import TestSeeds
import Testing

/// Checks the manual's promises under every combination of features. Unlike the reference model, these checks do not
/// follow the machine's design, so they notice a rule that both have left out.
struct FeatureCombinationTests {
    @Test(arguments: 0..<1 << QueueFeature.allCases.count)
    func documentedGuaranteesHold(combination: Int) throws {
        let features = Set(
            QueueFeature.allCases.enumerated().filter { combination >> $0.offset & 1 != 0 }.map(\.element))
        for seed in 0..<UInt64(TestSeeds.isSampled ? 4 : TestSeeds.isLong ? 200 : 16) {
            var run = Run(features, seed: seed << 8 | UInt64(combination))
            for _ in 0..<60 { try run.step() }
            try run.checkCopies()
        }
    }
}

private struct Run {
    private let features: Set<QueueFeature>
    private let name: Comment
    private let replaces: Bool
    private var random: SeededRandom
    private var queue: CombinedQueue
    private var published = 0

    init(_ features: Set<QueueFeature>, seed: UInt64) {
        self.features = features
        name = "\(QueueFeature.allCases.filter(features.contains)), seed \(seed)"
        random = SeededRandom(seed: seed)
        replaces = seed >> 8 & 1 == 0
        var rules = QueueRules()
        if features.contains(.groups) { (rules.limits.grouping, rules.limits.groupConcurrency) = (1, 1) }
        if features.contains(.limits) {
            rules.maxLength = 3 + random.next(below: 6)
            rules.overflow = seed >> 9 & 1 == 0 ? .rejectPublish : .dropHead
            if features.contains(.groups) { rules.limits.groupMaxLength = UInt32(random.next(below: 4)) }
        }
        queue = CombinedQueue(rules)
    }

    private mutating func randomlyUses(_ feature: QueueFeature, oneIn count: UInt64) -> Bool {
        features.contains(feature) && random.next(below: count) == 0
    }

    private mutating func message() -> CombinedQueue.Message {
        published += 1
        var message = CombinedQueue.Message(name: published, options: PublishOptions())
        if randomlyUses(.delays, oneIn: 3) { message.options.delay = 20 * random.next(below: 10) + 10 }
        if randomlyUses(.priorities, oneIn: 2) { message.options.priority = UInt8(random.next(below: 3)) }
        if features.contains(.groups) { message.options.group = UInt32(10 + random.next(below: 2)) }
        if randomlyUses(.jobKeys, oneIn: 2) {
            let cancels = random.next(below: 6) == 0
            let action: JobHeader.Action =
                replaces ? (cancels ? .cancel : .replace) : (cancels ? .dropWithoutTaking : .drop)
            message.job = job(action, 1 + random.next(below: 4))
        }
        return message
    }

    mutating func step() throws {
        // Delays end between the steps, so that each check sees only what its own commands have done.
        queue.index = (queue.index / 20 + 1) * 20
        queue.send(.tick)
        if random.next(below: 10) == 0 { try queue.restart() }
        let (count, before) = (queue.live.count, queue.machine.traffic)
        if randomlyUses(.operators, oneIn: 4) {
            applyOperatorEdit()
            #expect(queue.machine.traffic.removals.dropped == before.removals.dropped, name)
        } else if random.next(below: 4) == 0 {
            _ = queue.take(requeues: random.next(below: 3) == 0)
        } else {
            publish()
        }
        let after = queue.machine.traffic
        let departedCount = after.ended - before.ended + after.acknowledged - before.acknowledged
        #expect(queue.live.count == count + Int(after.stored - before.stored) - Int(departedCount), name)
    }

    private mutating func publish() {
        let isTransaction = randomlyUses(.transactions, oneIn: 2)
        let batch = (0...(isTransaction ? random.next(below: 4) : 0)).map { _ in message() }
        let (before, rules) = (queue, queue.machine.rules)
        let confirms = queue.publish(batch, asTransaction: isTransaction)
        #expect(Set(confirms).count == 1, name)
        guard confirms[0] else { return #expect(queue.live == before.live && features.contains(.limits), name) }
        // A full queue or group accepts no additional message of any kind, and none grows beyond its limit.
        func check(limit: Int, _ isCounted: (CombinedQueue.Message) -> Bool) {
            func count(_ ids: some Sequence<MessageID>) -> Int { ids.count { isCounted(queue.messages[$0]!) } }
            let ready = count(before.list(.ready))
            #expect(count(queue.list(.ready)) <= max(limit, ready), name)
            if ready >= limit && count(queue.list(.ready)) >= ready && batch.allSatisfy({ $0.job?.action != .replace })
            {
                #expect(count(queue.live) <= count(before.live), name)
            }
        }
        if let limit = rules.maxLength, rules.overflow == .rejectPublish { check(limit: Int(limit)) { _ in true } }
        for group in [10, 11] as [UInt32] where rules.limits.groupMaxLength != 0 {
            check(limit: Int(rules.limits.groupMaxLength)) { $0.options.group == group }
        }
    }

    private mutating func applyOperatorEdit() {
        let status: MessageStatus = randomlyUses(.delays, oneIn: 2) ? .delayed : .ready
        let ids = queue.list(status)
        guard !ids.isEmpty else { return }
        let id = ids[Int(random.next(below: UInt64(ids.count)))]
        let before = queue.live
        switch random.next(below: 4) {
        case 0:
            queue.send(.edit(MessageEdit(.delete, in: status, ids: [id])))
            #expect(queue.live == before.subtracting([id]), name)
        case 1:
            queue.send(.edit(MessageEdit(.makeReady, in: status, ids: [id], mustFit: true)))
            #expect(queue.live == before, name)
        case 2:
            queue.send(.edit(MessageEdit(.beginMove(MoveOrder(destination: 1)), in: status, ids: [id])))
            guard case .moving(let number)? = queue.outcomes[0] else { return #expect(Bool(false), name) }
            let isStored = random.next(below: 2) == 0
            queue.send(.edit(MessageEdit(.endMove(number: number, isStored: isStored), in: status, ids: [id])))
            #expect(queue.live == before.subtracting(isStored ? [id] : []), name)
        default:
            let arrivingMessage = Run.movedMessage(message())
            let answers = [queue.publish([arrivingMessage]), queue.publish([arrivingMessage])]
            #expect(answers[0] == answers[1] && queue.live.count == before.count + (answers[0][0] ? 1 : 0), name)
        }
    }

    private static func movedMessage(_ original: CombinedQueue.Message) -> CombinedQueue.Message {
        var message = original
        message.options.publishingID = PublishingID(publisher: 1, number: UInt64(message.name))
        (message.options.isKept, message.options.isDeadLetter, message.options.mustFit) = (true, true, true)
        message.job = JobHeader(key: message.job?.key ?? .absent, action: .move)
        return message
    }

    /// Checks that a backup, export or move yields a queue with the same delivery order and job keys.
    mutating func checkCopies() throws {
        queue.removeLimitsAndDelays()
        let saved = queue.machine.liveRanges.flatMap { range in
            range.ordinals.map { MessageID(index: range.index, ordinal: UInt16($0)) }
        }
        var (listed, cursor) = ([MessageID](), Optional(MessageID(rawValue: 0)))
        let end = MessageID(index: LogIndex(queue.index), ordinal: 0)
        while let after = cursor {
            let page = PlaceListing(
                .ready, of: queue.machine, after: after, end: end, limit: Int(1 + random.next(below: 5)))
            (listed, cursor) = (listed + page.ranges.ids, page.next)
        }
        #expect(listed == saved, name)
        var copy = CombinedQueue(queue.machine.rules)
        for id in listed {
            var message = Run.movedMessage(try #require(queue.messages[id]))
            message.options.delay = nil
            copy.publish([message])
        }
        #expect(copy.deliveryOrder == queue.deliveryOrder, name)
        for key in (1...4).map({ job(.drop, $0).key }) where queue.machine.waitingJob(key) != nil {
            #expect(copy.machine.waitingJob(key) != nil, name)
        }
    }
}
