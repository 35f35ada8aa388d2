import Primitives
import QuorumQueue
import Testing

/// A queue with one session, and a twin that is restored from a snapshot before every entry and must behave the same.
struct LimitedQueue {
    var machine = QueueMachine(settings: QueueSettings(version: QueueMachine.versions.upperBound))
    /// The index of the last entry, which is also its time in milliseconds.
    var index: UInt64 = 0
    private(set) var outcomes: [Outcome] = []
    private(set) var deliveries: [Delivery] = []
    private var sequence: UInt64 = 1
    private var names: [MessageID: String] = [:]
    /// The entries with messages that wait for a commit.
    private var stagedIndices: Set<UInt64> = []
    private var numbers: [String: UInt64] = [:]

    init(_ change: (inout QueueRules) -> Void) throws {
        try send(.open)
        try configure(change)
    }

    @discardableResult
    mutating func configure(_ change: (inout QueueRules) -> Void) throws -> [String] {
        var rules = machine.rules
        change(&rules)
        return try apply([.configure(rules, asOf: .zero)])
    }

    /// With grouping, the first character of a name is the message's group key. `-` means no key.
    @discardableResult
    mutating func publish(_ messages: String..., options: PublishOptions = PublishOptions(), job: JobHeader? = nil)
        throws -> [String]
    {
        var commands: [Command] = []
        for (ordinal, name) in messages.enumerated() {
            names[MessageID(index: LogIndex(index + 1), ordinal: UInt16(ordinal))] = name
            var options = options
            let group = name.first == "-" ? MessageGroup.keyless : UInt32(name.utf8.first!)
            if machine.rules.limits.grouping != 0 { options.group = group }
            commands.append(.enqueue(1, options))
        }
        return try apply(commands, job: job)
    }

    /// Returns the mask of the changed messages.
    @discardableResult
    mutating func edit(
        _ action: MessageEdit.Action, _ status: MessageStatus, _ messageNames: String..., mustFit: Bool = false
    )
        throws -> UInt64?
    {
        let ids = names.filter { messageNames.contains($0.value) }.keys.sorted()
        try send(.edit(MessageEdit(action, in: status, ids: ids, mustFit: mustFit)))
        return if case .edited(let mask)? = outcomes.first { mask } else { nil }
    }

    var snapshotSize: Int {
        var writer = ByteWriter()
        machine.encodeSnapshot(into: &writer)
        return writer.count
    }

    /// Applies a leader's first entry, without advancing the clock.
    mutating func begin(term: UInt64) {
        var effects: [QueueEffect] = []
        index += 1
        let none = UnsafeRawBufferPointer(start: nil, count: 0)
        machine.apply(
            Entry(
                kind: .noop, group: GroupID(7), index: LogIndex(index), term: Term(term), timestamp: .zero,
                headers: none, bodies: none), into: &effects)
    }

    func list(_ status: MessageStatus) -> [String] {
        machine.messages(status, after: MessageID(rawValue: 0), limit: .max).ids.map { names[$0] ?? "?" }
    }

    @discardableResult
    mutating func send(_ command: Command) throws -> [String] { try apply([command]) }

    @discardableResult
    mutating func consume(prefetch: UInt32 = 0) throws -> [String] {
        try send(.attach(consumer: 1, ConsumerOptions(prefetch: prefetch)))
    }

    mutating func ack(_ name: String) throws -> [String] {
        try send(.settle(consumer: 1, numbers[name]!...numbers[name]!))
    }

    mutating func nack(_ name: String) throws -> [String] {
        try send(.return(consumer: 1, numbers[name]!...numbers[name]!, .refused))
    }

    mutating func tick(late: UInt64 = 0) throws -> [String] {
        index = max(index, try #require(machine.nextTimeout).milliseconds + late - 1)
        return try send(.tick)
    }

    /// Returns the names of the delivered messages.
    mutating func apply(_ commands: [Command], job: JobHeader? = nil, floor: DeadLetterFloor? = nil) throws -> [String]
    {
        var writer = ByteWriter()
        machine.encodeSnapshot(into: &writer)
        var restoredCopy = try QueueMachine(snapshot: writer.take(), settings: QueueSettings())
        index += 1
        var encoder = CommandEncoder()
        for command in [.session(session(1), sequence)] + commands {
            if job != nil || floor != nil, case .enqueue(let run) = command {
                encoder.enqueue(run.options, job: job, floor: floor, length: run.length) { _ in }
            } else {
                encoder.add(command)
            }
        }
        for command in commands {
            if case .enqueue(let run) = command, run.options.isStaged { stagedIndices.insert(index) }
            if case .commit = command { stagedIndices = [] }
            if case .close = command { stagedIndices = [] }
        }
        let next = entry(index, encoder.take())
        sequence += UInt64(commands.filter { !$0.isLeaderOnly }.reduce(0) { $0 + $1.count })
        var effects: [QueueEffect] = []
        var restoredEffects: [QueueEffect] = []
        machine.apply(next, into: &effects)
        restoredCopy.apply(next, into: &restoredEffects)
        #expect(effects == restoredEffects && machine.stateHash() == restoredCopy.stateHash())
        let liveIndexValues = machine.liveIndices.flatMap { $0.lowerBound.rawValue...$0.upperBound.rawValue }
        let visibleIndices = Set(machine.liveMessages().map(\.index.rawValue))
        #expect(Set(liveIndexValues) == visibleIndices.union(stagedIndices))
        outcomes = effects.compactMap { if case .outcome(_, _, let outcome) = $0 { outcome } else { nil } }
        deliveries = effects.compactMap { if case .deliver(let delivery) = $0 { delivery } else { nil } }
        var delivered: [String] = []
        for delivery in deliveries {
            for offset in 0..<delivery.count {
                let name = names[MessageID(index: delivery.index, ordinal: delivery.firstOrdinal + offset)] ?? "?"
                numbers[name] = delivery.firstNumber + UInt64(offset)
                delivered.append(name)
            }
        }
        return delivered
    }
}

extension [ListedRange] {
    var ids: [MessageID] {
        flatMap { range in range.ordinals.map { MessageID(index: range.index, ordinal: UInt16($0)) } }
    }
}

func job(_ action: JobHeader.Action, _ key: UInt64 = 1, ttl: UInt64 = 0, size: UInt32 = 1_000) -> JobHeader {
    JobHeader(key: JobKey(high: key &* 0x9e37_79b9_7f4a_7c15, low: key), action: action, cacheTTL: ttl, cacheSize: size)
}
