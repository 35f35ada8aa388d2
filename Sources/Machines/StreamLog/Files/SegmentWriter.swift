import Primitives

/// Creates, extends, truncates, syncs and deletes segments.
/// A *shared* block refers to its data in a hard-linked segment of the node log, instead of holding a copy.
final class SegmentWriter<D: Disk> {
    /// A sync updates the index file of an open segment after this many bytes, which bounds the scan after a restart.
    private static var checkpointInterval: Int { 1 << 20 }
    /// A segment that links to the log is closed at this length, to bound the copying needed to release the link.
    private static var linkedLengthLimit: Int { 8 << 20 }

    private let disk: D
    private let reader: SegmentReader<D>
    /// Whether the directory needs a sync. Initially true, because an earlier process may have left unsynced changes.
    private var isDirectoryDirty = true
    private var sharing: LogSharing
    private(set) var newestLinkedSegment: UInt32 = 0
    private(set) var sharedBlocks: UInt64 = 0
    private let planted: BugSwitch

    init(disk: D, reader: SegmentReader<D>, policy: SharingPolicy, planted: BugSwitch) {
        sharing = LogSharing(policy)
        self.planted = planted
        self.disk = disk
        self.reader = reader
    }

    // MARK: Writing

    /// Writes consecutive chunks as new blocks.
    ///
    /// - Parameters:
    ///   - places: see `StreamStorage.append`.
    /// - tail: the open segment to extend if the chunks follow it and fit.
    func write(
        _ chunks: [StreamChunk], at places: [LogDataPosition?] = [], to stream: StoredStream,
        tail: ReferenceWritableKeyPath<StoredStream, StoredSegment?>, limits: SegmentLimits
    ) throws(DiskFailure) {
        let minSharedSize = sharing.policy.smallestChunk
        let places = chunks.indices.map {
            $0 < places.count && chunks[$0].data.count >= minSharedSize ? places[$0] : nil
        }
        if let openSegment = stream[keyPath: tail] { try reader.checkPresence(of: openSegment) }
        var start = 0
        while start < chunks.count {
            let end = Self.endOfBlock(from: start, in: chunks, at: places, limits: limits)
            defer { start = end }
            let block = chunks[start..<end]
            let offsets = chunks[start].firstOffset..<chunks[end - 1].endOffset
            if let sharedBlock = SharedBlock(block, at: places[start..<end]),
                sharing.admits(sharedBlock, of: stream, limits: limits),
                let segment = try linkedTail(of: stream, for: sharedBlock, at: offsets.lowerBound, limits: limits)
            {
                let payload = sharedBlock.payload()
                let header = BlockHeader(
                    payload: payload, expandedSize: BlockHeader.sharedBlockMarker, offsets: offsets)
                try write(header, payload, holding: block, to: segment)
                sharedBlocks += 1
                continue
            }
            let (header, payload) = stream.encoder.encode(block, offsets: offsets)
            if let openSegment = stream[keyPath: tail],
                !Self.fits(block, size: payload.count, in: openSegment, limits: limits)
            {
                try closeAndSync(openSegment)
            }
            let segment =
                if let openSegment = stream[keyPath: tail] { openSegment } else {
                    try create(nextName(in: stream, at: offsets.lowerBound), in: stream)
                }
            stream[keyPath: tail] = segment
            try write(header, payload, holding: block, to: segment)
        }
    }

    private static func endOfBlock(
        from start: Int, in chunks: [StreamChunk], at places: [LogDataPosition?], limits: SegmentLimits
    ) -> Int {
        let target = min(BlockEncoder.targetSize, limits.bytes - SegmentFileHeader.size - BlockHeader.size)
        var end = start + 1
        var size = chunks[start].footprint
        var logSegment = places[start]?.segment
        while end < chunks.count, size + chunks[end].footprint <= target,
            chunks[end].firstOffset == chunks[end - 1].endOffset,
            limits.allowsTimes(from: chunks[start].time, to: chunks[end].time)
        {
            if let next = places[end]?.segment {
                guard next == logSegment ?? next else { break }
                logSegment = next
            }
            size += chunks[end].footprint
            end += 1
        }
        return end
    }

    private static func fits(
        _ block: ArraySlice<StreamChunk>, size: Int, in segment: StoredSegment, limits: SegmentLimits
    ) -> Bool {
        guard segment.name.logSegment == nil || segment.length < linkedLengthLimit else { return false }
        let total = segment.length + segment.sharedBytes + BlockHeader.size + size
        return segment.endOffset == block.first?.firstOffset && total <= limits.bytes
            && limits.allowsTimes(from: segment.runs.first?.firstTime ?? .zero, to: block.last?.time ?? .zero)
    }

    private func nextName(in stream: StoredStream, at offset: UInt64) -> StreamFileName {
        defer { stream.nextSequence += 1 }
        return StreamFileName(group: stream.group, sequence: stream.nextSequence, firstOffset: offset)
    }

    private func create(_ name: StreamFileName, in stream: StoredStream) throws(DiskFailure) -> StoredSegment {
        isDirectoryDirty = true
        reader.files.keep(try disk.create(name.segment), as: name)
        let segment = StoredSegment(name, of: stream)
        stream.add(segment)
        return segment
    }

    /// Returns an open segment that has room for the block and links to its log segment; nil if linking fails.
    private func linkedTail(
        of stream: StoredStream, for block: SharedBlock, at offset: UInt64, limits: SegmentLimits
    ) throws(DiskFailure) -> StoredSegment? {
        let place = block.first.place
        if let openSegment = stream.tail {
            let isLinked = openSegment.name.logSegment == place.segment && openSegment.logStart <= place.position
            if isLinked && Self.fits(block.chunks, size: block.dataBytes, in: openSegment, limits: limits) {
                return openSegment
            }
            try closeAndSync(openSegment)
        }
        var name = nextName(in: stream, at: offset)
        name.logSegment = place.segment
        guard let size = try? link(name, expecting: block.first.data, at: place),
            let segment = try? create(name, in: stream)
        else {
            stream.sharing.unlinkableSegment = place.segment
            try delete(name)
            return nil
        }
        segment.logFileSize = size
        segment.logStart = place.position
        stream.tail = segment
        newestLinkedSegment = max(newestLinkedSegment, place.segment)
        return segment
    }

    /// Hard-links a log segment and returns its size; nil if log compaction has begun to recycle the file.
    ///
    /// To recycle a file, the log renames it, checks its link count and then overwrites it from the start. It restores
    /// the name if the disk is full, so the data is compared too.
    private func link(_ name: StreamFileName, expecting data: Bytes, at place: LogDataPosition) throws(DiskFailure)
        -> Int?
    {
        guard let link = name.link else { return nil }
        let logName = LogSegmentName.name(of: place.segment)
        try disk.link(logName, as: link)
        // Some network and FUSE file systems make links without counting them, so the log would overwrite the file.
        guard try disk.linkCount(of: logName) > 1, let file = try reader.files.logFile(of: name),
            try reader.files.read(file, at: place.position, count: data.count) == data
        else { return nil }
        return try disk.length(of: file)
    }

    private func write(
        _ header: BlockHeader, _ payload: Bytes, holding chunks: ArraySlice<StreamChunk>, to segment: StoredSegment
    ) throws(DiskFailure) {
        let stream = segment.stream
        let position = max(segment.length, SegmentFileHeader.size)
        guard let span = BlockSpan(chunks, position: position, size: BlockHeader.size + payload.count) else { return }
        invariant(stream.isOpen(segment) && segment.name.limit == nil, "closed and truncated segments do not grow")
        invariant(span.firstOffset == segment.endOffset, "a segment's blocks have consecutive offsets")
        invariant(
            header.expandedSize != BlockHeader.sharedBlockMarker || segment.name.logSegment != nil,
            "a block refers to the log only in a segment that links to it")
        var parts = [header.encoded(seed: segment.name.seed(at: position)), payload]
        if segment.length == 0 { parts.insert(SegmentFileHeader.encoded(version: segment.name.version), at: 0) }
        // Raise the bounds first: a failed write may still reach the file, and a later truncation must cover it.
        segment.endOffset = span.endOffset
        stream.upperBound = max(stream.upperBound, span.endOffset)
        do {
            try disk.write(try reader.files.file(segment.name), at: segment.length, parts)
        } catch {
            stream.close(segment)
            if segment.length == 0 { try? delete(from: stream) { $0 === segment } }
            throw error
        }
        let sizeBefore = segment.fileSize + segment.sharedBytes
        segment.length = span.endPosition
        segment.fileSize = span.endPosition
        segment.spans?.add(span, of: segment.name, mergingUpTo: BlockSpan.mergeLimit)
        segment.runs.add(span, of: segment.name, mergingUpTo: .max)
        stream.recordGrowth(by: max(0, segment.fileSize + segment.sharedBytes - sizeBefore))
        stream.recordBlock(span, in: segment)
    }

    // MARK: Syncing

    /// Closes a segment, and syncs it so that its index can be written. Only open segments then lack an index.
    private func closeAndSync(_ segment: StoredSegment) throws(DiskFailure) {
        segment.stream.close(segment)
        try sync(segment)
    }

    func sync(_ stream: StoredStream) throws(DiskFailure) {
        try syncDirectory()
        for segment in stream.segments { try sync(segment) }
    }

    func syncDirectory() throws(DiskFailure) {
        guard isDirectoryDirty else { return }
        try disk.syncDirectory()
        isDirectoryDirty = false
    }

    /// - Throws: If the sync fails or chunks turn out to be lost. Lost chunks are removed from the inventory.
    private func sync(_ segment: StoredSegment) throws(DiskFailure) {
        guard !segment.isMissing else { return }
        if planted(.ackBeforeStreamSync) && segment.name.logSegment != nil { return }
        if segment.syncedLength < segment.length {
            try reader.checkPresence(of: segment)
            guard !segment.isMissing else { throw .notFound(segment.name.segment) }
            if segment.needsRewrite { try rewrite(segment) }
            do {
                try disk.sync(try reader.files.file(segment.name))
            } catch {
                segment.needsRewrite = true
                throw error
            }
            segment.syncedLength = segment.length
            segment.needsRewrite = false
        }
        let isOpen = segment.stream.isOpen(segment)
        // Index a linked segment at every sync: its blocks are tiny, but a recovery scan reads all their data.
        let interval = isOpen && segment.name.logSegment == nil ? Self.checkpointInterval : 1
        if segment.length - segment.indexedLength >= interval, !segment.isIncomplete {
            do {
                try writeIndex(of: segment)
            } catch {
                // Ignore the failure if a scan can rebuild the index. At damage, a scan would lose the later blocks.
                guard segment.damaged.isEmpty else { throw error }
            }
        }
        if !isOpen && segment.isIndexed { reader.cache(segment) }
    }

    /// Writes the unsynced blocks again, because the kernel does not retry pages whose write-back has failed.
    private func rewrite(_ segment: StoredSegment) throws(DiskFailure) {
        var isIntact = true
        if segment.syncedLength == 0 {
            let header = SegmentFileHeader.encoded(version: segment.name.version)
            try disk.write(try reader.files.file(segment.name), at: 0, [header])
        }
        for span in try reader.spans(of: segment) where span.endPosition > segment.syncedLength {
            guard let part = segment.readablePart(of: span) else { continue }
            guard let bytes = try reader.load(part, of: segment)?.bytes else {
                isIntact = false
                continue
            }
            let start = min(max(0, segment.syncedLength - span.position), bytes.count)
            try disk.write(try reader.files.file(segment.name), at: span.position + start, [bytes[start..<bytes.count]])
        }
        guard isIntact else { throw .system(errno: 5, operation: "read", file: segment.name.segment) }
    }

    private func writeIndex(of segment: StoredSegment) throws(DiskFailure) {
        invariant(segment.syncedLength >= segment.length, "an index describes only synced bytes")
        guard let spans = segment.spans else { return }
        let index = SegmentIndex(length: segment.length, endOffset: segment.endOffset, spans: spans)
        let bytes = index.encoded(for: segment.name)
        let file: D.File
        do {
            file = try disk.open(segment.name.index)
        } catch {
            guard error.isNotFound else { throw error }
            file = try disk.create(segment.name.index)
        }
        defer { disk.close(file) }
        try disk.write(file, at: 0, [bytes])
        if !segment.damaged.isEmpty {
            try disk.sync(file)
            try disk.syncDirectory()
        }
        segment.stream.recordGrowth(by: max(0, bytes.count - segment.indexFileSize))
        segment.indexedLength = segment.length
        segment.indexFileSize = max(bytes.count, segment.indexFileSize)
    }

    // MARK: Discarding

    /// Durably records that the records before `offset` were trimmed.
    ///
    /// A full disk is not an error, because the trim is needed to free space. Without the mark, a restarted replica
    /// merely treats those records as lost until it has applied the trim again.
    func markTrim(of stream: StoredStream, before offset: UInt64) throws(DiskFailure) {
        guard offset != stream.storedTrimOffset else { return }
        let name = StreamFileName(trimMarkOf: stream.group, at: offset)
        isDirectoryDirty = true
        do {
            try move(stream.trimMark, to: name)
            stream.trimMark = name
            stream.isStale = true
            try syncDirectory()
        } catch {
            // Lowering the mark must succeed: one that stays too high would hide the loss of the next records.
            guard error.isOutOfSpace, offset >= stream.storedTrimOffset else { throw error }
        }
    }

    private func move(_ mark: StreamFileName?, to name: StreamFileName) throws(DiskFailure) {
        do {
            if let mark { return try disk.rename(mark.segment, to: name.segment) }
        } catch {
            guard error.isNotFound else { throw error }
        }
        disk.close(try disk.create(name.segment))
    }

    func truncate(_ stream: StoredStream, at offset: UInt64) throws(DiskFailure) {
        guard stream.upperBound > offset else { return }
        try delete(from: stream) { $0.name.firstOffset >= offset || $0.isMissing }
        for segment in stream.segments where segment.upperBound > offset {
            var name = segment.name
            name.limit = offset
            // Load the index before the rename, so that a read failure leaves the segment unchanged.
            _ = try reader.spans(of: segment)
            reader.files.close(segment.name)
            isDirectoryDirty = true
            do {
                try disk.rename(segment.name.segment, to: name.segment)
            } catch {
                guard error.isNotFound else { throw error }
            }
            segment.name = name
            stream.close(segment)
            try reader.applyLimit(to: segment)
            try reader.checkPresence(of: segment)
        }
        stream.upperBound = offset
    }

    func delete(from stream: StoredStream, where isUnwanted: (StoredSegment) -> Bool) throws(DiskFailure) {
        var deletedSegments: Set<ObjectIdentifier> = []
        defer {
            if !deletedSegments.isEmpty { stream.segments.removeAll { deletedSegments.contains(ObjectIdentifier($0)) } }
        }
        for segment in stream.segments where isUnwanted(segment) {
            try delete(segment.name)
            deletedSegments.insert(ObjectIdentifier(segment))
            stream.close(segment)
            stream.isStale = true
        }
    }

    /// Deletes a segment's files. The index goes first, so that an index without its segment always means data loss.
    func delete(_ name: StreamFileName) throws(DiskFailure) {
        reader.files.close(name)
        isDirectoryDirty = true
        for case let file? in [name.index, name.segment, name.link] {
            do {
                try disk.remove(file)
            } catch {
                guard error.isNotFound else { throw error }
            }
        }
    }
}
