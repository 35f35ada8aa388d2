import Primitives
import QuorumQueue

// The invariants of job keys. The model keeps its own keys, and checks each of the machine's decisions against them.
extension QueueModel {
    struct JobStep {
        let header: JobHeader
        /// Whether the machine found the key in use, and discarded the new or the old message.
        let hasMatched: Bool
    }

    func step(_ header: JobHeader, of run: EnqueueRun, endingAt offset: Int, _ replay: EntryReplay?) -> JobStep {
        let matchesBefore = work.jobs.removals.keyMatches
        guard machine.traffic.removals.keyMatches > matchesBefore, let replay else {
            return JobStep(header: header, hasMatched: false)
        }
        // Replaying part of a transaction may drop fewer messages than the whole, so the model decides where it can.
        if run.options.isInTransaction, let isFound = findsKey(of: header) {
            return JobStep(header: header, hasMatched: isFound)
        }
        return JobStep(header: header, hasMatched: replay.removals(through: offset).keyMatches > matchesBefore)
    }

    /// Returns nil if the key's message has expired, because the queue may or may not have removed it yet.
    private func findsKey(of header: JobHeader) -> Bool? {
        let isChange = header.action == .replace || header.action == .cancel
        guard let waiting = waitingJob(header.key)?.message else { return !isChange && isRemembered(header.key) }
        return waiting.expiry > time ? isChange || waiting.reservation == nil : nil
    }

    func waitingJob(_ key: JobKey) -> (position: UInt64, message: Message)? {
        guard let position = work.jobs.owners[key]?.position, let message = live[position], !message.wasDelivered,
            !message.hasEnded
        else { return nil }
        return (position, message)
    }

    /// Checks that the machine has acted on a message if and only if it had to. The machine may miss a message that has
    /// expired or was dropped in this entry, which the model learns only afterwards.
    ///
    /// - Parameter target: the message that the model would act on.
    mutating func checkChoice(
        _ hasActed: Bool, on target: Message?, _ invariant: String, _ command: @autoclosure () -> String
    ) {
        guard let target else {
            if hasActed { fail(invariant, "\(command()) took effect, although no message qualifies") }
            return
        }
        let mayHaveDied =
            target.expiry <= time || mayHaveDroppedMidEntry && blockingReason(for: .maxlen, of: target) == nil
        if !hasActed && !(isReady(target) && mayHaveDied) {
            fail(invariant, "\(command()) missed message \(target.stamp.message)")
        }
    }

    /// Applies the key of a new message, and returns false if the message is discarded.
    mutating func admit(_ message: inout Message, at position: UInt64, _ job: JobStep, isRefused: Bool) -> Bool {
        let (key, number) = (job.header.key, message.stamp.message)
        let keyHolder = waitingJob(key)
        switch job.header.action {
        case .receipt: fail(Releases.floorInvariant, "message \(number) is moved by a receipt")
        case .adopt: break
        case .move: if !isKeyFree(key, forMoveTo: position) { return true }
        case .dropWithoutTaking: return !checkDuplicate(number, job)
        case .drop: if checkDuplicate(number, job) { return false }
        case .cancel:
            if isRefused { fail("job keys", "cancellation \(number) was refused") }
            work.jobs.removals.cancellations += 1
            cancel(keyHolder, hasActed: job.hasMatched)
            return false
        case .replace:
            checkChoice(job.hasMatched, on: isRefused ? nil : keyHolder?.message, "job keys", "replacement \(number)")
            guard job.hasMatched, let keyHolder else { break }
            end(keyHolder.position, as: .removed)
            work.jobs.removals.replaced += 1
            work.jobs.events.append(.reached(.replacedJob))
            guard message.due == 0, message.group == keyHolder.message.group else { break }
            message.place = keyHolder.message.place ?? keyHolder.position
            message.isReturned = true
            work.jobs.events.append(.displaced(number))
        }
        guard !isRefused else { return true }
        // The new message takes over the key of a message that is being moved away.
        if let keyHolder, keyHolder.message.reservation != nil { live[keyHolder.position]?.job = nil }
        message.job = key
        let owner = JobRecords.Owner(position: position, rememberedUntil: time + job.header.cacheTTL)
        work.jobs.owners[key] = owner
        return true
    }

    private func isRemembered(_ key: JobKey) -> Bool {
        work.jobs.owners[key].map { $0.wasDelivered && $0.rememberedUntil > time } ?? false
    }

    /// Evicts the oldest remembered keys, as a memory alarm does.
    mutating func forgetKeys(keeping keptCount: Int) {
        let remembered = work.jobs.owners.filter { isRemembered($0.key) }.sorted {
            $0.value.position < $1.value.position
        }
        for (key, _) in remembered.dropLast(keptCount) { work.jobs.owners[key] = nil }
    }

    private func isKeyFree(_ key: JobKey, forMoveTo position: UInt64) -> Bool {
        guard key != .absent, !isRemembered(key) else { return false }
        guard let owner = waitingJob(key)?.message, owner.expiry > time, owner.reservation == nil else { return true }
        // The owner may have been dropped in this entry, which the model learns only afterwards.
        return mayHaveDroppedMidEntry && blockingReason(for: .maxlen, of: owner) == nil
            && machine.waitingJob(key)?.rawValue == position
    }

    private mutating func checkDuplicate(_ number: UInt64, _ job: JobStep) -> Bool {
        let isRemembered = isRemembered(job.header.key)
        if !isRemembered {
            let original = waitingJob(job.header.key).flatMap {
                $0.message.expiry > time && $0.message.reservation == nil ? $0.message : nil
            }
            checkChoice(job.hasMatched, on: original, "job keys", "the deduplication of message \(number)")
        } else if !job.hasMatched {
            fail("job keys", "message \(number) passed although its key is remembered")
        }
        guard job.hasMatched else { return false }
        work.jobs.removals.duplicates += 1
        work.jobs.events.append(.reached(isRemembered ? .rememberedJob : .duplicateJob))
        return true
    }

    mutating func cancel(_ job: (position: UInt64, message: Message)?, hasActed: Bool) {
        checkChoice(hasActed, on: job?.message, "job keys", "a cancellation")
        guard hasActed, let job else { return }
        end(job.position, as: .removed)
        work.jobs.removals.cancelled += 1
        work.jobs.events.append(.reached(.cancelledJob))
    }

    /// Compares the keys and the counters with the machine's after an entry, and records the statuses.
    mutating func checkJobs() {
        // An expired message may stay until it reaches the head, but its key is free.
        let keys = live.values.compactMap { !$0.wasDelivered && !$0.hasEnded && $0.expiry > time ? $0.job : nil }
        if Set(keys).count < keys.count { fail("job keys", "two waiting messages have the same key") }
        let wrongKeys = work.jobs.owners.keys.filter { machine.waitingJob($0)?.rawValue != waitingJob($0)?.position }
        if let key = wrongKeys.min() {
            let found = machine.waitingJob(key)?.description ?? "no message"
            let expected = waitingJob(key).map { "\(MessageID(rawValue: $0.position))" } ?? "no message"
            fail("job keys", "a key is taken by \(found), but in the model by \(expected)")
        }
        let (found, expected) = (machine.traffic.removals.ofSingleMessages, work.jobs.removals.ofSingleMessages)
        if found != expected { fail("removals are counted", "the machine counts \(found), the model \(expected)") }
        let statuses = live.mapValues { status(of: $0) }
        if statuses != work.jobs.statuses.last { work.jobs.statuses.append(statuses) }
    }
}
