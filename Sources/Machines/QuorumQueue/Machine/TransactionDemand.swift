import Primitives

/// How much a transaction's messages would make a queue grow, net of duplicates, replacements and cancellations.
struct TransactionDemand {
    private struct Message {
        var isReady: Bool
        var length: Int
        var group: UInt32
    }

    private var count: Int
    private var bytes: Int
    /// False for later parts, because the first part has already counted the messages without a delay, ID or job key.
    private let countsPlainMessages: Bool
    private var byGroup: [UInt32: Int] = [:]
    /// For each job key that the transaction changes, the message that would then be waiting under that key.
    private var jobs: [JobKey: Message?] = [:]
    private var keyCount = 0
    /// How many more job keys the queue can hold. Only the `replace` action sets a limit.
    private var freeKeyCount = Int.max
    /// The groups of the new delayed messages. These do not count against a limit, but a full queue rejects them.
    private var delayed: Set<UInt32> = []

    init(count: Int, bytes: Int, countsPlainMessages: Bool) {
        self.count = count
        self.bytes = bytes
        self.countsPlainMessages = countsPlainMessages
    }

    mutating func add(_ run: EnqueueRun, _ headers: UnsafeRawBufferPointer, _ machine: inout QueueMachine) {
        if let id = run.options.publishingID, machine.publishers.isDuplicate(id) { return }
        var new = Message(isReady: run.options.delay ?? 0 == 0, length: run.countedLength, group: run.options.group)
        if let job = run.job(in: headers) { return add(new, job, &machine) }
        for message in 0..<run.count {
            new.group = run.group(of: message, in: headers)
            if !new.isReady { delayed.insert(new.group) }
            change(by: 1, new, inQueue: countsPlainMessages || run.options.publishingID != nil)
        }
    }

    private mutating func add(_ new: Message, _ job: JobHeader, _ machine: inout QueueMachine) {
        let oldMessage = jobs[job.key] ?? TransactionDemand.waitingJobMessage(job.key, in: &machine)
        let isRemembered = machine.backlog.jobs[job.key]?.until ?? 0 > machine.time.milliseconds
        if (job.action == .drop || job.action == .dropWithoutTaking) && (oldMessage != nil || isRemembered) { return }
        if job.action == .replace { freeKeyCount = Int(job.cacheSize) - machine.backlog.jobs.waitingCount }
        let storedMessage = job.action == .cancel ? nil : new
        if let oldMessage { change(by: -1, oldMessage) }
        if let storedMessage { change(by: 1, storedMessage) }
        if oldMessage == nil && storedMessage?.isReady == false { delayed.insert(new.group) }
        guard job.action != .dropWithoutTaking else { return }
        keyCount += (storedMessage == nil ? 0 : 1) - (oldMessage == nil ? 0 : 1)
        jobs[job.key] = .some(storedMessage)
    }

    private static func waitingJobMessage(_ key: JobKey, in machine: inout QueueMachine) -> Message? {
        guard let id = machine.waitingJob(key) else { return nil }
        // `find` skips a message that is being moved, so replacing such a message frees no capacity.
        let waitingMessage = machine.backlog.find(Position(id))
        return Message(
            isReady: waitingMessage?.status == .ready, length: Int(waitingMessage?.run.state.length ?? 0),
            group: waitingMessage?.run.state.group ?? 0)
    }

    private mutating func change(by sign: Int, _ message: Message, inQueue: Bool = true) {
        guard message.isReady else { return }
        if message.group != 0 { byGroup[message.group, default: 0] += sign }
        guard inQueue else { return }
        count += sign
        bytes += sign * message.length
    }

    /// Whether the transaction fits if consumers take `credit` messages at once. A queue at its limit accepts nothing,
    /// so overestimating `credit` can exceed the limit only once.
    func fits(in machine: QueueMachine, delivering credit: Int) -> Bool {
        func fits(_ needed: Int, into room: Int, less consumedAmount: Int) -> Bool {
            needed <= 0 || room > 0 && needed - consumedAmount <= room
        }
        var growth = MessageState.plain
        let consumedAmount = count > 0 ? max(0, bytes) / count * min(count, credit) : 0
        growth.length = bytes > 0 ? UInt32(clamping: max(1, bytes - consumedAmount)) : 0
        let room = machine.freeCapacity(for: .plain)
        guard fits(keyCount, into: freeKeyCount, less: 0), fits(count, into: room, less: credit),
            delayed.isEmpty || !countsPlainMessages || room > 0 || count < 0,
            machine.freeCapacity(for: growth, replacing: .plain) > 0
        else { return false }
        guard machine.backlog.ready.hasGroups else { return true }
        let groups = machine.backlog.ready.groups
        return delayed.allSatisfy { $0 == 0 || groups.capacity(of: $0) > 0 }
            && byGroup.allSatisfy {
                fits($1, into: groups.capacity(of: $0), less: min(credit, groups.concurrency(of: $0)))
            }
    }
}
