package import Primitives

/// The write-ahead log that a node's Raft groups share. Records are written in batches, called log frames.
///
/// The caller does the I/O: it queues records with `stage`, gets a write from `prepareFrame`, writes and syncs it, and
/// calls `frameDurable`. Writes never overlap, so each frame on disk proves that the previous one was synced.
package struct NodeLog<D: Disk>: Sendable {
    package let disk: D
    package let configuration: LogConfiguration
    package var directoryID: DirectoryID { identity.directoryID }
    /// The node's start counter, which increases each time the log is opened.
    package var incarnation: Incarnation { identity.incarnation }

    private(set) var active: ActiveSegment<D.File>
    /// Empty, preallocated segments that take over when the active one is full, sorted by number.
    private(set) var ready: [PreparedSegment<D.File>]
    private var isPreparing = false
    /// The segment files that compaction has emptied and kept for reuse.
    var spares: [SpareSegment] = []
    private var nextSegment: UInt32
    private var salts: SeededRandom
    private let zeros = Bytes([UInt8](repeating: 0, count: 256 << 10))
    private var nextSequence: UInt64
    private var chain: FrameChain
    private var stagedSubmissions = Ring<Submission>()
    /// The size of the records that are queued for writing.
    package private(set) var stagedBytes = 0
    /// The next batch to write, held back while the log seals a full segment or waits for space.
    private var draft: FrameDraft?
    private var inFlight: InFlight?
    private var syncMarker: SyncMarker
    private var sizer: FrameSizer
    private var electionPacer = ElectionPacer()

    /// The contents of the identity file `store`.
    var identity: DirectoryIdentity
    var accounts: SegmentUsageTable
    var ledger: ControlRecordTracker
    var reclaimer: SegmentReclaimer
    var scrub = ScrubCursor()
    /// Set while the disk has no space for another segment. Compaction then runs even for little garbage.
    package var isShortOfSpace = false
    /// Set while the free disk space alarm is raised. The log then compacts sooner and keeps fewer spare files.
    package var hasDiskAlarm = false
    /// Live records that compaction has read from an old segment and queued for rewriting.
    var stagedCopies: RelocationBatch?
    /// The entries that compaction has durably moved since the last call of `takeRelocations()`.
    var durableCopies: [Relocation] = []
    var retiredSegments: [UInt32] = []
    /// Whether records copied by compaction are part of a write that has not been synced yet.
    var isCopyUnderWay: Bool { draft?.copies.isEmpty == false || inFlight?.draft?.copies.isEmpty == false }
    /// The number of `stage` calls since the log was opened, and how many of them are durable.
    private(set) var stagedCount: UInt64 = 0
    private(set) var durableCount: UInt64 = 0

    private enum SyncMarker: Sendable {
        /// No marker is needed to show that the last write was synced: that write holds no records, or there is none.
        case notNeeded
        /// The last write was synced, but only a later write can prove that to recovery. Without one, recovery would
        /// mistake corruption in the last write for a torn write and discard it.
        case wanted
        case requested
        case cleanStop
    }

    init(_ start: LogStart<D>, disk: D, configuration: LogConfiguration) {
        self.disk = disk
        self.configuration = configuration
        active = start.active
        ready = start.ready
        nextSegment = start.nextSegment
        salts = start.salts
        nextSequence = start.nextSequence
        chain = start.chain
        syncMarker = chain.directory.isEmpty ? .notNeeded : .wanted
        sizer = FrameSizer(configuration)
        identity = start.identity
        accounts = start.accounts
        ledger = start.ledger
        reclaimer = SegmentReclaimer(contents: start.contents)
    }

    package var hasWork: Bool {
        !stagedSubmissions.isEmpty || draft != nil || stagedCopies != nil || syncMarker == .requested
            || syncMarker == .cleanStop
    }

    /// Whether the idle log should append a sync marker: an empty frame that proves that the last write was synced.
    package var needsSyncMarker: Bool { syncMarker == .wanted && !hasWork && inFlight == nil }

    /// Whether writes must wait for a new segment file, because the active one has reached its size limit.
    package var isWaitingForSegment: Bool {
        isPreparing && ready.isEmpty && active.position >= configuration.growthLimit
    }

    /// Whether too few empty segment files are ready and none is being created.
    var lacksReadySegment: Bool { !isPreparing && ready.count < configuration.readySegments }

    /// The number of the last synced frame. It decreases only if the data directory is rolled back.
    package var lastFrame: UInt64 { chain.number }
    package var activeSegment: UInt32 { active.header.segment }
    package var readySegmentCount: Int { ready.count }
    /// Whether the active segment is more than half full and no empty segment is ready to follow it.
    package var isShortOfSegments: Bool { ready.isEmpty && active.position * 2 > active.fileLength }

    /// Queues records for writing. The records of one call are atomic: a crash preserves all of them or none.
    /// - Parameter ticket: Identifies the call in its completion. A call without records is a barrier: it completes
    ///   after all earlier calls.
    package mutating func stage(_ records: [LogRecord], ticket: UInt64) {
        stage(Submission(ticket: ticket, records: records))
    }

    mutating func stage(_ submission: Submission) {
        invariant(syncMarker != .cleanStop, "no records are staged after the clean-shutdown marker")
        stagedBytes += submission.byteCount
        stagedCount += 1
        if submission.hasVote { electionPacer.stagedVote(submission: stagedCount) }
        stagedSubmissions.append(submission)
    }

    /// How long to delay the next write after its first submission, so that an election's records share one sync.
    ///
    /// - Parameter addsVote: Whether a submission that has not been staged yet contains a vote.
    package func electionBatchingDelay(addsVote: Bool = false) -> Interval { electionPacer.wait(addsVote: addsVote) }

    /// Queues an empty batch, because recovery knows that a write was synced only if another follows it. With
    /// `cleanStop`, the batch also marks a clean shutdown, and no records may be queued afterwards.
    package mutating func stageSyncMarker(cleanStop: Bool = false) {
        if cleanStop {
            syncMarker = .cleanStop
        } else if syncMarker == .wanted {
            syncMarker = .requested
        }
    }

    /// Returns the next write, or nil if nothing is queued or the log is waiting for a new segment. Call it again after
    /// `frameDurable`, because the write may have been only the footer of a full segment.
    ///
    /// A full disk is recoverable. If this method throws a failure that `isOutOfSpace`, call it again later. If
    /// `disk.write` does, retry the same `FrameWrite` later. Any other failure is fatal, and so is every failed sync.
    package mutating func prepareFrame() throws(LogStoreFailure) -> FrameWrite<D.File>? {
        precondition(inFlight == nil, "one write at a time")
        if draft == nil { draft = makeDraft() }
        guard let draft else { return nil }
        let head = FrameHeader.size + chain.directory.count + draft.directory.count
        // Start a sync marker on a new page, so that one bad page cannot erase both it and the frame before it.
        let gap = draft.isOnlySyncMarker ? active.bytesToPageEnd : 0
        let frameLength = gap + align(head + draft.recordsLength, to: SegmentHeader.alignment)
        if !active.hasSpace(for: frameLength, directoryLength: draft.directory.count) {
            if ready.isEmpty && active.position >= configuration.growthLimit {
                if isPreparing { return nil }
                try prepareSegments(atLeast: 1)
            }
            if let next = ready.first { return makeFooterWrite(next: next.header.segment) }
        }
        try extend(to: active.lengthNeeded(for: frameLength, directoryLength: draft.directory.count))
        self.draft = nil
        if gap > 0 { active.skipToNextPage() }
        return makeWrite(draft)
    }

    /// Records that a write was synced. Returns, in order, a completion for each request that was batched into it.
    /// - Parameter time: How long the write and its sync took; see ``FrameSizer``. Without it, frames do not grow.
    package mutating func frameDurable(_ write: FrameWrite<D.File>, after time: Interval? = nil) -> [LogCompletion] {
        guard let finishedWrite = inFlight, finishedWrite.offset == write.offset, finishedWrite.segment == write.segment
        else {
            preconditionFailure("not the write under way")
        }
        inFlight = nil
        guard let header = finishedWrite.header, let draft = finishedWrite.draft else {
            accounts.seal(write.segment, size: write.offset + write.byteCount, lastFrame: chain.number)
            switchSegment()
            accounts.open(active.header.segment, size: active.fileLength, firstFrame: chain.number + 1)
            return []
        }
        precondition(header.number == chain.number + 1, "gap in the frame numbers")
        invariant(header.offset == active.position, "the write position does not move during a write")
        chain = FrameChain(number: header.number, checksum: finishedWrite.checksum, directory: draft.directory)
        active.append(
            FrameSummary(
                number: header.number, recordsOffset: header.offset + header.headLength,
                recordsLength: header.recordsLength, holdsDamage: false, directory: draft.directory), end: header.end)
        if syncMarker != .cleanStop || header.flags.contains(.cleanStop) {
            syncMarker = draft.directory.isEmpty ? .notNeeded : .wanted
        }
        durableCount += UInt64(draft.completions.count)
        precondition(durableCount <= stagedCount, "more submissions completed than staged")
        account(for: draft, in: header.segment, recordsOffset: header.offset + header.headLength)
        if let time {
            sizer.synced(bytes: draft.recordsLength, in: time)
            electionPacer.synced(through: durableCount, in: time)
        }
        return draft.completions
    }

    /// Grows the active segment file. This precedes choosing a write's offset, so that the write can still go to the
    /// next segment if the disk is full. `length` includes the footer, so sealing the segment never needs more space.
    private mutating func extend(to length: Int) throws(LogStoreFailure) {
        let end = align(length, to: SegmentHeader.alignment)
        guard length > active.fileLength else { return }
        do throws(DiskFailure) {
            var position = active.fileLength
            while position < end {
                let count = min(zeros.count, end - position)
                try disk.write(active.file, at: position, [zeros[0..<count]])
                position += count
            }
        } catch {
            // The failed write may have grown the segment file. Track its length, because the footer goes at its end.
            if let grownLength = try? disk.length(of: active.file) {
                active.extended(to: align(grownLength, to: SegmentHeader.alignment))
            }
            throw .disk(error)
        }
        active.extended(to: end)
    }

    private mutating func makeDraft() -> FrameDraft? {
        invariant(
            stagedCount == durableCount + UInt64(stagedSubmissions.count), "each submission is durable or still staged")
        var flags: FrameHeader.Flags = [.previousWasSynced]
        var batch: [Submission] = []
        var bytes = 0
        // Keep frames small on a full disk: a frame that does not fit wastes the rest of the preallocated segment.
        let limit = isShortOfSpace ? min(sizer.limit, FrameSizer.smallFrame) : sizer.limit
        while let next = stagedSubmissions.first, batch.isEmpty || bytes + next.byteCount <= limit {
            bytes += next.byteCount
            batch.append(next)
            stagedSubmissions.popFirst()
        }
        stagedBytes -= bytes
        precondition(stagedSubmissions.isEmpty ? stagedBytes == 0 : stagedBytes >= 0, "staged bytes miscounted")
        // During shutdown, skip the records that compaction has queued for copying. The originals remain valid.
        let copies = syncMarker == .cleanStop ? nil : stagedCopies
        stagedCopies = nil
        if batch.isEmpty && copies == nil {
            guard syncMarker == .requested || syncMarker == .cleanStop else { return nil }
            if syncMarker == .cleanStop { flags.insert(.cleanStop) }
        }
        return FrameDraft(batch, copies: copies, flags: flags, sequence: &nextSequence)
    }

    private mutating func makeWrite(_ unplacedDraft: consuming FrameDraft) -> FrameWrite<D.File> {
        var draft = unplacedDraft
        let header = FrameHeader(
            flags: draft.flags, segment: active.header.segment, generation: active.header.generation,
            offset: active.position, number: chain.number + 1, previousChecksum: chain.checksum,
            directoryLength: draft.directory.count, directoryChecksum: CRC32C.checksum(draft.directory),
            previousDirectoryLength: chain.directory.count,
            previousDirectoryChecksum: CRC32C.checksum(chain.directory), recordsLength: draft.recordsLength,
            incarnation: incarnation)
        precondition(header.offset % SegmentHeader.alignment == 0, "unaligned frame")
        precondition(header.end <= active.fileLength, "frame ends beyond the segment file")
        invariant(
            active.lengthNeeded(for: header.end - header.offset, directoryLength: header.directoryLength)
                <= active.fileLength,
            "a frame leaves room for the footer, so that a full disk cannot prevent sealing")
        var writer = ByteWriter(capacity: header.headLength)
        let checksum = header.encode(into: &writer, seed: active.header.seed)
        writer.write(chain.directory)
        writer.write(draft.directory)
        var parts: [Bytes] = []
        parts.reserveCapacity(draft.payloads.count + 2)
        parts.append(writer.take())
        parts.append(contentsOf: draft.payloads)
        // Pad to a page boundary, because a partial write to an uncached page makes the kernel read it first.
        let end = min(align(header.end, to: SegmentHeader.pageSize), max(header.end, active.fileLength))
        parts.append(zeros[0..<(end - header.offset - header.length)])
        draft.payloads = []
        draft.assignPosition(segment: header.segment, recordsOffset: header.offset + header.headLength)
        let write = FrameWrite(
            file: active.file, segment: header.segment, offset: header.offset, parts: parts,
            byteCount: header.end - header.offset,
            content: draft.completions.isEmpty && !draft.copies.isEmpty ? .copies : .frame)
        inFlight = InFlight(
            segment: write.segment, offset: write.offset, header: header, checksum: checksum, draft: draft)
        return write
    }

    /// Closes the log's files. Queued records that have not been written are dropped.
    package func close() {
        disk.close(active.file)
        for segment in ready { disk.close(segment.file) }
    }

    // MARK: Segments

    private mutating func makeFooterWrite(next: UInt32) -> FrameWrite<D.File> {
        invariant(next > active.header.segment, "the log continues in a segment with a higher number")
        let footer = SegmentFooter(
            segment: active.header.segment, generation: active.header.generation, lastChecksum: chain.checksum,
            next: next, index: active.index)
        let start = active.footerStart
        let bytes = footer.encode(at: start, seed: active.header.seed)
        let write = FrameWrite(
            file: active.file, segment: active.header.segment, offset: start, parts: [bytes], byteCount: bytes.count,
            content: .footer)
        inFlight = InFlight(segment: write.segment, offset: start, header: nil, checksum: 0, draft: nil)
        return write
    }

    private mutating func switchSegment() {
        precondition(!ready.isEmpty, "sealed without a successor")
        disk.close(active.file)
        active = ActiveSegment(ready.removeFirst())
    }

    /// Returns a job that creates an empty segment file, if one is needed. Pass its result to `prepared(_:)`.
    package mutating func beginPreparation() -> SegmentPreparation<D>? {
        lacksReadySegment ? startPreparation() : nil
    }

    private mutating func startPreparation() -> SegmentPreparation<D> {
        invariant(!isPreparing, "only one segment is prepared at a time")
        isPreparing = true
        let spare = spares.popLast()
        let header = SegmentHeader(
            segment: nextSegment, generation: spare.map { $0.generation + 1 } ?? 0, directoryID: directoryID,
            salt: salts.next(), incarnation: incarnation)
        nextSegment += 1
        return SegmentPreparation(disk: disk, header: header, size: configuration.segmentSize, spare: spare)
    }

    package mutating func prepared(_ segment: PreparedSegment<D.File>) {
        precondition(isPreparing && segment.header.segment == nextSegment - 1, "not the segment being prepared")
        isPreparing = false
        invariant(
            segment.header.segment > (ready.last?.header.segment ?? activeSegment),
            "prepared segments follow the active one in order")
        ready.append(segment)
    }

    /// Records that the next segment file could not be created. The next attempt uses the same segment number.
    /// - Parameter spare: The old segment file that the attempt tried to reuse, if it is still usable.
    package mutating func preparationFailed(_ spare: SpareSegment?) {
        precondition(isPreparing, "no segment is being prepared")
        isPreparing = false
        nextSegment -= 1
        if let spare { spares.append(spare) }
    }

    /// Deletes the last prepared segment to free its space, unless the log will soon need it. Returns true if deleted.
    package mutating func dropPreparedSegment() -> Bool {
        let hasRoom = ready.count > 1 || active.position < active.fileLength / 8 * 7
        guard !isPreparing, inFlight == nil, hasRoom, let last = ready.last, removeFromIdentity(last.header.segment),
            (try? disk.remove(SegmentName.name(of: last.header.segment))) != nil
        else { return false }
        disk.close(ready.removeLast().file)
        nextSegment -= 1
        return true
    }

    /// Takes the last prepared segment out of the identity file. The next start would otherwise take it for lost.
    private mutating func removeFromIdentity(_ segment: UInt32) -> Bool {
        guard identity.lastSegment >= segment else { return true }
        // Compaction is writing its own copy of the identity on another thread.
        if case .retiring = reclaimer.phase { return false }
        var loweredIdentity = identity
        loweredIdentity.lastSegment = ready.dropLast().last?.header.segment ?? active.header.segment
        guard (try? loweredIdentity.write(to: disk)) != nil else { return false }
        identity = loweredIdentity
        return true
    }

    /// Prepares the configured number of segments synchronously, for tests.
    package mutating func prepareSegments() throws(LogStoreFailure) {
        try prepareSegments(atLeast: configuration.readySegments)
    }

    private mutating func prepareSegments(atLeast count: Int) throws(LogStoreFailure) {
        while ready.count < count {
            var preparation = startPreparation()
            do throws(DiskFailure) {
                prepared(try preparation.run())
            } catch {
                preparationFailed(preparation.abandon(after: error))
                throw .disk(error)
            }
        }
    }
}

/// The write in progress. Not nested in the generic `NodeLog`, because each copy would then look up type metadata.
private struct InFlight: Sendable {
    var segment: UInt32
    var offset: Int
    var header: FrameHeader?
    var checksum: UInt32
    var draft: FrameDraft?
}

extension FrameDraft {
    /// Converts the entries' offsets within the frame to file offsets, once the frame's position on disk is known.
    mutating func assignPosition(segment: UInt32, recordsOffset: Int) {
        for completion in completions.indices {
            for location in completions[completion].locations.indices {
                completions[completion].locations[location].segment = segment
                completions[completion].locations[location].offset += UInt32(recordsOffset)
            }
        }
    }
}
