import Primitives

/// Scans the segments in order and classifies each log frame (batch of records) as intact, torn, damaged or lost.
///
/// A frame is written only after the previous one was synced, so everything before an intact frame header was durable.
/// An invalid frame there is damaged, and its records are identified from its directory (table of contents), which the
/// next frame repeats. Only the last frame can be torn.
struct LogScan<D: ReadableDisk> {
    let disk: D
    /// Whether to verify sealed segments in full instead of trusting their footers, for inspection and scrubs.
    let readsEverything: Bool
    /// The damage found in log framing and footers, as opposed to records. Complete only with `readsEverything`.
    private(set) var findings: [FramingDamage] = []
    /// Bytes of intact frames and footers read.
    private(set) var verifiedBytes = 0
    private(set) var segments: [FoundSegment<D.File>] = []
    private(set) var items: [RecoveredItem] = []
    private(set) var report = RecoveryReport()
    /// The last log frame that the scan has accepted as durable.
    private(set) var chain = FrameChain.empty
    /// Whether records may have been lost without a trace of which Raft groups they belonged to.
    private(set) var hasUnidentifiedLoss = false

    /// The newest log frame found, which may still turn out to be torn, and the index of its segment in `segments`.
    private var pendingFrame: (frame: FoundFrame, segment: Int)?
    /// The file offset at which the current stretch without a valid log frame header begins.
    private var gapStart: Int?
    /// The index of the segment in which the bytes just after the log's end are unreadable. They may hide a write.
    private var segmentWithUnreadableEnd: Int?
    /// Whether compaction has removed the segment directly before the one being scanned.
    private var followsRetiredSegment = false

    init(disk: D, readsEverything: Bool = false) {
        self.disk = disk
        self.readsEverything = readsEverything
    }

    var lastNumber: UInt64 { pendingFrame?.frame.header.number ?? chain.number }

    /// Scans one segment. Segments must be passed in ascending order.
    mutating func scan(_ found: FoundSegment<D.File>) throws(LogStoreFailure) {
        invariant((segments.last?.header.segment ?? 0) < found.header.segment, "segments are scanned in order")
        segments.append(found)
        let index = segments.count - 1
        var scanBuffer = ScanBuffer(disk: disk, file: found.file, fileLength: found.length)
        defer {
            report.bytesRead += scanBuffer.bytesRead
            report.readErrors += scanBuffer.readErrors
            followsRetiredSegment = false
        }
        if !readsEverything, try acceptFooter(of: index) { return }
        // Skip a segment that looks unused. The log moves on to a segment only after sealing the previous one.
        if index > 0 && !segments[index - 1].isSealed && looksUnused(&scanBuffer) { return }
        try scanFrames(of: index, in: &scanBuffer)
        if readsEverything { try compareFooter(of: index) }
    }

    /// Scans a single sealed segment, for a scrub. A segment is synced before it is sealed, so no write in it is torn.
    /// - Parameter first: The number of the segment's first frame.
    mutating func scanSealedSegment(_ found: FoundSegment<D.File>, from first: UInt64) throws(LogStoreFailure) {
        let header = try firstHeader(of: found)
        chain = FrameChain(number: first - 1, checksum: header?.previousChecksum ?? 0, directory: Bytes())
        try scan(found)
        try acceptPending(backupDirectory: nil)
    }

    /// Returns the header of a segment's first log frame, or nil if it is absent or damaged.
    mutating func firstHeader(of found: FoundSegment<D.File>) throws(LogStoreFailure) -> FrameHeader? {
        try read(found, at: SegmentHeader.size, count: FrameHeader.size)?.withUnsafeBytes {
            buffer throws(LogStoreFailure) in
            try FrameHeader.decode(buffer, at: SegmentHeader.size, of: found.header)?.header
        }
    }

    /// Skips segments that compaction has removed. The log had moved on to those segments, so every write that was
    /// scanned before them must have been synced.
    mutating func pass(_ range: RetiredRange) throws(LogStoreFailure) {
        try acceptPending(backupDirectory: nil)
        followsRetiredSegment = true
        segmentWithUnreadableEnd = nil
        if range.firstFrame > chain.number + 1 {
            addFinding(.missing(chain.number + 1...range.firstFrame - 1), range.first, nil)
            loseFrames(range.firstFrame - chain.number - 1)
        }
        guard range.lastFrame > chain.number else { return }
        chain = FrameChain(number: range.lastFrame, checksum: range.lastChecksum, directory: Bytes())
    }

    mutating func loseSegment() { hasUnidentifiedLoss = true }

    /// After the scan, flags data loss if a segment file is missing or an earlier startup recorded a loss.
    /// - Parameter numbers: The numbers of the existing segments, ascending.
    mutating func noteMissing(among numbers: [UInt32], of identity: DirectoryIdentity) {
        let next = segments.filter(\.isSealed).map(\.next) + identity.retired.map(\.next)
        let isMissing =
            identity.hasLostRecords || identity.lastSegment > numbers.last ?? 0
            || identity.retired.gap(in: numbers) != nil
            || next.contains { !numbers.contains(identity.retired.existing(from: $0)) }
        if isMissing { hasUnidentifiedLoss = true }
    }

    // MARK: Sealed segments

    /// Reads a segment's trailer and footer. Returns nil without a valid trailer, and nil `frames` for a bad footer.
    private mutating func footer(
        of index: Int
    ) throws(LogStoreFailure) -> (trailer: SegmentFooter.Trailer, frames: [FrameSummary]?)? {
        let segment = segments[index]
        let trailerOffset = segment.length - SegmentFooter.trailerSize
        guard trailerOffset >= SegmentHeader.size, let trailerBytes = read(segment, at: trailerOffset, count: 64),
            let trailer = try trailerBytes.withUnsafeBytes({ buffer throws(LogStoreFailure) in
                try SegmentFooter.decodeTrailer(buffer, fileLength: segment.length, of: segment.header)
            })
        else { return nil }
        guard trailer.offset >= SegmentHeader.size,
            let footer = read(segment, at: trailer.offset, count: trailer.length),
            CRC32C.checksum(footer) == trailer.checksum
        else { return (trailer, nil) }
        return (trailer, SegmentFooter.frames(of: footer, trailer: trailer))
    }

    private mutating func acceptFooter(of index: Int) throws(LogStoreFailure) -> Bool {
        guard let (trailer, found) = try footer(of: index), let frames = found,
            frames.isEmpty || trailer.firstNumber > lastNumber
        else { return false }
        try acceptPending(backupDirectory: nil)
        segmentWithUnreadableEnd = nil
        var expected = chain.number + 1
        for frame in frames {
            if frame.number > expected { loseFrames(frame.number - expected) }
            expected = frame.number + 1
        }
        segments[index].isSealed = true
        segments[index].sealedFrames = frames.count
        if let first = frames.first, let last = frames.last {
            segments[index].footerFrames = (first.number, last.number)
        }
        segments[index].next = trailer.next
        for frame in frames { try accept(frame, of: index) }
        if let last = frames.last {
            chain = FrameChain(number: last.number, checksum: trailer.lastChecksum, directory: last.directory)
        }
        report.segments += 1
        report.sealedSegments += 1
        return true
    }

    private mutating func accept(_ frame: FrameSummary, of index: Int) throws(LogStoreFailure) {
        let number = segments[index].header.segment
        if frame.holdsDamage {
            add(try verifiedItems(frame.directory, of: index, base: frame.recordsOffset))
        } else {
            add(try RecoveredItem.items(of: frame.directory, segment: number, base: frame.recordsOffset))
        }
        report.frames += 1
    }

    /// Reads a byte range without disturbing the scan's read-ahead buffer.
    private mutating func read(_ segment: FoundSegment<D.File>, at offset: Int, count: Int) -> Bytes? {
        var scanBuffer = ScanBuffer(disk: disk, file: segment.file, fileLength: min(segment.length, offset + count))
        defer {
            report.bytesRead += scanBuffer.bytesRead
            report.readErrors += scanBuffer.readErrors
        }
        return scanBuffer.bytes(at: offset, count: count)
    }

    /// Checks a segment's footer, if any, against the log frames scanned. A footer proves that they were synced.
    private mutating func compareFooter(of index: Int) throws(LogStoreFailure) {
        guard let (trailer, found) = try footer(of: index) else { return }
        let segment = segments[index].header.segment
        guard let frames = found else { return addFinding(.footerDamaged, segment, trailer.offset) }
        try acceptPending(backupDirectory: frames.last { $0.number == lastNumber }?.directory)
        segments[index].isSealed = true
        segments[index].next = trailer.next
        verifiedBytes += trailer.length + SegmentFooter.trailerSize
        let comparison = FooterComparison(frames: frames, read: segments[index].frames)
        for number in comparison.differing { addFinding(.footerDiffers(number), segment, trailer.offset) }
        for frame in comparison.unread {
            addFinding(.unreadableHeader(frame.number), segment, nil)
            add(try verifiedItems(frame.directory, of: index, base: frame.recordsOffset))
            report.frames += 1
        }
        guard let last = frames.last else { return }
        if last.number > chain.number {
            segments[index].frames.append(last)
            chain = FrameChain(number: last.number, checksum: trailer.lastChecksum, directory: last.directory)
        } else if trailer.lastChecksum != segments[index].lastChecksum {
            addFinding(.footerDiffers(last.number), segment, trailer.offset)
        }
    }

    private mutating func addFinding(_ kind: FramingDamage.Kind, _ segment: UInt32, _ offset: Int?) {
        findings.append(FramingDamage(kind: kind, segment: segment, offset: offset))
    }

    // MARK: Open segments

    private func looksUnused(_ scanBuffer: inout ScanBuffer<D>) -> Bool {
        let count = min(SegmentHeader.clearedSize, scanBuffer.fileLength) - SegmentHeader.size
        guard count > 0 else { return true }
        return scanBuffer.bytes(at: SegmentHeader.size, count: count)?.withUnsafeBytes { $0.isAllZero } ?? false
    }

    private mutating func scanFrames(of index: Int, in scanBuffer: inout ScanBuffer<D>) throws(LogStoreFailure) {
        let segment = segments[index].header
        var position = SegmentHeader.size
        gapStart = nil
        while position + FrameHeader.size <= scanBuffer.fileLength && !scanBuffer.isCancelled {
            let readErrors = scanBuffer.readErrors
            if let frame = try frame(at: position, of: segment, in: &scanBuffer) {
                try handleFoundFrame(frame, in: index)
                gapStart = nil
                position = frame.header.end
                segments[index].writtenDataEnd = max(
                    segments[index].writtenDataEnd, min(position, scanBuffer.fileLength))
            } else {
                let missing = gapStart ?? position
                gapStart = missing
                // A write starts directly after the previous one or, if it is a sync marker, on the next disk page.
                let mayStartFrame = position == missing || position == align(missing, to: SegmentHeader.pageSize)
                if mayStartFrame && scanBuffer.readErrors > readErrors && expectsNextFrame(index) {
                    segmentWithUnreadableEnd = index
                }
                extendTornTail(at: position, of: index, in: &scanBuffer)
                position += SegmentHeader.alignment
            }
        }
        gapStart = nil
    }

    /// Whether the log's next write is expected in this segment. False for a preallocated segment not reached yet.
    private func expectsNextFrame(_ index: Int) -> Bool {
        index == 0 || followsRetiredSegment || segments[index - 1].isSealed || pendingFrame?.segment == index
            || !segments[index].frames.isEmpty
    }

    private mutating func extendTornTail(at position: Int, of index: Int, in scanBuffer: inout ScanBuffer<D>) {
        // A recycled file still holds its old contents, so nonzero bytes do not indicate a torn write.
        guard segments[index].header.generation == 0 else { return }
        let count = min(SegmentHeader.alignment, scanBuffer.fileLength - position)
        let isZero = scanBuffer.bytes(at: position, count: count)?.withUnsafeBytes { $0.isAllZero } ?? false
        if !isZero { segments[index].writtenDataEnd = position + count }
    }

    /// Reads the log frame at `position`. Returns nil if its header is damaged or cannot follow the previous frame.
    private mutating func frame(
        at position: Int, of segment: SegmentHeader, in scanBuffer: inout ScanBuffer<D>
    ) throws(LogStoreFailure) -> FoundFrame? {
        let readErrors = scanBuffer.readErrors
        guard let bytes = scanBuffer.bytes(at: position, count: FrameHeader.size),
            let (header, checksum) = try bytes.withUnsafeBytes({ buffer throws(LogStoreFailure) in
                try FrameHeader.decode(buffer, at: position, of: segment)
            }), header.number > lastNumber
        else { return nil }
        if header.number == lastNumber + 1 {
            guard header.previousChecksum == pendingFrame?.frame.checksum ?? chain.checksum else { return nil }
        }
        let previousStart = position + FrameHeader.size
        let previous = scanBuffer.bytes(at: previousStart, count: header.previousDirectoryLength)
        let ownDirectory = scanBuffer.bytes(
            at: previousStart + header.previousDirectoryLength, count: header.directoryLength)
        var frame = FoundFrame(
            header: header, checksum: checksum,
            directory: ownDirectory?.ifIntact(header.directoryChecksum)?.compacted(),
            previousDirectory: previous?.ifIntact(header.previousDirectoryChecksum)?.compacted())
        if let directory = frame.directory {
            // Verify the records' checksums now, while their bytes are in the read-ahead buffer.
            var items = try RecoveredItem.items(of: directory, segment: segment.segment, base: frame.recordsOffset)
            for position in items.indices { items[position].verify(in: &scanBuffer) }
            frame.items = items
        }
        frame.isUnreadable = scanBuffer.readErrors > readErrors
        return frame
    }

    /// Handles a newly found log frame. Its existence proves that all earlier frames were synced, so they are accepted.
    private mutating func handleFoundFrame(_ frame: FoundFrame, in index: Int) throws(LogStoreFailure) {
        let header = frame.header
        segmentWithUnreadableEnd = nil
        if header.number == lastNumber + 1 {
            try acceptPending(backupDirectory: frame.previousDirectory)
        } else {
            // A frame header is unreadable. Assume that it began where valid data ended; checksums catch a bad guess.
            let gapOffset = gapStart
            try acceptPending(backupDirectory: nil)
            try recoverMissing(before: frame, at: gapOffset, in: index)
        }
        pendingFrame = (frame, index)
    }

    /// Handles log frames (batches of records) before `frame` whose headers are unreadable. Every frame repeats its
    /// predecessor's table of contents, so the one directly before `frame` can be recovered. The others are lost.
    private mutating func recoverMissing(
        before frame: FoundFrame, at gapOffset: Int?, in index: Int
    ) throws(LogStoreFailure) {
        invariant(
            pendingFrame == nil && frame.header.number > chain.number + 1, "the frames before a gap are accepted first")
        let missing = frame.header.number - chain.number - 1
        addFinding(.missing(chain.number + 1...frame.header.number - 1), segments[index].header.segment, gapOffset)
        guard let directory = frame.previousDirectory else {
            loseFrames(missing)
            chain = FrameChain(
                number: frame.header.number - 1, checksum: frame.header.previousChecksum, directory: Bytes())
            return
        }
        if missing > 1 { loseFrames(missing - 1) }
        var base = 0
        if missing == 1, let gapOffset { base = gapOffset + FrameHeader.size + chain.directory.count + directory.count }
        report.restoredDirectories += 1
        add(try verifiedItems(directory, of: index, base: base))
        segments[index].frames.append(
            FrameSummary(
                number: frame.header.number - 1, recordsOffset: base, recordsLength: 0, holdsDamage: true,
                directory: directory))
        segments[index].lastChecksum = frame.header.previousChecksum
        report.frames += 1
        chain = FrameChain(
            number: frame.header.number - 1, checksum: frame.header.previousChecksum, directory: directory)
    }

    private mutating func loseFrames(_ count: UInt64) {
        report.lostFrames += Int(clamping: count)
        hasUnidentifiedLoss = true
    }

    // MARK: Accepting frames

    /// Accepts the newest log frame as durable. `backupDirectory` is the copy of its table of contents, if any.
    private mutating func acceptPending(backupDirectory: Bytes?) throws(LogStoreFailure) {
        guard let (frame, index) = pendingFrame else { return }
        pendingFrame = nil
        let segment = segments[index].header.segment
        if frame.directory == nil { addFinding(.directoryDamaged(frame.header.number), segment, frame.header.offset) }
        if frame.previousDirectory == nil {
            addFinding(.backupDirectoryDamaged(frame.header.number), segment, frame.header.offset)
        }
        if frame.directory == nil && backupDirectory != nil { report.restoredDirectories += 1 }
        guard let directory = frame.directory ?? backupDirectory else {
            loseFrames(1)
            // Omit the lost frame from the segment's footer, so that later startups see a gap in the frame numbers.
            chain = FrameChain(number: frame.header.number, checksum: frame.checksum, directory: Bytes())
            segments[index].end = frame.header.end
            return
        }
        let items: [RecoveredItem]
        if let knownItems = frame.items {
            items = knownItems
        } else {
            items = try verifiedItems(directory, of: index, base: frame.recordsOffset)
        }
        add(items)
        let holdsDamage = !items.allSatisfy { $0.damaged.isEmpty }
        advance(past: frame, directory: directory, holdsDamage: holdsDamage, in: index)
    }

    private mutating func advance(past frame: FoundFrame, directory: Bytes, holdsDamage: Bool, in index: Int) {
        chain = FrameChain(number: frame.header.number, checksum: frame.checksum, directory: directory)
        if segments[index].frames.isEmpty { report.segments += 1 }
        segments[index].frames.append(
            FrameSummary(
                number: frame.header.number, recordsOffset: frame.recordsOffset,
                recordsLength: frame.header.recordsLength, holdsDamage: holdsDamage, directory: directory))
        segments[index].end = frame.header.end
        segments[index].lastChecksum = frame.checksum
        report.frames += 1
        verifiedBytes += frame.header.length
        report.cleanStop = frame.header.flags.contains(.cleanStop)
    }

    /// Verifies a log frame's records against the backup copy of its table of contents, from the next frame or footer.
    private mutating func verifiedItems(
        _ directory: Bytes, of index: Int, base: Int
    ) throws(LogStoreFailure) -> [RecoveredItem] {
        let segment = segments[index]
        var scanBuffer = ScanBuffer(disk: disk, file: segment.file, fileLength: segment.length)
        defer {
            report.bytesRead += scanBuffer.bytesRead
            report.readErrors += scanBuffer.readErrors
        }
        var items = try RecoveredItem.items(of: directory, segment: segment.header.segment, base: base)
        for position in items.indices { items[position].verify(in: &scanBuffer) }
        return items
    }

    private mutating func add(_ found: [RecoveredItem]) {
        for item in found {
            report.records += item.item.records.count
            report.damagedRecords += item.damaged.count
        }
        items.append(contentsOf: found)
    }

    /// Ends the scan. The log's last frame (batch of records) is kept if intact, and otherwise discarded as a torn
    /// write. After an I/O error it is kept as damaged instead, because a torn write does not make sectors unreadable.
    /// - Returns: The location of the last frame, if it may not have been synced.
    mutating func finish() throws(LogStoreFailure) -> (segment: Int, range: Range<Int>)? {
        if let index = segmentWithUnreadableEnd {
            loseFrames(1)
            skipToNextPage(of: index)
        }
        guard let (frame, index) = pendingFrame else { return nil }
        guard frame.isWhole || frame.isUnreadable else {
            pendingFrame = nil
            return nil
        }
        try acceptPending(backupDirectory: nil)
        if frame.isUnreadable { skipToNextPage(of: index) }
        return (index, frame.header.offset..<frame.header.end)
    }

    /// Moves the write position past an unreadable page, because the kernel would have to read it to write into it.
    private mutating func skipToNextPage(of index: Int) {
        segments[index].end = align(segments[index].end, to: SegmentHeader.pageSize)
    }

    /// Reads the payload of a record such as a configuration or snapshot chunk. Returns nil if it is damaged.
    /// The segments' files must still be open.
    func payload(of item: RecoveredItem) -> Bytes? {
        guard item.damaged.isEmpty, let record = item.item.records.first else { return nil }
        if record.length == 0 { return Bytes() }
        let index = segments.indices.partitioningIndex { segments[$0].header.segment >= item.segment }
        return disk.readWithRetries(segments[index].file, at: item.offset, count: Int(record.length))?
            .ifIntact(record.checksum)
    }

    mutating func noteDamagedFooter() { report.damagedFooters += 1 }

    mutating func noteTorn(_ count: Int) { report.tornBytes += count }
}

extension Bytes {
    fileprivate func ifIntact(_ checksum: UInt32) -> Bytes? { CRC32C.checksum(self) == checksum ? self : nil }
}
