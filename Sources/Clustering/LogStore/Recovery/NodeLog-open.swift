package import Primitives

extension NodeLog {
    /// Opens the log on `disk`, or creates one if the disk is empty. On return, the incarnation (the node's start
    /// counter) has increased and everything recovered is durable.
    /// - Parameters:
    ///   - firstIncarnation: The minimum incarnation for this start, at least 1. A data directory that was restored
    ///     from an older copy has no record of the incarnations used since.
    ///   - randomness: The source of the directory ID and the segment salts.
    ///   - progress: Called before each segment.
    package static func open<R: RandomNumberGenerator>(
        disk: D, configuration: LogConfiguration = LogConfiguration(), firstIncarnation: Incarnation = Incarnation(1),
        randomness: inout R,
        progress: (OpeningProgress) -> Void = { _ in }
    ) throws(LogStoreFailure) -> (log: NodeLog<D>, store: RecoveredDirectory) {
        precondition(configuration.growthLimit <= 2 << 30 && configuration.readySegments >= 1)
        var opening = LogOpening(disk: disk, salts: SeededRandom(seed: randomness.next()))
        let newDirectoryID = DirectoryID(high: randomness.next(), low: randomness.next())
        try opening.loadIdentity(newDirectoryID: newDirectoryID, from: firstIncarnation)
        let recovered = try opening.recover(progress)
        var start = try opening.makeStart(configuration: configuration, nextSequence: recovered.nextSequence)
        let (found, controls, evidence) = recovered.result(opening)
        start.countLiveRecords(found, controls: controls, evidence: evidence, tombstones: recovered.tombstones)
        return (NodeLog(start, disk: disk, configuration: configuration), found)
    }
}

/// Opens a data directory in three steps: reads its identity, recovers the log, and selects the segment to append to.
struct LogOpening<D: Disk> {
    let disk: D
    var salts: SeededRandom
    private(set) var identity = DirectoryIdentity(
        directoryID: DirectoryID(high: 0, low: 0), incarnation: Incarnation(0), lastSegment: 0)
    /// The incarnation (start counter) of the node's previous run; zero for a new data directory.
    private(set) var previousIncarnation = Incarnation(0)
    private var segmentNumbers: [UInt32] = []
    private var scan: LogScan<D>
    private var unsyncedWrite: (segment: Int, range: Range<Int>)?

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
    private static var foreignSegmentDistance: UInt32 { 1 << 24 }

    /// Reads or creates the data directory's identity file, and durably increases the start counter in it.
    mutating func loadIdentity(newDirectoryID: DirectoryID, from first: Incarnation) throws(LogStoreFailure) {
        let names = try withDiskFailure { () throws(DiskFailure) in
            let names = try disk.list()
            for name in names where SegmentName.isTemporary(name) { try disk.remove(name) }
            // Sync the directory before relying on its file names: the last process may have left a rename unsynced.
            try disk.syncDirectory()
            return names
        }
        segmentNumbers = names.compactMap(SegmentName.number).sorted()
        if names.contains(DirectoryIdentity.fileName) {
            identity = try DirectoryIdentity.read(from: disk)
            try removeRetired()
            guard identity.incarnation.rawValue < CounterBound.segment else { throw .identityDamaged }
        } else {
            // Without an identity file, existing segments or stream files are of unknown origin and must not be used.
            guard segmentNumbers.isEmpty, !names.contains(where: SegmentName.isStreamFile) else {
                throw .identityMissing
            }
            identity.directoryID = newDirectoryID
        }
        // Segment numbers are consecutive, so a file numbered far above the known ones does not belong to this log.
        let highestKnownSegment = max(identity.lastSegment, identity.retired.last?.next ?? 0)
        if let last = segmentNumbers.last, last > highestKnownSegment,
            last - highestKnownSegment > LogOpening.foreignSegmentDistance
        {
            throw .foreignSegment(SegmentName.name(of: last))
        }
        previousIncarnation = identity.incarnation
        let bound = CounterBound.segment - 1
        identity.incarnation.rawValue = max(identity.incarnation.rawValue + 1, min(first.rawValue, bound))
        identity.lastSegment = max(identity.lastSegment, segmentNumbers.last ?? 0)
        try identity.write(to: disk)
    }

    /// Deletes the files of segments that compaction has removed, which were kept for reuse or left by a crash.
    private mutating func removeRetired() throws(LogStoreFailure) {
        let retired = segmentNumbers.filter { identity.retired.range(of: $0) != nil }
        guard !retired.isEmpty else { return }
        for number in retired {
            try withDiskFailure { () throws(DiskFailure) in try disk.remove(SegmentName.name(of: number)) }
        }
        try withDiskFailure { () throws(DiskFailure) in try disk.syncDirectory() }
        segmentNumbers.removeAll { retired.contains($0) }
    }

    // MARK: Recovery

    /// Scans the segments and zeroes the torn tail. Also repeats the last write, which may be only in the page cache.
    mutating func recover(_ progress: (OpeningProgress) -> Void) throws(LogStoreFailure) -> RecoveredLog {
        var retired = identity.retired[...]
        var framesBefore: [UInt64] = []
        var hasOverlappingFrames = false
        func pass(_ range: RetiredRange) throws(LogStoreFailure) {
            if range.firstFrame <= scan.lastNumber { hasOverlappingFrames = true }
            try scan.pass(range)
        }
        for (position, number) in segmentNumbers.enumerated() {
            progress(OpeningProgress(segments: position, of: segmentNumbers.count, bytesRead: scan.report.bytesRead))
            while let range = retired.first, range.first < number {
                try pass(range)
                retired.removeFirst()
            }
            guard let segment = try openSegment(number) else {
                scan.loseSegment()
                continue
            }
            framesBefore.append(scan.lastNumber)
            try scan.scan(segment)
        }
        for range in retired { try pass(range) }
        unsyncedWrite = try scan.finish()
        scan.noteMissing(among: segmentNumbers, of: identity)
        // New frames reuse the numbers of a lost tail. If that tail reappears, the scan has mixed two different logs.
        for (segment, before) in zip(scan.segments, framesBefore) where scan.hasUnidentifiedLoss {
            if let first = try scan.firstHeader(of: segment), first.number <= before { hasOverlappingFrames = true }
        }
        if scan.hasUnidentifiedLoss && hasOverlappingFrames { throw .lostSegmentReturned }
        if scan.hasUnidentifiedLoss && !identity.hasLostRecords {
            identity.hasLostRecords = true
            try identity.write(to: disk)
        }
        try repairTail()
        let replay = LogReplay(scan.items)
        return RecoveredLog(
            groups: replay.recovered(hasUnidentifiedLoss: scan.hasUnidentifiedLoss) { scan.payload(of: $0) },
            removedGroups: replay.removedGroups, tombstones: replay.tombstones, nextSequence: replay.nextSequence,
            hasRecords: !scan.items.isEmpty || !identity.retired.isEmpty)
    }

    private func openSegment(_ number: UInt32) throws(LogStoreFailure) -> FoundSegment<D.File>? {
        let name = SegmentName.name(of: number)
        let (file, length) = try disk.openWithLength(name)
        let head = try withDiskFailure { () throws(DiskFailure) in
            try disk.readSkippingErrors(file, limit: SegmentHeader.size)
        }
        let header = try SegmentHeader(decoding: head, file: name)
        guard let header else {
            disk.close(file)
            return nil
        }
        guard header.segment == number, header.directoryID == identity.directoryID else { throw .foreignSegment(name) }
        return FoundSegment(header: header, file: file, length: length)
    }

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

    private mutating func repairTail() throws(LogStoreFailure) {
        let activePosition = activePosition
        // Erase a torn write even if the log continues in a new segment: the next write reuses its sequence number.
        for position in scan.segments.indices.dropFirst(activePosition ?? lastUsed ?? 0) {
            var segment = scan.segments[position]
            let isTorn = segment.writtenDataEnd > segment.end
            var staleRanges: [Range<Int>] = []
            if position == activePosition && segment.header.generation > 0 {
                // In a reused segment file, a torn write without a readable header looks like the file's old contents.
                // So always zero the sector after the end of the log, and the rest of its page.
                let next = min(align(segment.end + SegmentHeader.alignment, to: SegmentHeader.pageSize), segment.length)
                segment.writtenDataEnd = max(segment.writtenDataEnd, next)
                // Erase the end of the file: an unreadable footer there could become readable again and hide newer
                // writes from recovery. Zero the whole page, because a partial write to an unreadable page would fail.
                let page =
                    (segment.length - SegmentFooter.trailerSize) / SegmentHeader.pageSize * SegmentHeader.pageSize
                let trailer = max(segment.writtenDataEnd, page)
                if trailer < segment.length { staleRanges.append(trailer..<segment.length) }
            }
            if !segment.isSealed && segment.writtenDataEnd > segment.end {
                if isTorn { scan.noteTorn(segment.writtenDataEnd - segment.end) }
                staleRanges.append(segment.end..<segment.writtenDataEnd)
            }
            guard !staleRanges.isEmpty else { continue }
            try withDiskFailure { () throws(DiskFailure) in
                for range in staleRanges { try zeroFill(segment.file, range) }
                try disk.sync(segment.file)
            }
        }
        guard let unsyncedWrite else { return }
        let file = scan.segments[unsyncedWrite.segment].file
        try withDiskFailure { () throws(DiskFailure) in
            // Repeat the log's last write: if its sync failed or never ran, the data may be only in the page cache.
            // Unreadable sectors are not cached, so they can be skipped.
            for start in stride(from: unsyncedWrite.range.lowerBound, to: unsyncedWrite.range.upperBound, by: 1 << 20) {
                try rewrite(file, start..<min(start + 1 << 20, unsyncedWrite.range.upperBound))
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

    private func zeroFill(_ file: D.File, _ range: Range<Int>) throws(DiskFailure) {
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
        var highest = max(identity.lastSegment, segmentNumbers.last ?? 0)
        for segment in scan.segments { highest = max(highest, segment.next) }
        if let retired = identity.retired.last { highest = max(highest, retired.next) }
        var accounts = SegmentUsageTable()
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
        let later = segmentNumbers.filter { $0 > number } + identity.retired.map(\.first).filter { $0 > number }
        return SegmentContents(
            segment: number, generation: segment.header.generation, length: segment.length, frames: segment.frames,
            lastChecksum: segment.lastChecksum, next: later.min() ?? 0)
    }

    private mutating func makeSegment(_ number: UInt32, size: Int) throws(LogStoreFailure) -> PreparedSegment<D.File> {
        let header = SegmentHeader(
            segment: number, generation: 0, directoryID: identity.directoryID, salt: salts.next(),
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
    func result<D: Disk>(
        _ opening: LogOpening<D>
    ) -> (state: RecoveredDirectory, controls: [ControlRecord], evidence: [ControlRecord]) {
        var state = RecoveredDirectory(
            directoryID: opening.identity.directoryID, incarnation: opening.identity.incarnation,
            isFresh: !hasRecords && opening.mayVote, mayVote: opening.mayVote, groups: groups.map(\.group),
            removedGroups: removedGroups, report: opening.report)
        state.previousIncarnation = opening.previousIncarnation
        state.lastFrame = opening.lastFrame
        return (state, groups.flatMap(\.controls), groups.compactMap(\.evidence))
    }
}
