/// Selects the next sealed segment to scrub.
struct ScrubCursor: Sendable {
    private var position: UInt32 = 0
    /// The last segment that the current scrub pass will check; nil between passes.
    private var end: UInt32?
    /// Segments that could not be read at the last attempt.
    private var unreadableSegments: Set<UInt32> = []

    var isBetweenPasses: Bool { end == nil }

    /// Returns the next segment of the pass, or nil if none is left. The call after that starts a new pass.
    mutating func next(in accounts: [SegmentUsage]) -> SegmentUsage? {
        if end == nil {
            position = 0
            end = accounts.last { $0.isSealed }?.segment
        }
        // Ignore segments sealed after this scrub pass began, so that the pass finishes even while the log grows.
        guard let end, let next = accounts.first(where: { $0.segment > position && $0.isSealed && $0.hasFrames }),
            next.segment <= end
        else {
            end = nil
            return nil
        }
        position = next.segment
        return next
    }

    /// Records whether a segment could be read, and returns whether to ignore the outcome.
    /// - Returns: True for a segment's first consecutive read failure, which may be transient. The next pass retries.
    mutating func isFirstReadFailure(_ outcome: ScrubOutcome) -> Bool {
        guard outcome.isUnread else {
            unreadableSegments.remove(outcome.segment)
            return false
        }
        return unreadableSegments.insert(outcome.segment).inserted
    }
}

// Scrubbing reads cold segments periodically. Otherwise undetected damage could accumulate until no majority has an
// intact copy.
extension NodeLog {
    /// Returns a job that verifies the next sealed segment, or nil at the end of a pass; the next call starts over. Run
    /// the job on any thread and pass its result to `scrubbed`. Compaction may remove the segment meanwhile.
    package mutating func nextScrub() -> ScrubJob? {
        if scrub.isBetweenPasses { accounts.unblock() }
        return scrub.next(in: accounts.accounts).map {
            ScrubJob(segment: $0.segment, frames: $0.firstFrame...$0.lastFrame, directoryID: directoryID)
        }
    }

    /// Handles the result of a scrub job. A segment with damaged headers or a damaged footer is scheduled for
    /// compaction. The caller must repair the damaged entries and records in the returned report.
    package mutating func scrubbed(_ outcome: ScrubOutcome) -> ScrubReport {
        var report = ScrubReport(segment: outcome.segment, bytes: outcome.bytes)
        // Ignore the result if compaction removed the segment during the scrub: its file may be deleted or reused.
        guard accounts.account(of: outcome.segment) != nil, !scrub.isFirstReadFailure(outcome) else { return report }
        if !outcome.records.isEmpty || !outcome.problems.isEmpty { accounts.markAsMaybeDamaged(outcome.segment) }
        for record in outcome.records {
            if record.kind == .entries {
                report.entries.append(record.location)
            } else if isNeeded(record), let damaged = DamagedRecord(record) {
                report.records.append(damaged)
            }
        }
        report.problems = outcome.problems
        guard !report.problems.isEmpty else { return report }
        accounts.forceCompaction(outcome.segment)
        if var contents = outcome.contents, let next = successor(of: outcome.segment) {
            contents.next = next
            reclaimer.addRebuiltContents(contents)
        }
        return report
    }

    /// Returns the segment that follows `segment` in the log, even if compaction has removed it.
    private func successor(of segment: UInt32) -> UInt32? {
        let existing = accounts.accounts.first { $0.segment > segment }?.segment
        let retired = identity.retired.first { $0.first > segment }?.first
        return [existing, retired].compactMap { $0 }.min()
    }
}
