import Primitives

/// The number and size of records in one segment that have become garbage.
package struct SegmentRelease: Hashable, Sendable {
    /// The segment that holds the obsolete records. They are ignored if compaction has already removed the segment.
    package var segment: UInt32
    /// The total payload size of the records, without framing overhead.
    package var bytes: Int
    package var count: Int

    package init(segment: UInt32, bytes: Int, count: Int) {
        self.segment = segment
        self.bytes = bytes
        self.count = count
    }

    package init(_ location: EntryLocation) {
        self.init(segment: location.segment, bytes: Int(location.length), count: 1)
    }
}

package struct SegmentUsage: Sendable {
    package let segment: UInt32
    package internal(set) var size: Int
    package internal(set) var isSealed: Bool
    package internal(set) var liveRecords = 0
    /// The total payload size of the live records, without framing overhead.
    package internal(set) var liveRecordBytes = 0
    /// The number of live records when compacting this segment last failed. It is retried once fewer are live.
    var liveRecordsAtFailure: Int?
    /// Whether the file's structure is damaged, which forces compaction even if most of the segment is live.
    var hasDamagedFraming = false
    /// Whether the background checksum scrub found any damage in the file, which must then not be reused.
    var mayBeDamaged = false
    /// The sequence numbers of the segment's first and last log frames; zero while unknown.
    var firstFrame: UInt64 = 0
    var lastFrame: UInt64 = 0

    var hasFrames: Bool { firstFrame > 0 && firstFrame <= lastFrame }

    /// The overhead in bytes counted for each record: its item in the log frame's table of contents.
    package static let directoryOverhead = 48
    /// The maximum overhead of a record. Its metadata is stored in its write batch, the next batch and the footer.
    static let maximumRecordOverhead = 3 * directoryOverhead

    /// The size of the live records, including a fixed metadata overhead for each.
    package var liveBytes: Int { liveRecordBytes + SegmentUsage.directoryOverhead * liveRecords }
    /// The most space that the live records can take once compaction has copied them. The rest is garbage.
    var compactedBytes: Int { min(size, liveRecordBytes + SegmentUsage.maximumRecordOverhead * liveRecords) }
    var deadBytes: Int { size - compactedBytes }
}

/// Tracks the live data and garbage in each log segment, to choose which one to compact.
struct SegmentUsageTable: Sendable {
    /// The usage of each segment, sorted by number. The last one is the active segment.
    private(set) var accounts: [SegmentUsage] = []
    /// Running totals over the sealed segments, so that deciding whether to compact needs no scan.
    private(set) var sealedCompactedBytes = 0
    private(set) var sealedDeadBytes = 0
    private(set) var emptySealedCount = 0
    private var damagedSegmentCount = 0

    func lowest(except segment: UInt32?) -> UInt32? {
        guard let first = accounts.first else { return nil }
        return first.segment == segment ? accounts.dropFirst().first?.segment : first.segment
    }

    /// Starts tracking the segment that the log now appends to.
    mutating func open(_ segment: UInt32, size: Int, firstFrame: UInt64) {
        precondition(accounts.last.map { $0.segment < segment } ?? true, "segments open in order")
        var account = SegmentUsage(segment: segment, size: size, isSealed: false)
        account.firstFrame = firstFrame
        accounts.append(account)
    }

    mutating func seal(_ segment: UInt32, size: Int, lastFrame: UInt64) {
        invariant(accounts.last?.segment == segment, "only the newest segment is sealed")
        updateAccount(segment) {
            $0.isSealed = true
            $0.size = size
            $0.lastFrame = lastFrame
        }
    }

    mutating func add(_ segment: UInt32, bytes: Int, count: Int = 1) {
        updateAccount(segment) {
            $0.liveRecordBytes += bytes
            $0.liveRecords += count
        }
    }

    mutating func release(_ release: SegmentRelease) {
        updateAccount(release.segment) {
            $0.liveRecordBytes = max(0, $0.liveRecordBytes - release.bytes)
            $0.liveRecords = max(0, $0.liveRecords - release.count)
        }
    }

    /// Makes compaction skip a segment until the segment has fewer live records than now.
    mutating func block(_ segment: UInt32) { updateAccount(segment) { $0.liveRecordsAtFailure = $0.liveRecords } }

    /// Forces compaction of a damaged segment, even if an earlier attempt failed. That attempt may have lacked the
    /// segment's list of records, which the background checksum scan can rebuild.
    mutating func forceCompaction(_ segment: UInt32) {
        updateAccount(segment) {
            $0.hasDamagedFraming = true
            $0.liveRecordsAtFailure = nil
        }
    }

    mutating func markAsMaybeDamaged(_ segment: UInt32) { updateAccount(segment) { $0.mayBeDamaged = true } }

    /// Lets compaction retry the segments on which it failed, because the cause may have been temporary.
    mutating func unblock() {
        for position in accounts.indices { accounts[position].liveRecordsAtFailure = nil }
    }

    mutating func remove(_ segment: UInt32) {
        guard let position = position(of: segment) else { return }
        count(accounts[position], -1)
        invariant(accounts[position].isSealed, "compaction never removes the active segment")
        accounts.remove(at: position)
    }

    func account(of segment: UInt32) -> SegmentUsage? { position(of: segment).map { accounts[$0] } }

    /// Selects the segment to compact by the rules in <doc:Reclamation>.
    ///
    /// - Parameters:
    ///   - tolerance: The bytes of garbage allowed however little is live. With zero, a segment that is less than a
    ///     quarter live is always eligible, because a full disk could not be drained otherwise.
    ///   - isEager: Makes any segment that is less than half live eligible, regardless of the total garbage.
    /// - isLinked: Whether a stream holds a hard link to a segment's file. Called only while space is short.
    func victim(tolerance: Int, isEager: Bool, isLinked: (UInt32) -> Bool) -> UInt32? {
        let hasEnoughGarbage = isEager || sealedDeadBytes > max(tolerance, sealedCompactedBytes)
        guard emptySealedCount > 0 || damagedSegmentCount > 0 || hasEnoughGarbage || tolerance == 0 else { return nil }
        let divisor = hasEnoughGarbage ? 2 : 4
        var best: SegmentUsage?
        for account in accounts where account.isSealed {
            if let liveRecordsAtFailure = account.liveRecordsAtFailure, account.liveRecords >= liveRecordsAtFailure {
                continue
            }
            if account.liveRecords == 0 || account.hasDamagedFraming { return account.segment }
            guard hasEnoughGarbage || tolerance == 0, divisor * account.compactedBytes < account.size else { continue }
            // Prefer the segment with the lowest fraction of live data. Cross-multiplying avoids a division.
            if let best, best.compactedBytes * account.size <= account.compactedBytes * best.size { continue }
            // Skip a file that a stream links to: copying frees nothing, and uses space needed for the stream's trim.
            if tolerance == 0, 64 * account.compactedBytes > account.size, isLinked(account.segment) { continue }
            best = account
        }
        return best?.segment
    }

    private func position(of segment: UInt32) -> Int? {
        if let last = accounts.last, last.segment == segment { return accounts.count - 1 }
        let found = accounts.partitioningIndex { $0.segment >= segment }
        return found < accounts.count && accounts[found].segment == segment ? found : nil
    }

    private mutating func updateAccount(_ segment: UInt32, _ body: (inout SegmentUsage) -> Void) {
        guard let position = position(of: segment) else { return }
        count(accounts[position], -1)
        body(&accounts[position])
        count(accounts[position], 1)
    }

    private mutating func count(_ account: SegmentUsage, _ sign: Int) {
        guard account.isSealed else { return }
        sealedCompactedBytes += sign * account.compactedBytes
        sealedDeadBytes += sign * account.deadBytes
        if account.liveRecords == 0 { emptySealedCount += sign }
        if account.hasDamagedFraming { damagedSegmentCount += sign }
    }
}
