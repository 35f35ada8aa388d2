import Primitives

/// Applies the publish of one message that has a key.
struct JobPublish {
    /// How many moved messages a queue recognizes, and for how many milliseconds.
    private static let receiptLimit = 65_536
    private static let receiptTime: UInt64 = 24 * 3_600_000

    let job: JobHeader
    let run: EnqueueRun
    let position: Position
    let context: QueueMachine.CommandContext
    let sessionIndex: Int

    /// - Returns: whether the publisher gets a confirmation.
    @inline(never)
    func apply(to machine: inout QueueMachine, into effects: inout [QueueEffect]) -> Bool {
        switch job.action {
        case .receipt: return receive(in: &machine, into: &effects)
        case .move: return receiveMoved(in: &machine, into: &effects)
        case .replace: return replace(in: &machine, into: &effects)
        case .cancel:
            if let old = waiting(in: &machine) {
                machine.backlog.delete(old)
                machine.traffic.recordEnd { $0.cancelled += 1 }
            }
            machine.traffic.recordEnd { $0.cancellations += 1 }
        case .drop where isDuplicate(in: &machine), .dropWithoutTaking where isDuplicate(in: &machine):
            machine.traffic.recordEnd { $0.duplicates += 1 }
        case .dropWithoutTaking: return store(in: &machine, into: &effects)
        case .drop, .adopt:
            guard store(in: &machine, into: &effects) else { return false }
            takeKey(in: &machine, limit: job.action == .drop ? job.cacheSize : JobHeader.cacheLimit)
            return true
        }
        machine.traffic.published += 1
        return true
    }

    private func store(in machine: inout QueueMachine, into effects: inout [QueueEffect]) -> Bool {
        machine.store(run, position, count: 1, in: context, at: sessionIndex, into: &effects)
    }

    private func takeKey(in machine: inout QueueMachine, limit: UInt32) {
        let until = job.cacheTTL == 0 || job.action == .replace ? 0 : machine.time.milliseconds + job.cacheTTL
        let record = JobIndex.Record(position: position, key: job.key, until: until, isWaiting: true)
        machine.backlog.jobs.insert(record, limit: Int(limit))
    }

    private func waiting(in machine: inout QueueMachine) -> WaitingMessage? {
        guard let id = machine.waitingJob(job.key) else { return nil }
        return machine.backlog.reserved[Position(id)]?.message ?? machine.backlog.find(Position(id))
    }

    private func isDuplicate(in machine: inout QueueMachine) -> Bool {
        guard let record = machine.backlog.jobs[job.key] else { return false }
        guard record.isWaiting else { return record.until > machine.time.milliseconds }
        // A message that is being moved away will not be delivered here.
        guard machine.backlog.reserved[record.position] == nil else { return false }
        // An expired message stays until it reaches the head, but can no longer stand in for a new one.
        guard machine.backlog.ready.expiringCount > 0, let old = waiting(in: &machine)
        else { return true }
        return old.run.state.expiry > machine.time.milliseconds
    }

    /// A refusal is final, because the source releases the message while another node may still be sending it.
    private func receiveMoved(in machine: inout QueueMachine, into effects: inout [QueueEffect]) -> Bool {
        let refusal = run.options.publishingID?.refusal
        guard let refusal, !machine.publishers.isDuplicate(refusal) else { return refuse(in: &machine, into: &effects) }
        let isFree = job.key != .absent && !isDuplicate(in: &machine)
        guard store(in: &machine, into: &effects) else {
            machine.publishers.recordAccepted(
                refusal, at: machine.appliedIndex, version: machine.version,
                isDeadLetter: !machine.behaviour.usesDeadLetterFloors)
            return false
        }
        if isFree && machine.backlog.jobs.count < job.cacheSize { takeKey(in: &machine, limit: job.cacheSize) }
        return true
    }

    private func receive(in machine: inout QueueMachine, into effects: inout [QueueEffect]) -> Bool {
        guard machine.publishers.receipts[job.key] == nil || machine.planted(.ignoresReceipts) else { return true }
        guard store(in: &machine, into: &effects) else { return false }
        let until = machine.time.milliseconds + JobPublish.receiptTime
        let record = JobIndex.Record(position: position, key: job.key, until: until, isWaiting: false)
        machine.publishers.receipts.insert(record, limit: JobPublish.receiptLimit)
        return true
    }

    /// Runs before a purge. A receipt that outlived its copy would let a repeated move delete the original.
    @inline(never)
    static func forgetPurgedReceipts(in machine: inout QueueMachine, ofDeadLetters: Bool) {
        let count =
            ofDeadLetters
            ? machine.backlog.deadLetters.count : machine.backlog.ready.count + machine.backlog.delayed.count
        guard count > 0 else { return }
        let purged = machine.publishers.receipts.positions { position in
            if ofDeadLetters { return machine.backlog.deadLetters.runs.message(at: position) != nil }
            guard machine.backlog.reserved[position] == nil else { return false }
            return machine.backlog.delayed.runs.message(at: position) != nil
                || machine.messages(.ready, among: [position.messageID]).contains { !$0.isReserved }
        }
        for position in purged { machine.publishers.receipts.forget(at: position) }
    }

    private func replace(in machine: inout QueueMachine, into effects: inout [QueueEffect]) -> Bool {
        guard let old = waiting(in: &machine) else {
            // Forgetting a key instead would let a later cancellation miss its message.
            guard machine.backlog.jobs.waitingCount < job.cacheSize || run.options.isAdmitted
            else { return refuse(in: &machine, into: &effects) }
            guard store(in: &machine, into: &effects) else { return false }
            takeKey(in: &machine, limit: JobHeader.cacheLimit)
            return true
        }
        var new = MessageRun(first: position, count: 1, state: machine.initialState(of: run, in: context))
        new.state.priority = machine.rules.rank(of: run.options.priority)
        let isDelayed = run.options.delay ?? 0 > 0
        let freed = old.status == .ready && machine.backlog.reserved[old.run.first] == nil ? old.run.state : nil
        let isLimited = !isDelayed && !run.options.isAdmitted
        // Messages that consumers can take now do not count against the limit. The old one is not among them, and
        // must not expire here.
        if isLimited && freed == nil && machine.freeCapacity(for: new.state) == 0 { machine.serve(into: &effects) }
        guard !isLimited || machine.freeCapacity(for: new.state, replacing: freed) > 0 else {
            machine.traffic.published += 1
            machine.refuse(new, run.options, at: sessionIndex, through: context.sequence - 1, into: &effects)
            return false
        }
        // The new message arrives before the old one leaves, so that their group keeps its turn.
        if isDelayed {
            var admitted = run
            admitted.options.admit()
            _ = machine.store(admitted, position, count: 1, in: context, at: sessionIndex, into: &effects)
        } else {
            machine.traffic.published += 1
            if new.state.group == old.run.state.group { machine.backlog.ready.places.pass(from: old.run, to: position) }
            machine.backlog.ready.insert(new)
        }
        machine.backlog.delete(old)
        machine.traffic.recordEnd { $0.replaced += 1 }
        takeKey(in: &machine, limit: JobHeader.cacheLimit)
        return true
    }

    private func refuse(in machine: inout QueueMachine, into effects: inout [QueueEffect]) -> Bool {
        machine.traffic.published += 1
        machine.traffic.refused += 1
        machine.record(.rejected(.full), at: sessionIndex, sequence: context.sequence - 1, into: &effects)
        return false
    }
}

extension JobKey {
    /// Removes the waiting message with this key for an operator, unless it is being moved.
    @inline(never)
    func cancel(in machine: inout QueueMachine) -> Outcome {
        guard let id = machine.waitingJob(self), let message = machine.backlog.find(Position(id)) else {
            return .edited(mask: 0)
        }
        machine.backlog.delete(message)
        machine.traffic.recordEnd { $0.cancelled += 1 }
        return .edited(mask: 1)
    }
}

extension QueueMachine {
    /// The number of job keys that are taken or remembered.
    public var jobKeyCount: Int { backlog.jobs.count }

    /// The number of keys that are only remembered, because their messages have been delivered.
    public var rememberedKeyCount: Int { backlog.jobs.count - backlog.jobs.waitingCount }

    /// The most keys that one `forgetKeys` command forgets, so that it cannot stall the queue.
    public static var forgottenKeyLimit: Int { 32_768 }

    /// The message that has the key and waits for its first delivery.
    public func waitingJob(_ key: JobKey) -> MessageID? {
        backlog.jobs[key].flatMap { $0.isWaiting ? $0.position.messageID : nil }
    }
}
