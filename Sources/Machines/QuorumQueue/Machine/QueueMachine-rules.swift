public import Primitives

// The rules from queue arguments and policies: message TTL, length limits, delivery limit and delayed retry.
extension QueueMachine {
    /// Applies new queue arguments and policies, unless they come from older metadata than the current ones. Otherwise
    /// a leader with stale metadata could restore a lifted limit and drop messages.
    mutating func configure(_ rules: QueueRules, asOf index: LogIndex) {
        guard index >= rulesIndex else { return }
        rulesIndex = index
        self.rules = rules
        if rules.limits.rate == 0 { rotation.throttle.bucket = TokenBucket() }
        if backlog.ready.hasGroups || rules.limits.grouping != 0 {
            backlog.ready.groups.configure(rules, version: version, at: appliedIndex, time: time.milliseconds)
        }
        guard !rules.singleActiveConsumer, let slot = activeSlot else { return }
        activeSlot = nil
        addToRotation(slot)
    }

    // MARK: Enqueueing

    /// Stores `count` messages of one group, starting at log position `first`. Rejects those that do not fit into their
    /// group, or into a queue whose overflow setting rejects publishes.
    /// - Returns: whether all messages were accepted.
    mutating func store(
        _ run: EnqueueRun, _ first: Position, count: Int, in context: CommandContext, at index: Int,
        into effects: inout [QueueEffect]
    ) -> Bool {
        traffic.published += UInt64(count)
        let options = run.options
        var state = initialState(of: run, in: context)
        defer {
            if behaviour.recordsLengths && rules.maxLengthBytes == nil {
                backlog.ready.averageLengths(of: rules.rank(of: options.priority))
            }
        }
        let priority = rules.rank(of: options.priority)
        if options.mustFit,
            case let insertion = Insertion(count: count, length: Int(state.length), isDelayed: options.delay ?? 0 > 0),
            !admits(insertion, from: index, into: &effects)
        {
            let refusedRun = MessageRun(first: first, count: UInt16(count), state: state)
            refuse(refusedRun, options, at: index, through: context.sequence - 1, into: &effects)
            return false
        }
        if let delay = options.delay, delay > 0 {
            state.priority = priority
            let delayedRun = MessageRun(first: first, count: UInt16(count), state: state)
            // Delayed messages do not count against the limits, but a full queue rejects them, unless their sender
            // keeps rejected messages (`isKept`) or they must be stored (`isAdmitted`).
            let isLimitChecked = behaviour.limitsDelayedMessages && !options.isKept && !options.isAdmitted
            if isLimitChecked && freeCapacity(for: state, isDeadLetter: options.isDeadLetter) == 0 {
                makeRoom(into: &effects)
                guard freeCapacity(for: state, isDeadLetter: options.isDeadLetter) > 0 else {
                    refuse(delayedRun, options, at: index, through: context.sequence - 1, into: &effects)
                    return false
                }
            }
            backlog.delayed.insert(delayedRun, due: timeAfter(delay))
            return true
        }
        guard rules.overflow != .dropHead || state.group != 0 && rules.limits.groupMaxLength != 0, !options.isAdmitted
        else {
            if options.isStaged {
                state.priority = priority
                backlog.ready.add(staged: MessageRun(first: first, count: UInt16(count), state: state))
            } else {
                backlog.ready.append(first, count: count, state: state, priority: priority)
            }
            return true
        }
        var rest = MessageRun(first: first, count: UInt16(count), state: state)
        // Keep incoming dead letters in order: after rejecting one, reject the rest until the sender has seen that.
        if behaviour.keepsDeadLettersInOrder, options.isDeadLetter,
            sessions[index].outcomes.last?.outcome == .rejected(.full)
        {
            traffic.refused += UInt64(count)
            for sequence in context.sequence - UInt64(count)..<context.sequence {
                record(.rejected(.full), at: index, sequence: sequence, into: &effects)
            }
            return false
        }
        while rest.count > 0 {
            var freeCount = freeCapacity(for: state, isDeadLetter: options.isDeadLetter)
            if freeCount == 0 {
                makeRoom(into: &effects)
                freeCount = freeCapacity(for: state, isDeadLetter: options.isDeadLetter)
                guard freeCount > 0 else {
                    rest.state.priority = priority
                    refuse(rest, options, at: index, through: context.sequence - 1, into: &effects)
                    return false
                }
            }
            let takenCount = min(freeCount, Int(rest.count))
            backlog.ready.append(rest.first, count: takenCount, state: state, priority: priority)
            _ = rest.split(at: takenCount)
        }
        return true
    }

    /// Delivers and expires messages before a publish is rejected, because those must not count against a limit.
    mutating func makeRoom(into effects: inout [QueueEffect]) {
        serve(into: &effects)
        if behaviour.expiresBeforeCounting { expire() }
    }

    /// The attributes of newly published messages, except their priority.
    @inline(__always)
    func initialState(of run: EnqueueRun, in context: CommandContext) -> MessageState {
        let options = run.options
        var state = MessageState.plain
        state.group = options.group
        var lifetime = rules.messageTTL
        if let messageTTL = options.expiration { lifetime = min(messageTTL, lifetime ?? messageTTL) }
        if let lifetime {
            // The TTL starts when the publish delay ends.
            state.expiry = timeAfter(
                min(options.delay ?? 0, QueueRules.maxDuration) + min(lifetime, QueueRules.maxDuration))
        }
        if rules.maxLengthBytes != nil {
            state.length = UInt32(clamping: run.countedLength)
        } else if behaviour.recordsLengths {
            // A byte limit may be set later, so record a size. Messages that share a mean size take less memory.
            state.length = context.meanLength ?? UInt32(clamping: run.countedLength)
        }
        return state
    }

    private func timeAfter(_ milliseconds: UInt64) -> UInt64 {
        time.milliseconds + min(milliseconds, QueueRules.maxDuration)
    }

    /// Returns how many more such messages fit into their group and, if it rejects publishes, into the queue.
    ///
    /// Dead letters that wait to be forwarded to the dead-letter exchange count against the limits. They are ignored if
    /// the new message is itself a dead letter, or two full queues that dead-letter to each other would deadlock.
    ///
    /// - Parameter old: The ready message that the new one replaces. Only limits whose usage would grow are checked.
    func freeCapacity(for state: MessageState, isDeadLetter: Bool = false, replacing old: MessageState? = nil) -> Int {
        // Dead letters ignore a group's limit: they arrive in order, so rejecting one would block all other groups.
        var capacity =
            state.group != 0 && backlog.ready.hasGroups && !isDeadLetter && old?.group != state.group
            ? backlog.ready.groups.capacity(of: state.group) : .max
        guard rules.overflow != .dropHead else { return capacity }
        let countsDeadLetters =
            (rules.hasDeadLetterExchange || !behaviour.ignoresParkedForLimit)
            && !(isDeadLetter && behaviour.ignoresOwnDeadLettersForLimit)
        let blocked = backlog.deadLetters.blocked.excess(over: deadLetterSlot.map { Int(consumers[$0].prefetch) } ?? 0)
        let deadLetterCount = countsDeadLetters ? backlog.deadLetters.count + blocked.count : 0
        let deadLetterBytes = countsDeadLetters ? backlog.deadLetters.bytes + blocked.bytes : 0
        if let limit = rules.maxLength, old == nil {
            capacity = min(capacity, max(0, Int(clamping: limit) - backlog.ready.count - deadLetterCount))
        }
        if let limit = rules.maxLengthBytes, state.length > old?.length ?? 0 {
            let growth = Int(state.length - (old?.length ?? 0))
            capacity = min(capacity, max(0, Int(clamping: limit) - backlog.ready.bytes - deadLetterBytes) / growth)
        }
        return capacity
    }

    mutating func refuse(
        _ run: MessageRun, _ options: PublishOptions, at index: Int, through last: UInt64,
        into effects: inout [QueueEffect]
    ) {
        traffic.refused += UInt64(run.count)
        let isDeadLettered = rules.overflow == .rejectPublishDeadLetter && !options.isKept
        let reason: RejectReason =
            isDeadLettered && rules.hasDeadLetterExchange && behaviour.reportsDeadLetteredRefusals
            ? .deadLettered : .full
        // A staged transaction has one outcome, that of its commit.
        for sequence in last - UInt64(run.count) + 1...last where !options.isStaged {
            record(.rejected(reason), at: index, sequence: sequence, into: &effects)
        }
        if isDeadLettered { deadLetter(run, .maxlen) }
    }

    // MARK: Time

    /// Ends pauses, releases delayed messages and expires messages, as of the new log entry's timestamp.
    mutating func processTimeouts() {
        if time.milliseconds >= rotation.nextResume { resumeConsumers() }
        if time.milliseconds >= rotation.throttle.pausedUntil { rotation.throttle.pausedUntil = 0 }
        if backlog.ready.hasGroups { backlog.ready.advanceGroups(to: time.milliseconds) }
        if backlog.reserved.count | backlog.jobs.count | publishers.receipts.count != 0 {
            backlog.expireRecords(at: time.milliseconds, planted)
            publishers.receipts.expire(at: time.milliseconds)
        }
        while let run = backlog.delayed.pop(due: time.milliseconds) {
            if !planted(.retryFreesSlot) { backlog.ready.endDelay(of: run) }
            scratch.runsToRequeue.append(run)
        }
        if !scratch.runsToRequeue.isEmpty { backlog.ready.insert(&scratch.runsToRequeue) }
        expire()
    }

    mutating func expire() { expire(before: time.milliseconds + 1) }

    /// Removes messages that expire strictly before `time`. The delivery code passes the current time, so a new message
    /// with a TTL of 0 survives long enough to reach a waiting consumer.
    mutating func expire(before time: UInt64) {
        while let run = backlog.ready.popExpired(before: time) { deadLetter(run, .expired) }
    }

    /// Removes messages that are being requeued if their TTL has ended, and returns whether it has. Otherwise they
    /// would get the same chance as a new message with a TTL of 0.
    mutating func expireIfDue(_ run: MessageRun) -> Bool {
        guard run.state.expiry <= time.milliseconds, behaviour.expiresAtRequeue else { return false }
        deadLetter(run, .expired)
        return true
    }

    /// When the next TTL, delay, reservation, pause or wait for a rate ends. The leader then proposes a `tick` command.
    public var nextTimeout: WallTime? {
        var next = min(backlog.nextTimeout, min(rotation.nextResume, rotation.throttle.wakeAt))
        next = min(next, backlog.jobs.nextCleanUp(after: time.milliseconds))
        next = min(next, publishers.receipts.nextCleanUp(after: time.milliseconds))
        return next == MessageState.never ? nil : WallTime(milliseconds: next)
    }

    // MARK: Length

    /// Under `dropHead`, drops or dead-letters messages from the head until the queue is within its length limits.
    mutating func enforceLengthLimits() {
        guard rules.overflow == .dropHead else { return }
        if let limit = rules.maxLength {
            while backlog.ready.count > Int(clamping: limit),
                let run = backlog.ready.dropHead(limit: backlog.ready.count - Int(clamping: limit))
            {
                deadLetter(run, .maxlen)
            }
        }
        if let limit = rules.maxLengthBytes {
            while backlog.ready.bytes > Int(clamping: limit), let run = backlog.ready.dropHead(limit: 1) {
                deadLetter(run, .maxlen)
            }
        }
    }

    // MARK: Requeueing

    /// Requeues the messages in `scratch.runsToRequeue` at their original positions, at once or after a retry delay.
    /// Dead letters and messages over the delivery limit join the queue's dead letters instead.
    ///
    /// - Parameters:
    ///   - due: the time of redelivery, which overrides the queue's retry delay.
    ///   - getter: the session's `basic.get` pseudo-consumer. It has no prefetch limit, so it pauses during a back-off.
    mutating func requeueCollectedMessages(_ reason: ReturnReason, until due: WallTime? = nil, getter: Int? = nil) {
        let requestedDelay = due.map { $0.milliseconds - min($0.milliseconds, time.milliseconds) }
        var requeuedRuns: [MessageRun] = []
        swap(&requeuedRuns, &scratch.runsToRequeue)
        var deadLetterRuns: [MessageRun] = []
        // A sole consumer that nacks a message gets no other message until the retry, so its back-off is capped.
        let waitsForRetry =
            behaviour.backsOffOnlySerialConsumers && !requeuedRuns.isEmpty
            && (getter == nil ? hasSingleSerialConsumer : attachedConsumerCount == 0)
        requeuedRuns.removeAll { run in
            if run.state.death != nil {
                deadLetterRuns.append(run)
            } else if let limit = rules.deliveryLimit, run.state.deliveryCount > limit {
                guard behaviour.extendsDefaultDeliveryLimit,
                    rules.allowsExtraFailure(run.state, reason, hasShortRetries: waitsForRetry)
                else {
                    deadLetter(run, .deliveryLimit)
                    return true
                }
                // Past the default limit, restart the back-off without the cap, and let later messages be delivered.
                let failures = run.state.deliveryCount - QueueRules.extraFailures
                guard let delay = requestedDelay ?? rules.retryDelay(after: failures, reason), delay > 0 else {
                    return expireIfDue(run)
                }
                backlog.delayed.insert(run, due: timeAfter(delay))
            } else if requestedDelay != 0,
                var delay = requestedDelay ?? rules.retryDelay(after: run.state.deliveryCount, reason)
            {
                // A message group keeps its own order, so its back-off need not block the whole queue.
                var isBackOff =
                    behaviour.backsOffInOrder && due == nil && rules.delayedRetry == .refused && run.state.group == 0
                if isBackOff && behaviour.backsOffOnlySerialConsumers && !rules.singleActiveConsumer {
                    isBackOff = waitsForRetry
                    if isBackOff { delay = min(delay, DelayedRetryRule.maxBlockingBackOff) }
                }
                if run.state.isGroupRetry && !planted(.retryFreesSlot) {
                    backlog.ready.groups.adjustSlots(of: run.state.group, retrying: Int(run.count))
                }
                if due == nil && rules.delayedRetryJitter != 0 {
                    backlog.delayed.insert(
                        run, due: timeAfter(delay), jitter: delay * UInt64(rules.delayedRetryJitter) / 100)
                } else {
                    backlog.delayed.insert(run, due: timeAfter(delay), isBackOff: isBackOff)
                }
                if isBackOff, let getter {
                    consumers[getter].pausedUntil = max(consumers[getter].pausedUntil, timeAfter(delay))
                    rotation.recordPause(until: consumers[getter].pausedUntil)
                }
            } else {
                return expireIfDue(run)
            }
            return true
        }
        backlog.deadLetters.prepend(deadLetterRuns)
        backlog.ready.insert(&requeuedRuns)
        swap(&requeuedRuns, &scratch.runsToRequeue)
    }
}

extension EnqueueRun {
    /// The bytes of each message that count towards the queue's byte limit.
    var countedLength: Int { max(0, length - Int(options.headLength)) }
}
