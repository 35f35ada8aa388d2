import Primitives

/// The publish of one message that has a job key (``JobHeader``).
/// A *job* is a message with a deduplication key. A *receipt* is a key that records the arrival of a moved message.
struct JobPublish {
    /// How many receipts a queue keeps to deduplicate moved messages, and for how many milliseconds.
    fileprivate static let receiptLimit = 65_536
    fileprivate static let receiptLifetime: UInt64 = 24 * 3_600_000

    let job: JobHeader
    let run: EnqueueRun
    let position: Position
    let context: QueueMachine.CommandContext
    let sessionIndex: Int
}

extension QueueMachine {
    /// Applies the job header's action. Returns true to confirm the publish, and false to reject it.
    @inline(never)
    mutating func apply(_ publish: JobPublish, into effects: inout [QueueEffect]) -> Bool {
        switch publish.job.action {
        case .receipt: return storeWithReceipt(publish, into: &effects)
        case .move: return storeMovedMessage(publish, into: &effects)
        case .replace: return replace(publish, into: &effects)
        case .cancel:
            if let oldMessage = waitingMessage(of: publish) {
                backlog.delete(oldMessage)
                traffic.recordRemoval { $0.cancelled += 1 }
            }
            traffic.recordRemoval { $0.cancellations += 1 }
        case .drop where isDuplicate(publish), .dropWithoutTaking where isDuplicate(publish):
            traffic.recordRemoval { $0.duplicates += 1 }
        case .dropWithoutTaking: return store(publish, into: &effects)
        case .drop, .adopt:
            guard store(publish, into: &effects) else { return false }
            assignKey(of: publish, limit: publish.job.action == .drop ? publish.job.cacheSize : JobHeader.cacheLimit)
            return true
        }
        traffic.published += 1
        return true
    }

    private mutating func store(_ publish: JobPublish, into effects: inout [QueueEffect]) -> Bool {
        store(publish.run, publish.position, count: 1, in: publish.context, at: publish.sessionIndex, into: &effects)
    }

    private mutating func assignKey(of publish: JobPublish, limit: UInt32) {
        let until =
            publish.job.cacheTTL == 0 || publish.job.action == .replace ? 0 : time.milliseconds + publish.job.cacheTTL
        let record = JobIndex.Record(position: publish.position, key: publish.job.key, until: until, isWaiting: true)
        backlog.jobs.insert(record, limit: Int(limit))
    }

    private mutating func waitingMessage(of publish: JobPublish) -> WaitingMessage? {
        guard let id = waitingJob(publish.job.key) else { return nil }
        return backlog.reserved[Position(id)]?.message ?? backlog.find(Position(id))
    }

    private mutating func isDuplicate(_ publish: JobPublish) -> Bool {
        guard let record = backlog.jobs[publish.job.key] else { return false }
        guard record.isWaiting else { return record.until > time.milliseconds }
        // A message that is being moved away will not be delivered here.
        guard backlog.reserved[record.position] == nil else { return false }
        // An expired message stays until it reaches the head, but must not cause a new one to be dropped.
        guard backlog.ready.expiringCount > 0, let oldMessage = waitingMessage(of: publish)
        else { return true }
        return oldMessage.run.state.expiry > time.milliseconds
    }

    /// Stores a moved message. A rejection is recorded and final: the source then releases the message, and a late copy
    /// from another node would duplicate it.
    private mutating func storeMovedMessage(_ publish: JobPublish, into effects: inout [QueueEffect]) -> Bool {
        let refusalID = publish.run.options.publishingID?.refusal
        guard let refusalID, !publishers.isDuplicate(refusalID) else { return refuse(publish, into: &effects) }
        let isKeyFree = publish.job.key != .absent && !isDuplicate(publish)
        guard store(publish, into: &effects) else {
            publishers.recordAccepted(
                refusalID, at: appliedIndex, version: version,
                isDeadLetter: !behaviour.usesDeadLetterFloors)
            return false
        }
        if isKeyFree && backlog.jobs.count < publish.job.cacheSize {
            assignKey(of: publish, limit: publish.job.cacheSize)
        }
        return true
    }

    private mutating func storeWithReceipt(_ publish: JobPublish, into effects: inout [QueueEffect]) -> Bool {
        guard publishers.receipts[publish.job.key] == nil else { return true }
        guard store(publish, into: &effects) else { return false }
        let until = time.milliseconds + JobPublish.receiptLifetime
        let record = JobIndex.Record(position: publish.position, key: publish.job.key, until: until, isWaiting: false)
        publishers.receipts.insert(record, limit: JobPublish.receiptLimit)
        return true
    }

    /// Drops the receipts of the messages about to be purged. Otherwise a repeated move would be confirmed without
    /// storing anything, and the source would delete the only copy.
    @inline(never)
    mutating func forgetPurgedReceipts(ofDeadLetters: Bool) {
        let count =
            ofDeadLetters
            ? backlog.deadLetters.count : backlog.ready.count + backlog.delayed.count
        guard count > 0 else { return }
        let purgedPositions = publishers.receipts.positions { position in
            if ofDeadLetters { return backlog.deadLetters.runs.message(at: position) != nil }
            guard backlog.reserved[position] == nil else { return false }
            return backlog.delayed.runs.message(at: position) != nil
                || messages(.ready, among: [position.messageID]).contains { !$0.isReserved }
        }
        for position in purgedPositions { publishers.receipts.forget(at: position) }
    }

    private mutating func replace(_ publish: JobPublish, into effects: inout [QueueEffect]) -> Bool {
        guard let oldMessage = waitingMessage(of: publish) else {
            // Reject at the key limit. Evicting a key instead would make a later cancellation miss its message.
            guard backlog.jobs.waitingCount < publish.job.cacheSize || publish.run.options.isAdmitted
            else { return refuse(publish, into: &effects) }
            guard store(publish, into: &effects) else { return false }
            assignKey(of: publish, limit: JobHeader.cacheLimit)
            return true
        }
        var newMessage = MessageRun(
            first: publish.position, count: 1, state: initialState(of: publish.run, in: publish.context))
        newMessage.state.priority = rules.rank(of: publish.run.options.priority)
        let isDelayed = publish.run.options.delay ?? 0 > 0
        let replacedState =
            oldMessage.status == .ready && backlog.reserved[oldMessage.run.first] == nil ? oldMessage.run.state : nil
        let isLimited = !isDelayed && !publish.run.options.isAdmitted
        // Deliver first, because messages that consumers can take now do not count against the limit. The old message
        // is not ready, so it cannot be delivered. Expire nothing here: the code below needs the old message.
        if isLimited && replacedState == nil && freeCapacity(for: newMessage.state) == 0 { serve(into: &effects) }
        guard !isLimited || freeCapacity(for: newMessage.state, replacing: replacedState) > 0 else {
            traffic.published += 1
            refuse(
                newMessage, publish.run.options, at: publish.sessionIndex, through: publish.context.sequence - 1,
                into: &effects)
            return false
        }
        // Insert the new message before deleting the old one, so that their group keeps its round-robin position.
        if isDelayed {
            var forcedRun = publish.run
            forcedRun.options.admit()
            _ = store(
                forcedRun, publish.position, count: 1, in: publish.context, at: publish.sessionIndex, into: &effects)
        } else {
            traffic.published += 1
            if newMessage.state.group == oldMessage.run.state.group {
                backlog.ready.places.inheritPlace(from: oldMessage.run, to: publish.position)
            }
            backlog.ready.insert(newMessage)
        }
        backlog.delete(oldMessage)
        traffic.recordRemoval { $0.replaced += 1 }
        assignKey(of: publish, limit: JobHeader.cacheLimit)
        return true
    }

    private mutating func refuse(_ publish: JobPublish, into effects: inout [QueueEffect]) -> Bool {
        traffic.published += 1
        traffic.refused += 1
        record(.rejected(.full), at: publish.sessionIndex, sequence: publish.context.sequence - 1, into: &effects)
        return false
    }

    /// Removes the waiting message with this key for an operator, unless it is being moved.
    @inline(never)
    mutating func cancelJob(_ key: JobKey) -> Outcome {
        guard let id = waitingJob(key), let message = backlog.find(Position(id)) else { return .edited(mask: 0) }
        backlog.delete(message)
        traffic.recordRemoval { $0.cancelled += 1 }
        return .edited(mask: 1)
    }

    /// The number of job keys that belong to waiting messages or are remembered for deduplication.
    public var jobKeyCount: Int { backlog.jobs.count }

    /// The number of keys that are only remembered, because their messages have been delivered.
    public var rememberedKeyCount: Int { backlog.jobs.count - backlog.jobs.waitingCount }

    /// The most keys that one `forgetKeys` command forgets, so that it cannot stall the queue.
    public static var keyEvictionLimit: Int { 32_768 }

    /// The message that has the key and waits for its first delivery.
    public func waitingJob(_ key: JobKey) -> MessageID? {
        backlog.jobs[key].flatMap { $0.isWaiting ? $0.position.messageID : nil }
    }
}
