package import Primitives

extension NodeLog {
    /// Opens the log on `disk`, or creates one if the disk is empty. On return, the incarnation (the node's start
    /// counter) has increased and everything recovered is durable.
    /// - Parameters:
    ///   - firstIncarnation: The minimum incarnation for this start, at least 1. A data directory that was restored
    ///     from an older copy has no record of the incarnations used since.
    ///   - randomness: The source of the store ID and the segment salts.
    ///   - progress: Called before each segment.
    package static func open<R: RandomNumberGenerator>(
        disk: D, configuration: LogConfiguration = LogConfiguration(), firstIncarnation: Incarnation = Incarnation(1),
        randomness: inout R,
        progress: (OpeningProgress) -> Void = { _ in }
    ) throws(LogStoreFailure) -> (log: NodeLog<D>, store: RecoveredStore) {
        precondition(configuration.growthLimit <= 2 << 30 && configuration.readySegments >= 1)
        var opening = LogOpening(disk: disk, salts: SeededRandom(seed: randomness.next()))
        let store = StoreID(high: randomness.next(), low: randomness.next())
        try opening.identify(newStore: store, from: firstIncarnation)
        let recovered = try opening.recover(progress)
        var start = try opening.makeStart(configuration: configuration, nextSequence: recovered.nextSequence)
        let (found, controls, evidence) = recovered.store(opening)
        start.settle(found, controls: controls, evidence: evidence, tombstones: recovered.tombstones)
        return (NodeLog(start, disk: disk, configuration: configuration), found)
    }
}

/// Opens a data directory in three steps: reads its identity, recovers the log, and selects the segment to append to.
struct LogOpening<D: Disk> {
    let disk: D
    var salts: SeededRandom
    private(set) var identity = StoreIdentity(
        storeID: StoreID(high: 0, low: 0), incarnation: Incarnation(0), lastSegment: 0)
    /// The incarnation (start counter) of the node's previous run; zero for a new data directory.
    private(set) var previousIncarnation = Incarnation(0)
    private var numbers: [UInt32] = []
    private var scan: LogScan<D>
    private var unsynced: (segment: Int, range: Range<Int>)?

    init(disk: D, salts: SeededRandom) {
        self.disk = disk
        self.salts = salts
        scan = LogScan(disk: disk)
    }

    var report: RecoveryReport { scan.report }
    var lastFrame: UInt64 { scan.chain.number }
    var mayVote: Bool { !scan.hasUnidentifiedLoss }

    // MARK: Identity

    /// A segment file whose number exceeds the last recorded one by more than this cannot belong to this log.
    private static var strayDistance: UInt32 { 1 << 24 }

    /// Reads or creates the data directory's identity file, and durably increases the start counter in it.
    mutating func identify(newStore: StoreID, from first: Incarnation) throws(LogStoreFailure) {
        let names = try withDiskFailure { () throws(DiskFailure) in
            let names = try disk.list()
            for name in names where SegmentName.isTemporary(name) { try disk.remove(name) }
            // Sync the directory before relying on its file names: the last process may have left a rename unsynced.
            try disk.syncDirectory()
            return names
        }
        numbers = names.compactMap(SegmentName.number).sorted()
        if names.contains(StoreIdentity.fileName) {
            identity = try StoreIdentity.read(from: disk)
            try removeRetired()
            guard identity.incarnation.rawValue < CounterBound.segment else { throw .identityDamaged }
        } else {
            // Without an identity file, existing segments or stream files are of unknown origin and must not be used.
            guard numbers.isEmpty, !names.contains(where: SegmentName.isStreamFile) else { throw .identityMissing }
            identity.storeID = newStore
        }
        // Segment numbers are consecutive, so a file numbered far above the known ones does not belong to this log.
        let known = max(identity.lastSegment, identity.retired.last?.next ?? 0)
        if let last = numbers.last, last > known, last - known > LogOpening.strayDistance {
            throw .foreignSegment(SegmentName.name(of: last))
        }
        previousIncarnation = identity.incarnation
        let bound = CounterBound.segment - 1
        identity.incarnation.rawValue = max(identity.incarnation.rawValue + 1, min(first.rawValue, bound))
        identity.lastSegment = max(identity.lastSegment, numbers.last ?? 0)
        try identity.write(to: disk)
    }

    /// Deletes the files of segments that compaction has removed, which were kept for reuse or left by a crash.
    private mutating func removeRetired() throws(LogStoreFailure) {
        let retired = numbers.filter { identity.retired.range(of: $0) != nil }
        guard !retired.isEmpty else { return }
        for number in retired {
            try withDiskFailure { () throws(DiskFailure) in try disk.remove(SegmentName.name(of: number)) }
        }
        try withDiskFailure { () throws(DiskFailure) in try disk.syncDirectory() }
        numbers.removeAll { retired.contains($0) }
    }

    // MARK: Recovery

    /// Scans the segments and zeroes the torn tail. Also repeats the last write, which may be only in the page cache.
    mutating func recover(_ progress: (OpeningProgress) -> Void) throws(LogStoreFailure) -> RecoveredLog {
        var retired = identity.retired[...]
        var framesBefore: [UInt64] = []
        var overlaps = false
        func pass(_ range: RetiredRange) throws(LogStoreFailure) {
            if range.firstFrame <= scan.lastNumber { overlaps = true }
            try scan.pass(range)
        }
        for (position, number) in numbers.enumerated() {
            progress(OpeningProgress(segments: position, of: numbers.count, bytesRead: scan.report.bytesRead))
            while let range = retired.first, range.first < number {
                try pass(range)
                retired.removeFirst()
            }
            guard let segment = try find(number) else {
                scan.loseSegment()
                continue
            }
            framesBefore.append(scan.lastNumber)
            try scan.scan(segment)
        }
        for range in retired { try pass(range) }
        unsynced = try scan.finish()
        scan.noteMissing(among: numbers, of: identity)
        // New frames reuse the numbers of a lost tail. If that tail reappears, the scan has mixed two different logs.
        for (segment, before) in zip(scan.segments, framesBefore) where scan.hasUnidentifiedLoss {
            if let first = try scan.firstHeader(of: segment), first.number <= before { overlaps = true }
        }
        if scan.hasUnidentifiedLoss && overlaps { throw .lostSegmentReturned }
        if scan.hasUnidentifiedLoss && !identity.hasLostRecords {
            identity.hasLostRecords = true
            try identity.write(to: disk)
        }
        try clean()
        let replay = LogReplay(scan.items)
        return RecoveredLog(
            groups: replay.recovered(hasUnidentifiedLoss: scan.hasUnidentifiedLoss) { scan.payload(of: $0) },
            removedGroups: replay.removedGroups, tombstones: replay.tombstones, nextSequence: replay.nextSequence,
            hasRecords: !scan.items.isEmpty || !identity.retired.isEmpty)
    }

    private func find(_ number: UInt32) throws(LogStoreFailure) -> FoundSegment<D.File>? {
        let name = SegmentName.name(of: number)
        let (file, length) = try disk.openMeasured(name)
        let head = try withDiskFailure { () throws(DiskFailure) in
            try disk.readSkippingErrors(file, limit: SegmentHeader.size)
        }
        let header = try SegmentHeader(decoding: head, file: name)
        guard let header else {
            disk.close(file)
            return nil
        }
        guard header.segment == number, header.storeID == identity.storeID else { throw .foreignSegment(name) }
        return FoundSegment(header: header, file: file, length: length)
    }

    /// The index in `scan.segments` of the last segment that has been written to.
    private var lastUsed: Int? { scan.segments.lastIndex { $0.isSealed || !$0.frames.isEmpty } }

    /// The index in `scan.segments` of the segment to append to, or nil if a new segment must be created.
    private var activePosition: Int? {
        let last = lastUsed
        let segment = last.map { scan.segments[$0].header.segment } ?? 0
        let next: UInt32
        if let retired = identity.retired.last, retired.last > segment {
            next = retired.next
        } else if let last {
            guard scan.segments[last].isSealed else { return last }
            next = identity.retired.existing(from: scan.segments[last].next)
        } else {
            return scan.segments.isEmpty ? nil : 0
        }
        // If the next segment is lost, continue in the first prepared segment after it.
        return scan.segments.firstIndex { $0.header.segment >= next }
    }

    private mutating func clean() throws(LogStoreFailure) {
        let activePosition = activePosition
        // Erase a torn write even if the log continues in a new segment: the next write reuses its sequence number.
        for position in scan.segments.indices.dropFirst(activePosition ?? lastUsed ?? 0) {
            var segment = scan.segments[position]
            let isTorn = segment.garbageEnd > segment.end
            var stale: [Range<Int>] = []
            if position == activePosition && segment.header.generation > 0 {
                // In a reused segment file, a torn write without a readable header looks like the file's old contents.
                // So always zero the sector after the end of the log, and the rest of its page.
                let next = min(align(segment.end + SegmentHeader.alignment, to: SegmentHeader.pageSize), segment.length)
                segment.garbageEnd = max(segment.garbageEnd, next)
                // Erase the end of the file: an unreadable footer there could become readable again and hide newer
                // writes from recovery. Zero the whole page, because a partial write to an unreadable page would fail.
                let page =
                    (segment.length - SegmentFooter.trailerSize) / SegmentHeader.pageSize * SegmentHeader.pageSize
                let trailer = max(segment.garbageEnd, page)
                if trailer < segment.length { stale.append(trailer..<segment.length) }
            }
            if !segment.isSealed && segment.garbageEnd > segment.end {
                if isTorn { scan.noteTorn(segment.garbageEnd - segment.end) }
                stale.append(segment.end..<segment.garbageEnd)
            }
            guard !stale.isEmpty else { continue }
            try withDiskFailure { () throws(DiskFailure) in
                for range in stale { try clear(segment.file, range) }
                try disk.sync(segment.file)
            }
        }
        guard let unsynced else { return }
        let file = scan.segments[unsynced.segment].file
        try withDiskFailure { () throws(DiskFailure) in
            // Repeat the log's last write: if its sync failed or never ran, the data may be only in the page cache.
            // Unreadable sectors are not cached, so they can be skipped.
            for start in stride(from: unsynced.range.lowerBound, to: unsynced.range.upperBound, by: 1 << 20) {
                try rewrite(file, start..<min(start + 1 << 20, unsynced.range.upperBound))
            }
            try disk.sync(file)
        }
    }

    private func rewrite(_ file: D.File, _ range: Range<Int>) throws(DiskFailure) {
        if let bytes = disk.readWithRetries(file, at: range.lowerBound, count: range.count) {
            return try disk.write(file, at: range.lowerBound, [bytes])
        }
        for start in stride(from: range.lowerBound, to: range.upperBound, by: SegmentHeader.alignment) {
            let count = min(SegmentHeader.alignment, range.upperBound - start)
            guard let bytes = disk.readWithRetries(file, at: start, count: count) else { continue }
            try disk.write(file, at: start, [bytes])
        }
    }

    private func clear(_ file: D.File, _ range: Range<Int>) throws(DiskFailure) {
        var zeros = ByteWriter()
        zeros.writeZeros(min(range.count, 1 << 20))
        let chunk = zeros.take()
        var position = range.lowerBound
        while position < range.upperBound {
            let count = min(chunk.count, range.upperBound - position)
            try disk.write(file, at: position, [chunk[0..<count]])
            position += count
        }
    }

    // MARK: Start

    /// Selects or creates the active segment, keeps the prepared segments after it open, and closes the others.
    mutating func makeStart(
        configuration: LogConfiguration, nextSequence: UInt64
    ) throws(LogStoreFailure) -> LogStart<D> {
        var highest = max(identity.lastSegment, numbers.last ?? 0)
        for segment in scan.segments { highest = max(highest, segment.next) }
        if let retired = identity.retired.last { highest = max(highest, retired.next) }
        var accounts = SegmentAccounts()
        var contents: [SegmentContents] = []
        for segment in scan.segments[..<(activePosition ?? scan.segments.count)] {
            if segment.isSealed || !segment.frames.isEmpty {
                let frames = segment.frameNumbers
                accounts.open(segment.header.segment, size: segment.length, firstFrame: frames.first)
                accounts.seal(segment.header.segment, size: segment.length, lastFrame: frames.last)
            }
            if !segment.isSealed {
                if !segment.frames.isEmpty { scan.noteDamagedFooter() }
                contents.append(self.contents(of: segment))
            }
            disk.close(segment.file)
        }
        var active: ActiveSegment<D.File>
        var ready: [PreparedSegment<D.File>] = []
        if let position = activePosition {
            let found = scan.segments[position]
            active = ActiveSegment(
                header: found.header, file: found.file, position: found.end, fileLength: found.length,
                frames: found.frames)
            for segment in scan.segments[(position + 1)...] {
                ready.append(PreparedSegment(header: segment.header, file: segment.file, length: segment.length))
            }
        } else {
            highest += 1
            active = ActiveSegment(try makeSegment(highest, size: configuration.firstSegmentSize))
            identity.lastSegment = highest
            try identity.write(to: disk)
        }
        accounts.open(
            active.header.segment, size: active.fileLength,
            firstFrame: active.index.isEmpty ? scan.chain.number + 1 : active.index.firstNumber)
        return LogStart(
            identity: identity, active: active, ready: ready, nextSegment: highest + 1, salts: salts,
            nextSequence: nextSequence, chain: scan.chain, accounts: accounts, contents: contents)
    }

    /// Rebuilds a segment's record list from the scan, as a substitute for its damaged footer.
    private func contents(of segment: FoundSegment<D.File>) -> SegmentContents {
        let number = segment.header.segment
        let later = numbers.filter { $0 > number } + identity.retired.map(\.first).filter { $0 > number }
        return SegmentContents(
            segment: number, generation: segment.header.generation, length: segment.length, frames: segment.frames,
            lastChecksum: segment.lastChecksum, next: later.min() ?? 0)
    }

    private mutating func makeSegment(
        _ number: UInt32, size: Int
    ) throws(LogStoreFailure) -> PreparedSegment<D.File> {
        let header = SegmentHeader(
            segment: number, generation: 0, storeID: identity.storeID, salt: salts.next(),
            incarnation: identity.incarnation)
        var preparation = SegmentPreparation(disk: disk, header: header, size: size)
        return try withDiskFailure { () throws(DiskFailure) in try preparation.run() }
    }
}

/// The state of all Raft groups after the log has been replayed.
struct RecoveredLog {
    let groups: [(group: RecoveredGroup, controls: [ControlRecord], evidence: ControlRecord?)]
    let removedGroups: [GroupID]
    let tombstones: [(item: RecoveredItem, bound: UInt32)]
    let nextSequence: UInt64
    let hasRecords: Bool

    /// Returns the recovered state, and the records besides Raft entries that compaction must keep: those in use
    /// (`controls`) and the commit records of damaged snapshots (`evidence`).
    func store<D: Disk>(
        _ opening: LogOpening<D>
    ) -> (store: RecoveredStore, controls: [ControlRecord], evidence: [ControlRecord]) {
        var store = RecoveredStore(
            storeID: opening.identity.storeID, incarnation: opening.identity.incarnation,
            isFresh: !hasRecords && opening.mayVote, mayVote: opening.mayVote, groups: groups.map(\.group),
            removedGroups: removedGroups, report: opening.report)
        store.previousIncarnation = opening.previousIncarnation
        store.lastFrame = opening.lastFrame
        return (store, groups.flatMap(\.controls), groups.compactMap(\.evidence))
    }
}
