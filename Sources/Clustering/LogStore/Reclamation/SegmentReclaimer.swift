/// The state machine that empties one segment, the *victim*, at a time. `NodeLog` drives it, and the log's caller
/// performs the I/O and the liveness checks. A *group* here is a batch of records, not a Raft group.
///
///     idle ─▶ surveying ─▶ examining ⇄ asking
///                              │ ▲
///                    something │ │ nothing left of the group
///                         live ▼ │
///                           copying ⇄ loading        one batch at a time, until its copies are durable
///
///     examining ─ all seen ─▶ confirming ⇄ askingAgain ─ nothing live ─▶ settling ─▶ retiring ─▶ idle
struct SegmentReclaimer: Sendable {
    enum Phase: Sendable {
        case idle
        /// The victim's footer is being read.
        case surveying(UInt32)
        /// The next records of the victim are to be examined.
        case examining
        /// Waiting to learn which of the entries among these records are live.
        case asking([LocatedRecord])
        /// The group's live records are being copied.
        case copying
        /// A batch of live records is being read.
        case loading
        /// Copying is done. A second pass confirms that no record is still live.
        case confirming
        case askingAgain
        /// Waiting until this many submissions are durable. They include those that made the victim's records dead.
        case settling(UInt64)
        case retiring
    }

    private(set) var phase = Phase.idle
    private(set) var victim: SegmentContents?
    private var items: [RecoveredItem] = []
    // The next record to examine: the item, the position in its run, and the bytes of the run's records before it.
    private var item = 0
    private var position = 0
    private var start = 0
    /// The current group's live records. Those from index `copied` on are not in a batch yet.
    private var live: [LocatedRecord] = []
    private var copied = 0
    /// The segment that was active when the current group's liveness was checked.
    private(set) var checkSegment: UInt32 = 0
    /// The scanned contents of the few sealed segments whose footers are damaged.
    private var known: [SegmentContents]

    /// The maximum number of records in one liveness check.
    static var groupLimit: Int { 4_096 }

    init(contents: [SegmentContents]) { known = contents }

    /// Stores the scanned contents of a segment whose footer is damaged.
    mutating func learn(_ contents: SegmentContents) {
        known.removeAll { $0.segment == contents.segment }
        known.append(contents)
    }

    var isIdle: Bool { if case .idle = phase { true } else { false } }

    // MARK: Steps

    /// Starts reclaiming a segment. Returns false if its footer must be read first.
    mutating func begin(_ segment: UInt32) -> Bool {
        phase = .surveying(segment)
        guard let contents = known.first(where: { $0.segment == segment }) else { return false }
        return surveyed(contents)
    }

    /// Sets the victim's contents. Returns false if they are unusable.
    mutating func surveyed(_ contents: SegmentContents) -> Bool {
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

    /// Returns the victim's next records, or an empty array at the end.
    mutating func nextGroup() -> [LocatedRecord] {
        var group: [LocatedRecord] = []
        while group.count < SegmentReclaimer.groupLimit && item < items.count {
            let records = items[item].item.records
            group.append(items[item].located(position, start: start))
            start += Int(records[position].length)
            position += 1
            if position == records.count {
                item += 1
                position = 0
                start = 0
            }
        }
        return group
    }

    mutating func ask(_ group: [LocatedRecord], active: UInt32) {
        checkSegment = active
        phase = .asking(group)
    }

    mutating func copy(_ records: [LocatedRecord]) {
        live = records
        copied = 0
        phase = .copying
    }

    /// Returns the next records to read: up to `limit` bytes, or one larger record. Empty when the group is done.
    mutating func nextBatch(limit: Int) -> [LocatedRecord] {
        var batch: [LocatedRecord] = []
        var bytes = 0
        while copied < live.count {
            let cost = Int(live[copied].length) + SegmentAccount.directoryShare
            guard batch.isEmpty || bytes + cost <= limit else { break }
            bytes += cost
            batch.append(live[copied])
            copied += 1
        }
        phase = batch.isEmpty ? .examining : .loading
        return batch
    }

    mutating func loaded() { phase = .copying }

    mutating func confirm() {
        rewind()
        phase = .confirming
    }

    mutating func continueConfirming() { phase = .confirming }
    mutating func askAgain() { phase = .askingAgain }
    mutating func settle(until count: UInt64) { phase = .settling(count) }
    mutating func retire() { phase = .retiring }

    /// Returns to the idle phase, whether or not the victim was retired.
    mutating func end(isRetired: Bool) {
        if isRetired, let victim { known.removeAll { $0.segment == victim.segment } }
        victim = nil
        items = []
        live = []
        phase = .idle
    }

    private mutating func rewind() {
        item = 0
        position = 0
        start = 0
    }
}
