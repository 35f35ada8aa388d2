import Primitives

// Consumer commands. A *slot* is a consumer's index in `consumers`; `index` is its session's in `sessions`.
extension QueueMachine {
    /// Applies an open session's command about consumers or messages. The caller has filtered out duplicates.
    mutating func apply(session command: Command, at index: Int, sequence: UInt64, into effects: inout [QueueEffect]) {
        switch command {
        case .attach(let number, let options):
            if let refusal = attach(number, options, at: index, into: &effects) {
                record(.consumerRefused(refusal), at: index, sequence: sequence, into: &effects)
            }
        case .detach(let number):
            if let slot = sessions[index].slot(of: number) { detach(slot) }
        case .setPrefetch(let number, let prefetch):
            if let slot = sessions[index].slot(of: number) {
                consumers[slot].prefetch = effectivePrefetch(prefetch)
                addToRotation(slot)
            }
        case .settle(let number, let numbers):
            guard let slot = sessions[index].slot(of: number) else { break }
            if numbers.lowerBound <= consumers[slot].reclaimedThrough {
                reportLateSettlement(at: index, sequence: sequence, into: &effects)
            }
            if consumers[slot].lookahead == Lookahead() {
                settle(slot, numbers)
            } else {
                settleWithLookahead(numbers, of: slot, into: &effects)
            }
        case .holdsReclaimed(let number, let last, let count):
            // A report from before the latest reclaim counts too few. The client's node reports that one too.
            guard let slot = sessions[index].slot(of: number), consumers[slot].reclaimedThrough == last else { break }
            consumers[slot].reclaimedCount = min(count, consumers[slot].reclaimedCount)
            addToRotation(slot)
        case .lookAhead(let number, let limit):
            if let slot = sessions[index].slot(of: number) {
                consumers[slot].lookahead.limit = UInt16(min(limit, Lookahead.largestLimit))
            }
        case .discard(let number, let numbers):
            if removesReclaimed(command, at: index) {
                reportLateSettlement(at: index, sequence: sequence, into: &effects)
            }
            if let slot = sessions[index].slot(of: number) { discard(slot, numbers) }
        case .return(let number, let numbers, .lost):
            if let slot = sessions[index].slot(of: number) {
                takeFromLostConsumer(numbers, from: slot)
                requeueFromLostConsumers()
                resumeOrDeleteConsumer(slot)
            }
        case .return(let number, let numbers, let reason):
            if let slot = sessions[index].slot(of: number) {
                take(numbers, from: slot, reason)
                requeueCollectedMessages(reason, getter: number == 0 ? slot : nil)
                resumeOrDeleteConsumer(slot)
            }
        case .postpone(let number, let numbers, let reason, let time):
            if let slot = sessions[index].slot(of: number) {
                take(numbers, from: slot, reason)
                requeueCollectedMessages(reason, until: queueTime(at: time))
                resumeOrDeleteConsumer(slot)
            }
        case .annotate(let number, let numbers, let annotations):
            guard let slot = sessions[index].slot(of: number) else { break }
            for run in consumers[slot].unsettled.runs(in: numbers) { backlog.annotations.add(annotations, to: run) }
        case .credit(let number, let limit, let drains):
            setCredit(limit, drains: drains, of: number, at: index, sequence: sequence, into: &effects)
        case .blocked(let number, let blockedDeadLetters):
            guard let slot = sessions[index].slot(of: number), slot == deadLetterSlot else { break }
            backlog.deadLetters.blocked = blockedDeadLetters.count > 0 ? blockedDeadLetters : BlockedDeadLetters()
        case .reread(let number, let numbers, let first):
            guard let slot = sessions[index].slot(of: number), slot == deadLetterSlot else { break }
            backlog.deadLetters.setIdle(false, numbers)
            effects += consumers[slot].copies(of: numbers, numberedFrom: first).map { .deliver($0) }
        case .markIdle(let number, let numbers):
            guard let slot = sessions[index].slot(of: number), slot == deadLetterSlot else { break }
            backlog.deadLetters.setIdle(true, numbers)
        case .readNextNumber: record(.nextNumber(deadLetterNumbers.next), at: index, sequence: sequence, into: &effects)
        case .closeGaps(let settled): if behaviour.closesSettledGaps { publishers.closeGaps(settled) }
        case .readFloor: record(.floor(DeadLetterFloor(of: &self)), at: index, sequence: sequence, into: &effects)
        case .get(let autoAck):
            get(autoAck: autoAck, at: index, sequence: sequence, into: &effects)
        case .takeMore(let length) where backlog.ready.isEmpty || lastTakenLength(at: index) ?? .max > length:
            record(.getEmpty, at: index, sequence: sequence, into: &effects)
        case .take, .takeMore: get(autoAck: false, isOperator: true, at: index, sequence: sequence, into: &effects)
        case .pause(let clusterTime):
            let end = queueTime(at: clusterTime)
            rotation.throttle.pausedUntil = end > time ? end.milliseconds : 0
        case .purge:
            forgetPurgedReceipts(ofDeadLetters: false)
            record(recordPurged(backlog.purge()), at: index, sequence: sequence, into: &effects)
        case .purgeDeadLetters:
            recallAllDeadLetters(into: &effects)
            forgetPurgedReceipts(ofDeadLetters: true)
            record(recordPurged(backlog.deadLetters.count), at: index, sequence: sequence, into: &effects)
            backlog.purgeDeadLetters()
        case .reviveDeadLetters:
            recallAllDeadLetters(into: &effects)
            record(.purged(UInt64(backlog.deadLetters.count)), at: index, sequence: sequence, into: &effects)
            backlog.reviveDeadLetters(version: version)
        case .edit(let edit):
            record(apply(edit, into: &effects), at: index, sequence: sequence, into: &effects)
        case .cancelJob(let key): record(cancelJob(key), at: index, sequence: sequence, into: &effects)
        case .peek(let skipped, let count):
            let peekedRuns = backlog.ready.peek(skipping: Int(skipped), count: Int(count))
            let number = UInt64(peekedRuns.reduce(0) { $0 + Int($1.count) })
            let remaining = UInt64(max(0, backlog.ready.count - Int(skipped))) - number
            record(.shown(count: number, remaining: remaining), at: index, sequence: sequence, into: &effects)
            deliverPeeked(peekedRuns, at: index, into: &effects)
        case .link(let round): publishers.links.begin(round, by: sessions[index].id, at: time)
        case .seal(let conditions): record(seal(conditions), at: index, sequence: sequence, into: &effects)
        default:
            // Nothing to do: a repeated `open` command has no effect, and `prepare` has handled a `serve` command.
            break
        }
    }

    private mutating func recordPurged(_ count: Int) -> Outcome {
        traffic.ended += UInt64(count)
        traffic.removals.purged += UInt64(count)
        return .purged(UInt64(count))
    }

    mutating func record(_ outcome: Outcome, at index: Int, sequence: UInt64, into effects: inout [QueueEffect]) {
        invariant(sequence <= sessions[index].lastApplied, "only an applied command has an outcome")
        sessions[index].record(outcome, sequence: sequence, limit: settings.outcomeLimit)
        effects.append(.outcome(sessions[index].id, sequence: sequence, outcome))
    }

    private func effectivePrefetch(_ prefetch: UInt32) -> UInt32 { prefetch == 0 ? settings.defaultPrefetch : prefetch }

    // MARK: Attaching and detaching

    private mutating func attach(
        _ number: UInt32, _ options: ConsumerOptions, at index: Int, into effects: inout [QueueEffect]
    ) -> ConsumerRefusal? {
        if number == 0 || sessions[index].slot(of: number) != nil { return .duplicate }
        if options.link != 0 { replaceConsumers(of: options.link, into: &effects) }
        if options.takesDeadLetters {
            guard replaceDeadLetterConsumer() else { return .exclusive }
        } else if !resolveExclusivity(for: options, into: &effects) {
            return .exclusive
        }
        if registeredConsumerCount >= settings.consumerLimit { return .limit }
        let id = ConsumerID(session: sessions[index].id, number: number)
        var consumer = Consumer(
            id: id, options: options, prefetch: effectivePrefetch(options.prefetch), isAttached: true)
        consumer.isSuspended = sessions[index].isSuspended
        let slot = add(consumer, at: index)
        registeredConsumerCount += 1
        recordAttached(slot)
        addToRotation(slot)
        return nil
    }

    /// Counts a newly attached consumer, and records whether it is exclusive or forwards the dead letters.
    mutating func recordAttached(_ slot: Int) {
        invariant(
            consumers[slot].options.takesDeadLetters ? deadLetterSlot == nil : exclusiveSlot == nil,
            "a conflicting consumer is detached before the new one attaches")
        if consumers[slot].options.takesDeadLetters {
            deadLetterSlot = slot
        } else {
            attachedConsumerCount += 1
            hasHadConsumer = true
            if consumers[slot].options.exclusive { exclusiveSlot = slot }
        }
    }

    private mutating func add(_ consumer: Consumer, at index: Int) -> Int {
        let slot: Int
        if let freeSlot = freeSlots.popLast() {
            slot = Int(freeSlot)
            invariant(consumers[slot].isGone, "only the slot of a deleted consumer is reused")
            consumers[slot] = consumer
        } else {
            slot = consumers.count
            consumers.append(consumer)
        }
        sessions[index].add(consumer: consumer.id.number, slot: slot)
        return slot
    }

    /// Stops deliveries to a consumer. The queue keeps the consumer's state as long as it has unsettled messages.
    mutating func detach(_ slot: Int) {
        invariant(!consumers[slot].isGone, "a deleted consumer is not detached")
        markDetached(slot)
        if consumers[slot].isQueued { rotation.remove { $0 == UInt32(slot) } }
        consumers[slot].isQueued = false
        resumeOrDeleteConsumer(slot)
    }

    private mutating func markDetached(_ slot: Int) {
        guard consumers[slot].isAttached else { return }
        consumers[slot].isAttached = false
        if deadLetterSlot == slot {
            deadLetterSlot = nil
            backlog.deadLetters.blocked = BlockedDeadLetters()
        } else {
            attachedConsumerCount -= 1
            precondition(attachedConsumerCount >= 0, "more consumers were detached than attached")
        }
        if exclusiveSlot == slot { exclusiveSlot = nil }
        if activeSlot == slot { activeSlot = nil }
    }

    /// Deletes the state of a consumer without unsettled messages. The caller must remove the consumer from the
    /// round-robin order and from its session.
    mutating func free(_ slot: Int) {
        precondition(!consumers[slot].isGone, "a consumer is freed twice")
        invariant(rotation.reservingSlot != slot, "a consumer's reservation ends before the consumer is deleted")
        markDetached(slot)
        let id = consumers[slot].id
        if id.number != 0 { registeredConsumerCount -= 1 }
        consumers[slot] = Consumer(id: id, options: ConsumerOptions(), prefetch: 1, isAttached: false)
        consumers[slot].isGone = true
        freeSlots.append(UInt32(slot))
    }

    /// Adds a consumer to the round-robin delivery order if it can receive messages.
    mutating func addToRotation(_ slot: Int) {
        if consumers[slot].isQueued || !consumers[slot].isEligible || activeSlot == slot || deadLetterSlot == slot {
            return
        }
        consumers[slot].isQueued = true
        rotation.append(UInt32(slot), priority: consumers[slot].options.priority)
    }

    /// Once a consumer has settled or requeued messages, lets it receive more, or deletes it if detached and empty.
    private mutating func resumeOrDeleteConsumer(_ slot: Int) {
        if consumers[slot].poisonCandidate != 0 { consumers[slot].resumeIfPoisonCandidateSettled() }
        addToRotation(slot)
        let id = consumers[slot].id
        guard !consumers[slot].isAttached && id.number != 0 && consumers[slot].unsettled.count == 0 else { return }
        // The client may still acknowledge a reclaimed message, and its transaction must then fail.
        guard consumers[slot].reclaimedThrough == 0 else { return }
        invariant(openSessionIndex(id.session) != nil, "a consumer does not outlive its session")
        sessions[sessionIndex(of: id.session)].remove(consumer: id.number)
        free(slot)
    }

    // MARK: Messages

    mutating func settle(_ slot: Int, _ numbers: ClosedRange<UInt64>) {
        let unsettledBefore = consumers[slot].unsettled.count
        if backlog.hasAnnotationsOrPlaces {
            for run in consumers[slot].unsettled.runs(in: numbers) { backlog.forget(run) }
        }
        if backlog.ready.hasGroups { backlog.ready.groups.release(numbers, of: consumers[slot].unsettled) }
        if archivesMessages && slot != deadLetterSlot {
            settleIntoArchive(slot, numbers)
        } else {
            consumers[slot].unsettled.remove(numbers) { _ in }
        }
        let settledCount = unsettledBefore - consumers[slot].unsettled.count
        unsettledCount -= settledCount
        if slot != deadLetterSlot {
            let autoAckedCount = min(settledCount, Int(consumers[slot].autoAckGets))
            consumers[slot].autoAckGets -= UInt32(autoAckedCount)
            traffic.acknowledged += UInt64(settledCount)
            if !consumers[slot].options.autoAck {
                traffic.manuallyAcknowledged += UInt64(settledCount - autoAckedCount)
            }
        }
        resumeOrDeleteConsumer(slot)
    }

    /// Rejects messages without requeueing: they are dead-lettered, or dropped if they already are dead letters.
    private mutating func discard(_ slot: Int, _ numbers: ClosedRange<UInt64>) {
        if backlog.ready.hasGroups { backlog.ready.groups.release(numbers, of: consumers[slot].unsettled) }
        var rejectedRuns: [MessageRun] = []
        let unsettledBefore = consumers[slot].unsettled.count
        consumers[slot].unsettled.remove(numbers) { rejectedRuns.append($0.messages) }
        unsettledCount -= unsettledBefore - consumers[slot].unsettled.count
        for run in rejectedRuns {
            if run.state.death == nil { deadLetter(run, .rejected) } else { backlog.forget(run) }
        }
        resumeOrDeleteConsumer(slot)
    }

    /// Takes unsettled messages from a consumer and collects them in `scratch.runsToRequeue` for requeueing. Those of a
    /// shovel or federation link are requeued directly.
    mutating func take(_ numbers: ClosedRange<UInt64>, from slot: Int, _ reason: ReturnReason, isLost: Bool = false) {
        releaseLostReservation(of: slot)
        if backlog.ready.hasGroups { backlog.ready.groups.release(numbers, of: consumers[slot].unsettled) }
        guard consumers[slot].options.link == 0 else { return requeue(numbers, fromLink: slot) }
        // Use a local array: exclusive access forbids the closure to use `self` while a consumer is mutated.
        var runs: [MessageRun] = []
        swap(&runs, &scratch.runsToRequeue)
        var takenCount = 0
        let countsDeadLetters = !behaviour.ignoresForwardingAttempts
        let recordsLoss = isLost && behaviour.isolatesPoisonMessages
        let threshold = isLost ? rules.poisonThreshold : nil
        consumers[slot].unsettled.remove(numbers) { run in
            var messages = run.messages
            messages.state.redelivered = true
            let countsAsDelivery = countsDeadLetters || messages.state.death == nil
            if countsAsDelivery, messages.state.acquiredCount < .max { messages.state.acquiredCount += 1 }
            if countsAsDelivery, reason.isFailure, messages.state.deliveryCount < .max {
                messages.state.deliveryCount += 1
            }
            if recordsLoss { messages.state.recordLoss(threshold: threshold) }
            runs.append(messages)
            takenCount += Int(run.count)
        }
        unsettledCount -= takenCount
        if consumers[slot].poisonCandidate != 0 { consumers[slot].resumeIfPoisonCandidateSettled() }
        swap(&runs, &scratch.runsToRequeue)
    }

    /// Takes all unsettled messages from a consumer and collects them in `scratch.runsToRequeue` for requeueing.
    mutating func takeAll(from slot: Int, _ reason: ReturnReason) {
        if consumers[slot].unsettled.count == 0 { return }
        take(1...CommandLimits.number, from: slot, reason)
    }

    mutating func requeueAll(from slot: Int, _ reason: ReturnReason) {
        takeAll(from: slot, reason)
        requeueCollectedMessages(reason)
    }

    private mutating func get(
        autoAck: Bool, isOperator: Bool = false, at index: Int, sequence: UInt64, into effects: inout [QueueEffect]
    ) {
        let isPaused =
            backlog.delayed.backOffCount > 0
            && sessions[index].slot(of: 0).map { consumers[$0].pausedUntil != 0 } ?? false
        let isAllowed =
            !isLimited || deliveryAllowance > 0 || pausedUntil != nil && rateAllowance > 0 && planted(.getIgnoresPause)
        guard hasMessage() && !isPaused && isAllowed || isOperator && !backlog.ready.isEmpty else {
            traffic.emptyGets += 1
            return record(.getEmpty, at: index, sequence: sequence, into: &effects)
        }
        let slot = sessions[index].slot(of: 0) ?? addBasicGetConsumer(at: index)
        if autoAck {
            traffic.autoAckGets += 1
            consumers[slot].autoAckGets &+= 1
        } else {
            traffic.gets += 1
        }
        let (number, start) = (consumers[slot].nextNumber, effects.count)
        if !isOperator {
            assign(to: slot, limit: 1, into: &effects)
        } else if let run = backlog.ready.assign(limit: 1, toOperator: true) {
            recordDelivery(run, to: slot, into: &effects)
        }
        // Expire the messages that are now at the head, so that the remaining count excludes them.
        if behaviour.expiresBeforeCounting { expire() }
        let outcome = Outcome.got(number: number, remaining: UInt64(backlog.ready.count))
        record(outcome, at: index, sequence: sequence, into: &effects)
        // Emit the command's outcome before the delivery, in the order in which the client expects them.
        effects.swapAt(start, effects.count - 1)
    }

    /// The body length of the message that the session has got last; nil unless it still holds that message.
    /// Early versions of the machine recorded 0 for any length, so 0 counts as unknown.
    private func lastTakenLength(at index: Int) -> UInt32? {
        guard let slot = sessions[index].slot(of: 0), case let last = consumers[slot].nextNumber - 1 else { return nil }
        let length = consumers[slot].unsettled.parts(in: last...last).first?.messages.state.length
        return length == 0 ? nil : length.map { UInt32($0) }
    }

    mutating func addBasicGetConsumer(at index: Int) -> Int {
        let id = ConsumerID(session: sessions[index].id, number: 0)
        return add(Consumer(id: id, options: ConsumerOptions(), prefetch: 1, isAttached: false), at: index)
    }

    #if TEST_HOOKS
        /// A bug for the simulator to inject: redelivers all unsettled messages, as if a snapshot had omitted them.
        package mutating func forgetDeliveries() {
            for slot in consumers.indices where !consumers[slot].isGone { takeAll(from: slot, .unused) }
            requeueCollectedMessages(.unused)
            for slot in consumers.indices where !consumers[slot].isGone { resumeOrDeleteConsumer(slot) }
            var discardedEffects: [QueueEffect] = []
            serve(into: &discardedEffects)
        }
    #endif
}
