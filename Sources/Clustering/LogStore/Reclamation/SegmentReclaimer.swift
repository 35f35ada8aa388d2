import Primitives

/// The state machine that compacts one log segment, the *victim*, at a time. `NodeLog` drives it; the log's caller does
/// the I/O and says which entries are still needed.
///
///     idle ─▶ readingFooter ─▶ examining ⇄ asking
///                                  │ ▲
///                        something │ │ nothing left of the batch
///                             live ▼ │
///                               copying ⇄ loading        one batch at a time, until its copies are durable
///
///     examining ─ all seen ─▶ confirming ⇄ recheckingLiveness ─ nothing live ─▶ awaitingSync ─▶ retiring ─▶ idle
struct SegmentReclaimer: Sendable {
    enum Phase: Sendable {
        case idle
        case readingFooter(UInt32)
        /// Ready to check which of the segment's next records are still needed.
        case examining
        /// Waiting for the log's caller to say which Raft entries among these records are still needed.
        case asking([LocatedRecord])
        /// Records that are still needed are being copied from the old segment to the end of the log.
        case copying
        /// A batch of live records is being read.
        case loading
        /// Copying is done. A second pass confirms that nothing in the old segment is still needed.
        case confirming
        case recheckingLiveness
        /// Waiting until this many queued batches are durable. They may hold the truncations or snapshots that made the
        /// old segment's records obsolete, so deleting the segment sooner could lose data in a crash.
        case awaitingSync(UInt64)
        case retiring
    }

    private(set) var phase = Phase.idle
    private(set) var victim: SegmentContents?
    private var items: [RecoveredItem] = []
    // How far compaction has examined the segment: which run of records, which record in the run, and its byte offset.
    private var item = 0
    private var position = 0
    private var start = 0
    /// The records that compaction must copy next. Copying has begun for the first `copiedCount` of them.
    private var liveRecords: [LocatedRecord] = []
    private var copiedCount = 0
    /// The log's newest segment at the time when compaction last chose records for copying.
    private(set) var selectionSegment: UInt32 = 0
    /// The record lists of sealed segments whose footers are damaged, rebuilt by scanning the files.
    private var rebuiltContents: [SegmentContents]
    var planted = BugSwitch()

    /// The maximum number of records in one request that asks which records are still needed.
    static var livenessBatchLimit: Int { 4_096 }

    init(contents: [SegmentContents]) { rebuiltContents = contents }

    /// Stores a segment's record list, rebuilt by a scan, so that it can be compacted despite its damaged footer.
    mutating func addRebuiltContents(_ contents: SegmentContents) {
        rebuiltContents.removeAll { $0.segment == contents.segment }
        rebuiltContents.append(contents)
    }

    var isIdle: Bool { if case .idle = phase { true } else { false } }

    // MARK: Steps

    /// Starts reclaiming a segment. Returns false if its footer must be read first.
    mutating func begin(_ segment: UInt32) -> Bool {
        invariant(isIdle && victim == nil, "one segment is compacted at a time")
        phase = .readingFooter(segment)
        guard let contents = rebuiltContents.first(where: { $0.segment == segment }) else { return false }
        return footerRead(contents)
    }

    /// Sets the record list of the segment being compacted. Returns false if the list is invalid.
    mutating func footerRead(_ contents: SegmentContents) -> Bool {
        guard contents.retirement != nil else { return false }
        do throws(LogStoreFailure) {
            items = try contents.items()
        } catch {
            return false
        }
        victim = contents
        rewind()
        phase = .examining
        return true
    }

    /// Returns the next records of the segment being compacted, or an empty array at its end.
    mutating func nextRecords() -> [LocatedRecord] {
        var recordBatch: [LocatedRecord] = []
        while recordBatch.count < SegmentReclaimer.livenessBatchLimit && item < items.count {
            let records = items[item].item.records
            recordBatch.append(items[item].located(position, start: start))
            start += Int(records[position].length)
            position += 1
            if position == records.count {
                item += 1
                position = 0
                start = 0
            }
        }
        return recordBatch
    }

    mutating func ask(_ recordBatch: [LocatedRecord], active: UInt32) {
        invariant(victim.map { $0.segment < active } ?? false, "the segment being compacted precedes the active one")
        selectionSegment = active
        phase = .asking(recordBatch)
    }

    mutating func copy(_ records: [LocatedRecord]) {
        invariant(copiedCount >= liveRecords.count, "all live records of the previous batch were passed on for copying")
        liveRecords = records
        copiedCount = 0
        phase = .copying
    }

    /// Returns the next live records to copy: up to `limit` bytes, or one larger record. Empty if none are left.
    mutating func nextBatch(limit: Int) -> [LocatedRecord] {
        var batch: [LocatedRecord] = []
        var bytes = 0
        while copiedCount < liveRecords.count {
            let cost = Int(liveRecords[copiedCount].length) + SegmentUsage.directoryOverhead
            guard batch.isEmpty || bytes + cost <= limit else { break }
            bytes += cost
            batch.append(liveRecords[copiedCount])
            copiedCount += 1
        }
        phase = batch.isEmpty ? .examining : .loading
        return batch
    }

    mutating func loaded() { phase = .copying }

    mutating func confirm() {
        invariant(
            item == items.count && copiedCount >= liveRecords.count,
            "the second pass begins after all records were examined")
        rewind()
        phase = .confirming
    }

    mutating func continueConfirming() { phase = .confirming }
    mutating func beginLivenessRecheck() { phase = .recheckingLiveness }
    mutating func awaitSync(until count: UInt64) { phase = .awaitingSync(count) }
    mutating func retire() { phase = .retiring }

    /// Ends the compaction of the current segment, whether it succeeded or was abandoned.
    mutating func end(isRetired: Bool) {
        if isRetired, let victim { rebuiltContents.removeAll { $0.segment == victim.segment } }
        victim = nil
        items = []
        liveRecords = []
        phase = .idle
    }

    private mutating func rewind() {
        item = 0
        position = 0
        start = 0
    }
}
