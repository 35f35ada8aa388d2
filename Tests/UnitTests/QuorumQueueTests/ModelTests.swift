import Primitives
import QuorumQueue
import TestSeeds
import Testing

struct ModelTests {
    /// Effects with every delivery split into its messages, and without the numbers of dead letters.
    static func single(_ effects: [QueueEffect]) -> [QueueEffect] {
        effects.flatMap { effect -> [QueueEffect] in
            guard case .deliver(let run) = effect else { return [effect] }
            return (0..<run.count).map { index in
                var one = run
                one.firstNumber += UInt64(index)
                one.firstOrdinal += index
                one.count = 1
                one.deadLetterOffset = 0
                return .deliver(one)
            }
        }
    }

    static func single(_ deliveries: [Delivery]) -> [QueueEffect] { single(deliveries.map { .deliver($0) }) }

    @Test(arguments: ModelSeeds.selected, QueueMachine.versions)
    func machineMatchesReferenceModel(seed: UInt64, version: UInt32) throws {
        try compareWithModel(seed: seed, version: version, hasRules: seed >= 10, hasCredit: false)
    }

    @Test(arguments: TestSeeds.sample(0..<16))
    func creditAndAnnotationsFollowTheModel(seed: UInt64) throws {
        try compareWithModel(
            seed: seed, version: QueueMachine.versions.upperBound, hasRules: seed >= 4, hasCredit: true)
    }

    @Test(arguments: ModelSeeds.selected) func groupsLimitsAndPausesFollowTheModel(seed: UInt64) throws {
        try compareWithModel(
            seed: seed, version: QueueMachine.versions.upperBound, hasRules: true, hasCredit: seed % 4 == 0,
            hasGroups: true)
    }

    private func compareWithModel(
        seed: UInt64, version: UInt32, hasRules: Bool, hasCredit: Bool, hasGroups: Bool = false
    ) throws {
        var stream = CommandStream(
            seed: seed, hasRules: hasRules, version: version, hasCredit: hasCredit, hasGroups: hasGroups)
        var model = ReferenceModel()
        model.version = version
        var machine = QueueMachine(settings: QueueSettings(version: version))
        var effects: [QueueEffect] = []
        var newest: MessageID?
        for step in 1...UInt64(TestSeeds.isSlow ? 60 : 250) {
            let commands = stream.next()
            let expected = model.apply(index: LogIndex(step), commands)
            effects.removeAll(keepingCapacity: true)
            machine.apply(entry(step, commands), into: &effects)
            let single = Self.single(effects)
            let first = zip(single, expected).first { $0 != $1 }
            try #require(single == expected, "seed \(seed) entry \(step): \(first.debugDescription) of \(commands)")
            try compare(machine, model)
            if hasGroups {
                try compareGroups(machine, model)
                if step % 13 == 0 {
                    machine = try QueueMachine(snapshot: machine.snapshot, settings: QueueSettings(version: version))
                }
            }
            // First deliveries are in log order across all consumers. Later versions are exempt because of peeks.
            for case .deliver(let delivery) in effects
            where !hasRules && version == 1 && !delivery.deliveryRecord.redelivered {
                let first = MessageID(index: delivery.index, ordinal: delivery.firstOrdinal)
                if let newest { try #require(newest < first) }
                newest = MessageID(index: delivery.index, ordinal: UInt16(delivery.ordinals.upperBound - 1))
            }
        }
        #expect(machine.ignoredCount == 0)
    }

    private func compareGroups(_ machine: QueueMachine, _ model: ReferenceModel) throws {
        let status = machine.deliveryStatus
        let blocked = model.groupHeads.keys.filter { !model.isEligible(group: $0) }
        let blockedMessages = model.messages.count { $0.isReady && blocked.contains($0.group) }
        let parked = Set(model.messages.filter(\.blocksGroup).map(\.group))
        let entries = machine.liveIndices.flatMap { $0.lowerBound.rawValue...$0.upperBound.rawValue }
        try #require(status.groups == model.groupHeads.count)
        try #require(status.eligibleGroups == model.groupHeads.count - blocked.count)
        try #require(status.blockedMessages == blockedMessages)
        try #require(status.parkedGroups == parked.count)
        try #require((status.pausedUntil != nil) == (model.groupingState.pausedUntil > model.now))
        try #require(entries == Set(model.messages.map(\.id.index.rawValue)).sorted())
    }

    private func compare(_ machine: QueueMachine, _ model: ReferenceModel) throws {
        try #require(machine.liveMessages() == model.messages.map(\.id))
        try #require(machine.messagesReady == model.messages.filter(\.isReady).count)
        try #require(machine.messagesDelayed == model.messages.filter { $0.due != nil }.count)
        try #require(machine.messagesDead == model.waitingDeadLetters.count)
        try #require(machine.messagesUnacknowledged == model.messages.filter { $0.holder != nil }.count)
        try #require(machine.consumerCount == model.attached.count)
        try #require(machine.sessionCount == model.sessions.count)
        for message in model.messages {
            let position = Position(index: message.id.index, ordinal: Int(message.id.ordinal))
            try #require(machine.backlog.annotations[position] ?? [] == message.annotations)
        }
        try #require(machine.backlog.annotations.isEmpty == model.messages.allSatisfy(\.annotations.isEmpty))
        let heldBy = Dictionary(grouping: model.messages, by: \.holder)
        for (id, session) in model.sessions {
            try #require(machine.lastApplied(id) == session.last)
            let outcomes = machine.outcomes(of: id, after: session.last / 2)
            let expected = session.outcomes.filter { $0.key > session.last / 2 }.sorted { $0.key < $1.key }
            try #require(outcomes.map(\.sequence) == expected.map(\.key))
            try #require(outcomes.map(\.outcome) == expected.map(\.value))
            for (number, consumer) in session.consumers {
                let after = consumer.next / 3
                let deliveries = machine.deliveries(to: ConsumerID(session: id, number: number), after: after)
                let held = heldBy[ConsumerID(session: id, number: number), default: []].filter { $0.number > after }
                let numbers = Self.single(deliveries).map { effect -> UInt64 in
                    guard case .deliver(let one) = effect else { return 0 }
                    return one.firstNumber
                }
                try #require(numbers == held.map(\.number).sorted())
            }
            let consumerIDs = session.consumers.keys.sorted().map { ConsumerID(session: id, number: $0) }
            try #require(
                machine.consumers(of: id) == consumerIDs.filter { $0.number != 0 || model.held($0) > 0 })
        }
    }

    @Test(arguments: TestSeeds.sample(100..<103))
    func replicasAgree(seed: UInt64) throws {
        var streams = [CommandStream(seed: seed), CommandStream(seed: seed)]
        var machines = [QueueMachine(), QueueMachine()]
        for step in 1...UInt64(300) {
            var effects: [[QueueEffect]] = [[], []]
            for replica in 0..<2 {
                machines[replica].apply(entry(step, streams[replica].next()), into: &effects[replica])
            }
            try #require(effects[0] == effects[1])
            try #require(machines[0].stateHash() == machines[1].stateHash())
        }
    }

    /// The hash must not depend on the process: Swift seeds its own hashing in each.
    @Test func theStateHashIsTheSameInEveryProcess() {
        var stream = CommandStream(seed: 4_711)
        var machine = QueueMachine()
        var effects: [QueueEffect] = []
        for step in 1...UInt64(500) { machine.apply(entry(step, stream.next()), into: &effects) }
        #expect(machine.messagesReady + machine.messagesUnacknowledged > 0)
        #expect(machine.stateHash() == 884_550_499_621_778_341)
    }

    @Test(arguments: TestSeeds.sample(0..<100))
    func damagedEntriesAreHandledDeterministicallyWithoutCrashing(seed: UInt64) throws {
        var stream = CommandStream(seed: seed, hasRules: seed % 2 == 1, hasCredit: seed >= 60, hasGroups: seed >= 80)
        var random = SeededRandom(seed: seed ^ 0xdada)
        var machines = [QueueMachine(), QueueMachine()]
        for step in 1...UInt64(60) {
            let validEntry = entry(step, stream.next())
            var headers = validEntry.headers.toArray()
            if random.oneIn(2) {
                for _ in 0..<1 + random.next(below: 4) {
                    headers[Int(random.next(below: UInt64(headers.count)))] = UInt8(
                        truncatingIfNeeded: random.next())
                }
                if random.oneIn(3) { headers.removeLast(Int(random.next(below: UInt64(headers.count)))) }
            }
            let index = random.oneIn(20) ? step / 2 : step
            let damagedEntry = entry(
                index, CommandBatch(headers: Bytes(headers), bodies: validEntry.bodies, commandCount: 0))
            let table = MessageTable(damagedEntry)
            var effects: [[QueueEffect]] = [[], []]
            for replica in 0..<2 { machines[replica].apply(damagedEntry, into: &effects[replica]) }
            try #require(effects[0] == effects[1])
            try #require(machines[0].stateHash() == machines[1].stateHash())
            // The entry's message table must contain every message that the machine took from the entry.
            for message in machines[0].liveMessages() where index == step && message.index == damagedEntry.index {
                try #require(table[Int(message.ordinal)] != nil)
            }
            let live = machines[0].liveMessages()
            try #require(Set(live).count == live.count)
            let waiting = machines[0].messagesReady + machines[0].messagesDelayed + machines[0].messagesDead
            try #require(live.count == waiting + machines[0].messagesUnacknowledged)
        }
    }
}
