import Primitives

/// Records of a segment that are not needed any more.
package struct SegmentRelease: Hashable, Sendable {
    /// A release for a retired segment is ignored.
    package var segment: UInt32
    /// Bytes of the records themselves, as in `EntryLocation.length`.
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

/// The amount of live data in a segment.
package struct SegmentAccount: Sendable {
    package let segment: UInt32
    /// The file size in bytes.
    package internal(set) var size: Int
    package internal(set) var isSealed: Bool
    package internal(set) var liveRecords = 0
    /// The size of the live records, excluding their directory items.
    package internal(set) var liveRecordBytes = 0
    /// The value of `liveRecords` when reclamation gave up on the segment. It retries once fewer records are live.
    var blockedAt: Int?
    /// The file is damaged, so the segment is reclaimed however much of it is live.
    var isCondemned = false
    /// The scrub found damage, possibly only in records, so the file must not be recycled.
    var isSuspect = false
    /// The numbers of the first and last frames; zero while unknown.
    var firstFrame: UInt64 = 0
    var lastFrame: UInt64 = 0

    var hasFrames: Bool { firstFrame > 0 && firstFrame <= lastFrame }

    /// The bytes of frame directory that are charged to each record.
    package static let directoryShare = 48
    /// The maximum overhead of a record: its directory item is stored in its frame, the next frame and the footer.
    static let packedShare = 3 * directoryShare

    /// Bytes of the live records with their share of the directory.
    package var liveBytes: Int { liveRecordBytes + SegmentAccount.directoryShare * liveRecords }
    /// An upper bound on the size of the live records after relocation. Only the rest counts as reclaimable.
    var packedBytes: Int { min(size, liveRecordBytes + SegmentAccount.packedShare * liveRecords) }
    var deadBytes: Int { size - packedBytes }
}

/// The accounts of all segments that hold frames.
struct SegmentAccounts: Sendable {
    /// Ascending by number; the last one is the active segment.
    private(set) var accounts: [SegmentAccount] = []
    /// Totals over the sealed segments.
    private(set) var sealedPackedBytes = 0
    private(set) var sealedDeadBytes = 0
    private(set) var emptySealed = 0
    private var condemned = 0

    /// Returns the lowest segment number in use, other than `segment`.
    func lowest(except segment: UInt32?) -> UInt32? {
        guard let first = accounts.first else { return nil }
        return first.segment == segment ? accounts.dropFirst().first?.segment : first.segment
    }

    /// Adds the account of the new active segment.
    mutating func open(_ segment: UInt32, size: Int, firstFrame: UInt64) {
        precondition(accounts.last.map { $0.segment < segment } ?? true, "segments open in order")
        var account = SegmentAccount(segment: segment, size: size, isSealed: false)
        account.firstFrame = firstFrame
        accounts.append(account)
    }

    mutating func seal(_ segment: UInt32, size: Int, lastFrame: UInt64) {
        change(segment) {
            $0.isSealed = true
            $0.size = size
            $0.lastFrame = lastFrame
        }
    }

    mutating func add(_ segment: UInt32, bytes: Int, count: Int = 1) {
        change(segment) {
            $0.liveRecordBytes += bytes
            $0.liveRecords += count
        }
    }

    mutating func release(_ release: SegmentRelease) {
        change(release.segment) {
            $0.liveRecordBytes = max(0, $0.liveRecordBytes - release.bytes)
            $0.liveRecords = max(0, $0.liveRecords - release.count)
        }
    }

    /// Excludes the segment from reclamation until it has fewer live records.
    mutating func block(_ segment: UInt32) { change(segment) { $0.blockedAt = $0.liveRecords } }

    /// Forces reclamation of a damaged segment. Also unblocks it, because the scrub's findings may let a retry succeed.
    mutating func condemn(_ segment: UInt32) {
        change(segment) {
            $0.isCondemned = true
            $0.blockedAt = nil
        }
    }

    mutating func suspect(_ segment: UInt32) { change(segment) { $0.isSuspect = true } }

    /// Makes blocked segments eligible again, because the cause may have been temporary.
    mutating func unblock() {
        for position in accounts.indices { accounts[position].blockedAt = nil }
    }

    mutating func remove(_ segment: UInt32) {
        guard let position = position(of: segment) else { return }
        count(accounts[position], -1)
        accounts.remove(at: position)
    }

    func account(of segment: UInt32) -> SegmentAccount? { position(of: segment).map { accounts[$0] } }

    /// Selects the segment to reclaim by the rules in <doc:Reclamation>.
    ///
    /// - Parameters:
    ///   - tolerance: the dead bytes that are accepted however little is live. With zero, a segment that is less than a
    ///     quarter live is always eligible, because a full disk could not be drained otherwise.
    ///   - isEager: a segment that is less than half live is eligible regardless of the totals.
    func victim(tolerance: Int, isEager: Bool) -> UInt32? {
        let isWorthwhile = isEager || sealedDeadBytes > max(tolerance, sealedPackedBytes)
        guard emptySealed > 0 || condemned > 0 || isWorthwhile || tolerance == 0 else { return nil }
        let share = isWorthwhile ? 2 : 4
        var best: SegmentAccount?
        for account in accounts where account.isSealed {
            if let blockedAt = account.blockedAt, account.liveRecords >= blockedAt { continue }
            if account.liveRecords == 0 || account.isCondemned { return account.segment }
            guard isWorthwhile || tolerance == 0, share * account.packedBytes < account.size else { continue }
            // Compares the live shares without a division.
            if let best, best.packedBytes * account.size <= account.packedBytes * best.size { continue }
            best = account
        }
        return best?.segment
    }

    private func position(of segment: UInt32) -> Int? {
        if let last = accounts.last, last.segment == segment { return accounts.count - 1 }
        let found = accounts.partitioningIndex { $0.segment >= segment }
        return found < accounts.count && accounts[found].segment == segment ? found : nil
    }

    private mutating func change(_ segment: UInt32, _ body: (inout SegmentAccount) -> Void) {
        guard let position = position(of: segment) else { return }
        count(accounts[position], -1)
        body(&accounts[position])
        count(accounts[position], 1)
    }

    private mutating func count(_ account: SegmentAccount, _ sign: Int) {
        guard account.isSealed else { return }
        sealedPackedBytes += sign * account.packedBytes
        sealedDeadBytes += sign * account.deadBytes
        if account.liveRecords == 0 { emptySealed += sign }
        if account.isCondemned { condemned += sign }
    }
}
