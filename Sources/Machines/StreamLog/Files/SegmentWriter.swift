import Primitives

/// Creates, extends, truncates, syncs and deletes segments.
final class SegmentWriter<D: Disk> {
    /// A sync updates the index file of an open segment after this many bytes, which bounds the scan after a restart.
    private static var checkpointInterval: Int { 1 << 20 }

    private let disk: D
    private let reader: SegmentReader<D>
    /// An earlier process may have left changes that are not durable.
    private var isDirectoryDirty = true

    init(disk: D, reader: SegmentReader<D>) {
        self.disk = disk
        self.reader = reader
    }

    // MARK: Writing

    /// Writes consecutive chunks as new blocks.
    ///
    /// - Parameter tail: the segment to continue if the chunks follow it and fit.
    func write(
        _ chunks: [StreamChunk], to stream: StoredStream, tail: ReferenceWritableKeyPath<StoredStream, StoredSegment?>,
        limits: SegmentLimits
    ) throws(DiskFailure) {
        func isWithinDuration(_ first: WallTime, _ last: WallTime) -> Bool {
            last <= first || last.milliseconds - first.milliseconds <= limits.duration ?? .max
        }
        let target = min(BlockEncoder.targetSize, limits.bytes - SegmentFileHeader.size - BlockHeader.size)
        var start = 0
        while start < chunks.count {
            var end = start + 1
            var size = chunks[start].footprint
            while end < chunks.count, size + chunks[end].footprint <= target,
                chunks[end].firstOffset == chunks[end - 1].endOffset,
                isWithinDuration(chunks[start].time, chunks[end].time)
            {
                size += chunks[end].footprint
                end += 1
            }
            let offsets = chunks[start].firstOffset..<chunks[end - 1].endOffset
            let (header, payload) = stream.encoder.encode(chunks[start..<end], offsets: offsets)
            if let open = stream[keyPath: tail] {
                let fits =
                    open.endOffset == offsets.lowerBound
                    && open.length + BlockHeader.size + payload.count <= limits.bytes
                    && isWithinDuration(open.runs.first?.firstTime ?? .zero, chunks[end - 1].time)
                if !fits { try seal(open) } else if start == 0 { try reader.checkPresence(of: open) }
            }
            let segment =
                if let open = stream[keyPath: tail] { open } else { try create(in: stream, at: offsets.lowerBound) }
            stream[keyPath: tail] = segment
            try write(header, payload, holding: chunks[start..<end], to: segment)
            start = end
        }
    }

    private func create(in stream: StoredStream, at offset: UInt64) throws(DiskFailure) -> StoredSegment {
        let name = StreamFileName(group: stream.group, sequence: stream.nextSequence, firstOffset: offset)
        stream.nextSequence += 1
        isDirectoryDirty = true
        reader.files.keep(try disk.create(name.segment), as: name)
        let segment = StoredSegment(name, of: stream)
        stream.add(segment)
        return segment
    }

    private func write(
        _ header: BlockHeader, _ payload: Bytes, holding chunks: ArraySlice<StreamChunk>, to segment: StoredSegment
    ) throws(DiskFailure) {
        let stream = segment.stream
        let position = max(segment.length, SegmentFileHeader.size)
        guard let span = BlockSpan(chunks, position: position, size: BlockHeader.size + payload.count) else { return }
        var parts = [header.encoded(seed: segment.name.seed(at: position)), payload]
        if segment.length == 0 { parts.insert(SegmentFileHeader.encoded(), at: 0) }
        // A write that fails may have reached the file nevertheless, so a later truncation has to cover it.
        segment.endOffset = span.endOffset
        stream.upperBound = max(stream.upperBound, span.endOffset)
        do {
            try disk.write(try reader.files.file(segment.name), at: segment.length, parts)
        } catch {
            stream.close(segment)
            if segment.length == 0 { try? delete(from: stream) { $0 === segment } }
            throw error
        }
        stream.recordGrowth(by: span.endPosition - segment.fileSize)
        segment.length = span.endPosition
        segment.fileSize = span.endPosition
        segment.spans?.add(span, mergingUpTo: BlockSpan.mergeLimit)
        segment.runs.add(span, mergingUpTo: .max)
        stream.recordBlock(span, in: segment)
    }

    // MARK: Syncing

    /// Closes a segment, and syncs it so that its index can be written. At most one segment per tail is unindexed.
    private func seal(_ segment: StoredSegment) throws(DiskFailure) {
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

    /// - Throws: also if chunks turn out to be lost. They have left the inventory then.
    private func sync(_ segment: StoredSegment) throws(DiskFailure) {
        guard !segment.isMissing else { return }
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
        if segment.length - segment.indexedLength >= (isOpen ? Self.checkpointInterval : 1), !segment.isIncomplete {
            do {
                try writeIndex(of: segment)
            } catch {
                // A scan can replace the index, unless it would stop at damage.
                guard segment.damaged.isEmpty else { throw error }
            }
        }
        if !isOpen && segment.isIndexed { reader.cache(segment) }
    }

    /// Writes the unsynced blocks again, because the kernel does not retry pages whose write-back has failed.
    private func rewrite(_ segment: StoredSegment) throws(DiskFailure) {
        var isIntact = true
        if segment.syncedLength == 0 {
            try disk.write(try reader.files.file(segment.name), at: 0, [SegmentFileHeader.encoded()])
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
    /// A full disk is no error, because it needs the trim. Without the mark, a replica that restarts only takes those
    /// records for lost until it has applied the trim again.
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
            // A mark that stays too high would hide the loss of records that are written next.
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

    /// Discards the records from `offset` on.
    func truncate(_ stream: StoredStream, at offset: UInt64) throws(DiskFailure) {
        guard stream.upperBound > offset else { return }
        try delete(from: stream) { $0.name.firstOffset >= offset || $0.isMissing }
        for segment in stream.segments where segment.upperBound > offset {
            var name = segment.name
            name.limit = offset
            // If the index cannot be read, the segment must still be as it was.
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
        var deleted: Set<ObjectIdentifier> = []
        defer { if !deleted.isEmpty { stream.segments.removeAll { deleted.contains(ObjectIdentifier($0)) } } }
        for segment in stream.segments where isUnwanted(segment) {
            try delete(segment.name)
            deleted.insert(ObjectIdentifier(segment))
            stream.close(segment)
            stream.isStale = true
        }
    }

    /// The index goes first, so that an index without its segment always means that a file was lost.
    func delete(_ name: StreamFileName) throws(DiskFailure) {
        reader.files.close(name)
        isDirectoryDirty = true
        for file in [name.index, name.segment] {
            do {
                try disk.remove(file)
            } catch {
                guard error.isNotFound else { throw error }
            }
        }
    }
}
