import Primitives

/// The result of one step of log compaction.
package enum ReclaimProgress: Hashable, Sendable {
    /// No segment holds enough garbage to be worth compacting.
    case idle
    /// Compaction is waiting for queued records to become durable.
    case waiting
    case stepped
    /// The segment was removed from the log. Its file was deleted or kept for reuse.
    case retired(UInt32)
}

// Reclamation (log compaction) copies a segment's live records to the end of the log, then retires (removes) it.
extension NodeLog {
    /// The size and live data of each segment in use, sorted by number. The last one is the active segment.
    package var segmentUsages: [SegmentUsage] { accounts.accounts }

    /// Whether compaction must ignore its rate limit: garbage exceeds the tolerated amount and twice the live data.
    package var isReclamationUrgent: Bool {
        accounts.sealedDeadBytes > max(reclamationTolerance, 2 * accounts.sealedCompactedBytes)
    }

    /// The bytes of garbage that are allowed to remain in sealed segments, however little data is live.
    private var reclamationTolerance: Int { isShortOfSpace || hasDiskAlarm ? 0 : configuration.segmentSize }

    /// The maximum bytes that compaction copies in one write, unless a single record is larger. The limit rises when
    /// garbage piles up, because small batches cannot keep up with a heavy write load.
    private var copyLimit: Int {
        let isFallingBehind = isReclamationUrgent && accounts.sealedDeadBytes > 2 * configuration.segmentSize
        return min(isFallingBehind ? 4 << 20 : 256 << 10, configuration.segmentSize / 4)
    }

    /// How many emptied segment files to keep for reuse. During a disk alarm, prepared segments count against this.
    private var spareLimit: Int { max(0, configuration.readySegments - (hasDiskAlarm ? ready.count : 0)) }

    /// Counts entries as garbage after a truncation, a snapshot, a group's removal or a repair. The record that makes
    /// them obsolete must already be queued for writing.
    package mutating func release(_ releases: [SegmentRelease]) {
        for release in releases { accounts.release(release) }
    }

    /// Returns the entries that compaction has moved since the last call. The caller must switch to each new location,
    /// or pass it to `release` if the entry is no longer needed.
    package mutating func takeRelocations() -> [Relocation] {
        defer { durableCopies = [] }
        return durableCopies
    }

    /// Returns the segments that compaction has removed since the last call. Readers should close those files.
    package mutating func takeRetiredSegments() -> [UInt32] {
        defer { retiredSegments = [] }
        return retiredSegments
    }

    /// Runs one step of compaction synchronously, for tests. Call `takeRelocations()` after each write and
    /// before the next step.
    /// - Parameter isLive: Returns, for each entry, whether it is still needed; see `ReclaimJob.ask`.
    package mutating func reclaimStep(isLive: ([EntryLocation]) -> [Bool]) throws(LogStoreFailure) -> ReclaimProgress {
        guard let job = nextReclaimJob() else { return reclaimer.isIdle ? .idle : .waiting }
        let segment = reclaimer.victim?.segment
        let outcome: ReclaimOutcome
        switch job {
        case .ask(let locations): outcome = .answers(isLive(locations))
        case .work(let work): outcome = work.run()
        }
        reclaimed(outcome)
        if let failure = outcome.failure { throw failure }
        if case .retired = outcome.kind, let segment { return .retired(segment) }
        return .stepped
    }

    /// Returns the next compaction job, or nil if there is no work or compaction is waiting for a job or a sync.
    package mutating func nextReclaimJob() -> ReclaimJob<D>? {
        while true {
            switch reclaimer.phase {
            case .idle:
                if spares.count > spareLimit { return work(.discard(spares.removeLast())) }
                let isEager = hasDiskAlarm && !isShortOfSpace
                let victim = accounts.victim(tolerance: reclamationTolerance, isEager: isEager) { disk.isLinked($0) }
                guard let victim else { return nil }
                if !reclaimer.begin(victim) { return work(.survey(victim)) }
            case .examining:
                let recordBatch = reclaimer.nextRecords()
                guard !recordBatch.isEmpty else {
                    reclaimer.confirm()
                    continue
                }
                reclaimer.ask(recordBatch, active: activeSegment)
                if let job = livenessRequest(recordBatch) { return job }
                copyLiveRecords(recordBatch, answers: [])
            case .copying:
                guard stagedCopies == nil, !isCopyUnderWay else { return nil }
                let batch = reclaimer.nextBatch(limit: copyLimit)
                if !batch.isEmpty { return work(.load(batch)) }
            case .confirming:
                let recordBatch = reclaimer.nextRecords()
                guard !recordBatch.isEmpty, !reclaimer.planted(.lateAnswerTrusted) else {
                    reclaimer.awaitSync(until: stagedCount)
                    continue
                }
                guard !recordBatch.contains(where: isNeeded) else {
                    abandonCompaction()
                    continue
                }
                reclaimer.beginLivenessRecheck()
                if let job = livenessRequest(recordBatch) { return job }
                reclaimer.continueConfirming()
            case .awaitingSync(let count):
                guard durableCount >= count else { return nil }
                guard let job = retirement() else {
                    abandonCompaction()
                    continue
                }
                reclaimer.retire()
                return job
            case .readingFooter, .asking, .loading, .recheckingLiveness, .retiring:
                return nil
            }
        }
    }

    /// Advances compaction with the result of the job that `nextReclaimJob` returned.
    package mutating func reclaimed(_ outcome: ReclaimOutcome) {
        switch (reclaimer.phase, outcome.kind) {
        case (.readingFooter(let segment), .footerRead(let contents)):
            if !reclaimer.footerRead(contents) { abandonCompaction(segment) }
        case (.readingFooter(let segment), .unreadable), (.readingFooter(let segment), .failed):
            abandonCompaction(segment)
        case (.asking(let recordBatch), .answers(let answers)):
            precondition(answers.count == recordBatch.count { $0.kind == .entries }, "an answer for each entry")
            copyLiveRecords(recordBatch, answers: answers)
        case (.loading, .loaded(let records)):
            precondition(stagedCopies == nil, "one batch of copies at a time")
            reclaimer.loaded()
            if !records.isEmpty {
                stagedCopies = RelocationBatch(records: records, selectionSegment: reclaimer.selectionSegment)
            }
        case (.recheckingLiveness, .answers(let answers)):
            // A live entry left in the segment was too damaged to copy. Keep the segment until it is repaired.
            if answers.contains(true) { abandonCompaction() } else { reclaimer.continueConfirming() }
        case (.retiring, .retired(let identity, let spare)):
            retired(identity, spare)
        case (.idle, .discarded): break
        case (.loading, .failed), (.retiring, .failed):
            reclaimer.end(isRetired: false)
        default:
            preconditionFailure("not the outcome of the job under way")
        }
    }

    // MARK: Steps

    private func work(_ kind: ReclaimWork<D>.Kind) -> ReclaimJob<D> { .work(ReclaimWork(disk: disk, kind: kind)) }

    private func livenessRequest(_ recordBatch: [LocatedRecord]) -> ReclaimJob<D>? {
        let entries = recordBatch.filter { $0.kind == .entries }.map(\.location)
        return entries.isEmpty ? nil : .ask(entries)
    }

    private mutating func copyLiveRecords(_ recordBatch: [LocatedRecord], answers: [Bool]) {
        var answers = answers[...]
        let live = recordBatch.filter { record in
            record.kind == .entries ? answers.popFirst() ?? true : isNeeded(record)
        }
        reclaimer.copy(live)
    }

    func isNeeded(_ record: LocatedRecord) -> Bool {
        record.kind != .entries
            && ledger.isNeeded(record, in: record.segment, lowestOther: accounts.lowest(except: record.segment))
    }

    private mutating func abandonCompaction(_ segment: UInt32? = nil) {
        if let segment = segment ?? reclaimer.victim?.segment { accounts.block(segment) }
        reclaimer.end(isRetired: false)
    }

    private func retirement() -> ReclaimJob<D>? {
        guard let victim = reclaimer.victim, let range = victim.retirement else { return nil }
        precondition(victim.segment < activeSegment, "retiring a segment that is not sealed")
        precondition(stagedCopies == nil && !isCopyUnderWay, "retiring a segment before its copies are durable")
        var identity = identity
        identity.retired.insert(range)
        let fits = victim.length == SegmentPreparation<D>.fileSize(configuration.segmentSize)
        let mayBeDamaged = accounts.account(of: victim.segment)?.mayBeDamaged ?? false
        let keep = fits && !mayBeDamaged && spares.count < spareLimit && victim.generation < .max
        return work(
            .retire(
                identity, SpareSegment(segment: victim.segment, generation: victim.generation), keep: keep))
    }

    private mutating func retired(_ identity: DirectoryIdentity, _ spare: SpareSegment?) {
        self.identity = identity
        if let victim = reclaimer.victim {
            accounts.remove(victim.segment)
            retiredSegments.append(victim.segment)
        }
        reclaimer.end(isRetired: true)
        if let spare { spares.append(spare) }
        if let lowest = accounts.lowest(except: nil) { ledger.prune(lowest: lowest, accounts: &accounts) }
    }

    // MARK: Accounts

    /// Adds the records of a synced write to their segment's live data, and records the moves made by compaction.
    mutating func account(for draft: FrameDraft, in segment: UInt32, recordsOffset: Int) {
        invariant(accounts.accounts.last?.segment == segment, "a frame is counted in the active segment")
        var bytes = 0
        var count = 0
        for completion in draft.completions {
            count += completion.locations.count
            for location in completion.locations { bytes += Int(location.length) }
        }
        if count > 0 { accounts.add(segment, bytes: bytes, count: count) }
        for control in draft.controls {
            var control = control
            control.segment = segment
            ledger.add(control, accounts: &accounts)
        }
        guard !draft.copies.isEmpty else { return }
        ledger.extendTombstonesForCopies(in: segment, selectionSegment: draft.copiesSelectionSegment)
        for (record, offset) in draft.copies {
            guard record.kind == .entries else {
                ledger.relocated(record, to: segment, accounts: &accounts)
                continue
            }
            invariant(record.segment < segment, "compaction copies an entry to a later segment")
            accounts.add(segment, bytes: Int(record.length))
            var copy = record.location
            copy.segment = segment
            copy.offset = UInt32(recordsOffset + offset)
            durableCopies.append(Relocation(from: record.location, to: copy))
        }
    }
}
