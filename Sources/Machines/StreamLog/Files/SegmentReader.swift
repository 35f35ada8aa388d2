import Primitives

/// Recovers and reads segments, and records the damage that it finds in them. It never changes a file.
final class SegmentReader<D: ReadableDisk> {
    /// The cache of indexes holds about this many spans, which take 56 bytes each.
    private static var cacheLimit: Int { 1 << 17 }
    private static var scanWindow: Int { 1 << 20 }

    let files: OpenFiles<D>
    /// The segments whose index is cached in memory and could be read again from its file, oldest first.
    private var cachedIndexes: [(segment: StoredSegment, cost: Int)] = []
    private var cachedCost = 0

    init(disk: D) { files = OpenFiles(disk: disk) }

    // MARK: Recovery

    func open(_ group: GroupID, segments names: [StreamFileName]) throws(DiskFailure) -> StoredStream {
        let stream = StoredStream(group)
        stream.trimMark = names.last(where: \.isTrimMark)
        for name in names where name != stream.trimMark {
            let segment = StoredSegment(name, of: stream)
            try recover(segment)
            if segment.isIndexed { segment.spans = nil }
            stream.add(segment)
        }
        return stream
    }

    /// Reads the index file, and scans the part of the segment that it does not describe.
    @discardableResult private func recover(_ segment: StoredSegment) throws(DiskFailure) -> [BlockSpan] {
        var index = SegmentIndex(length: 0, endOffset: segment.name.firstOffset, spans: [])
        var isIncomplete = false
        do {
            index = try readIndex(of: segment) ?? index
        } catch {
            guard error.isDamage else { throw error }
            isIncomplete = !error.isNotFound
        }
        let indexedLength = index.length
        do {
            let file = try files.file(segment.name)
            segment.fileSize = try files.disk.length(of: file)
            if let log = try files.logFile(of: segment.name) { segment.logFileSize = try files.disk.length(of: log) }
            if segment.fileSize > index.length { try scan(file, of: segment, into: &index) }
            // A scan that reaches the end of the file has found everything that an unreadable index lists.
            if index.length >= segment.fileSize { isIncomplete = false }
        } catch {
            guard error.isDamage else { throw error }
            if error.isNotFound { markMissing(segment) }
            isIncomplete = !error.isNotFound
        }
        segment.spans = index.spans
        segment.length = index.length
        segment.endOffset = index.endOffset
        segment.indexedLength = indexedLength
        segment.syncedLength = indexedLength
        segment.needsRewrite = index.length > indexedLength
        segment.isIncomplete = isIncomplete
        let readableLength = index.lacksLink ? 0 : segment.fileSize
        segment.damaged = Set(index.spans.lazy.filter { $0.endPosition > readableLength }.map(\.position))
        segment.stream.upperBound = max(segment.stream.upperBound, segment.upperBound)
        try applyLimit(to: segment)
        return index.spans
    }

    private func readIndex(of segment: StoredSegment) throws(DiskFailure) -> SegmentIndex? {
        let file = try files.disk.open(segment.name.index)
        defer { files.disk.close(file) }
        segment.indexFileSize = try files.disk.length(of: file)
        let bytes = try files.read(file, at: 0, count: min(segment.indexFileSize, SegmentIndex.sizeLimit))
        return SegmentIndex(bytes, for: segment.name)
    }

    /// Adds the intact blocks after `index.length`. The scan ends at the first invalid block header.
    private func scan(_ file: D.File, of segment: StoredSegment, into index: inout SegmentIndex) throws(DiskFailure) {
        var (window, windowStart) = (Bytes(), 0)
        func bytes(at position: Int, count: Int) throws(DiskFailure) -> Bytes {
            if position + count > windowStart + window.count {
                let readSize = min(max(count, Self.scanWindow), max(0, segment.fileSize - position))
                (window, windowStart) = (try files.read(file, at: position, count: readSize), position)
            }
            return window[position - windowStart..<min(position - windowStart + count, window.count)]
        }
        if index.length == 0, SegmentFileHeader.isUnsupported(try bytes(at: 0, count: SegmentFileHeader.size)) {
            throw .system(errno: 95, operation: "read the newer format of", file: segment.name.segment)
        }
        var position = max(index.length, SegmentFileHeader.size)
        // Do not merge new spans into the indexed ones, because only the unindexed spans are rewritten before a sync.
        var newSpans: [BlockSpan] = []
        defer { index.spans += newSpans }
        while position + BlockHeader.size <= segment.fileSize {
            let headerBytes = try bytes(at: position, count: BlockHeader.size)
            guard let header = BlockHeader(headerBytes, seed: segment.name.seed(at: position)),
                header.offsets.lowerBound >= index.endOffset,
                position + BlockHeader.size + header.storedSize <= segment.fileSize
            else { return }
            let size = BlockHeader.size + header.storedSize
            let payload = try bytes(at: position + BlockHeader.size, count: header.storedSize)
            let chunks = try decode(payload, after: header, of: segment, fromDevice: false) ?? []
            if let span = BlockSpan(chunks[...], position: position, size: size) {
                newSpans.add(span, of: segment.name, mergingUpTo: BlockSpan.mergeLimit)
            }
            position += size
            index.length = position
            index.endOffset = header.offsets.upperBound
        }
    }

    /// Applies the truncation limit from the segment's file name, and computes which chunks remain readable.
    func applyLimit(to segment: StoredSegment) throws(DiskFailure) {
        let spans = try spans(of: segment)
        segment.remainder = nil
        defer { segment.summarize(spans) }
        guard let limit = segment.name.limit, let span = spans.first(where: { $0.endOffset > limit }),
            span.firstOffset < limit, let chunks = try chunks(in: span, of: segment)
        else { return }
        segment.remainder = BlockSpan(chunks.prefix { $0.endOffset <= limit }, position: span.position, size: span.size)
    }

    // MARK: Indexes

    /// Returns a segment's index. If the index file has become unusable, the segment is recovered again.
    func spans(of segment: StoredSegment) throws(DiskFailure) -> [BlockSpan] {
        if let spans = segment.spans { return spans }
        do {
            if let index = try readIndex(of: segment), index.length == segment.length {
                segment.spans = index.spans
                cache(segment)
                return index.spans
            }
        } catch {
            guard error.isDamage else { throw error }
        }
        return try recover(segment)
    }

    /// Adds a closed segment's index to the cache, from which it may later be evicted.
    func cache(_ segment: StoredSegment) {
        guard !segment.isCached, let count = segment.spans?.count else { return }
        while cachedCost > Self.cacheLimit {
            let oldest = cachedIndexes.removeFirst()
            cachedCost -= oldest.cost
            oldest.segment.isCached = false
            if oldest.segment.isIndexed { oldest.segment.spans = nil }
        }
        let cost = 64 + count
        segment.isCached = true
        cachedIndexes.append((segment, cost))
        cachedCost += cost
    }

    // MARK: Reading

    /// Returns the chunks of a span that end after `offset`, or nil if the span turns out to be damaged.
    func chunks(
        in span: BlockSpan, of segment: StoredSegment, from offset: UInt64 = 0
    ) throws(DiskFailure) -> [StreamChunk]? {
        try load(span, of: segment, from: offset)?.chunks
    }

    /// Like `chunks`, and also returns the span's bytes.
    ///
    /// - Parameter fromDevice: whether data in a log segment has to bypass the page cache.
    func load(
        _ span: BlockSpan, of segment: StoredSegment, from offset: UInt64 = 0, fromDevice: Bool = false
    ) throws(DiskFailure) -> (bytes: Bytes, chunks: [StreamChunk])? {
        do {
            if span.endPosition <= segment.fileSize {
                let bytes = try files.read(try files.file(segment.name), at: span.position, count: span.size)
                let chunks = try decode(bytes, as: span, of: segment, from: offset, fromDevice: fromDevice)
                if let chunks { return (bytes, chunks) }
            }
        } catch {
            guard error.isDamage else { throw error }
            if error.isNotFound { markMissing(segment) }
        }
        segment.stream.close(segment)
        let spans = try spans(of: segment)
        segment.damaged.insert(span.position)
        segment.summarize(spans)
        return nil
    }

    private func decode(
        _ payload: Bytes, after header: BlockHeader, of segment: StoredSegment, fromDevice: Bool
    ) throws(DiskFailure) -> [StreamChunk]? {
        try header.chunks(in: payload) { shared throws(DiskFailure) in
            guard let log = try files.logFile(of: segment.name) else { return nil }
            if fromDevice { shared.evict(from: log, on: files.disk) }
            let expanded = try shared.expanded(from: log, using: files)
            if fromDevice && !segment.stream.isOpen(segment) { shared.evict(from: log, on: files.disk) }
            return expanded
        }
    }

    private func decode(
        _ bytes: Bytes, as span: BlockSpan, of segment: StoredSegment, from offset: UInt64, fromDevice: Bool
    ) throws(DiskFailure) -> [StreamChunk]? {
        let name = segment.name
        var chunks: [StreamChunk] = []
        var start = 0
        var next = span.firstOffset
        while next < span.endOffset {
            guard let header = BlockHeader(bytes[start..<bytes.count], seed: name.seed(at: span.position + start)),
                header.offsets.lowerBound == next, header.storedSize <= bytes.count - start - BlockHeader.size
            else { return nil }
            let payload = bytes[start + BlockHeader.size..<start + BlockHeader.size + header.storedSize]
            start = start + BlockHeader.size + header.storedSize
            next = header.offsets.upperBound
            guard next > offset else { continue }
            let blockChunks = try decode(payload, after: header, of: segment, fromDevice: fromDevice)
            guard let blockChunks else { return nil }
            for chunk in blockChunks where chunk.endOffset > offset && chunk.endOffset <= span.endOffset {
                chunks.append(chunk)
            }
        }
        return chunks.last?.endOffset == span.endOffset ? chunks : nil
    }

    /// Returns the readable spans that overlap an extent, from the one that holds `offset` on.
    func spans(
        of extent: StoredStream.Extent, from offset: UInt64, limit: Int = .max
    ) throws(DiskFailure) -> [BlockSpan] {
        let spans = try spans(of: extent.segment)
        let start = spans.partitioningIndex { $0.endOffset > offset }
        return spans[start...].prefix(limit).prefix { $0.firstOffset < extent.span.endOffset }
            .compactMap(extent.segment.readablePart)
    }

    /// Returns the part of a run of spans from `offset` on, or nil on damage. The chunk at `offset` counts in full.
    func part(of run: StoredStream.Extent, from offset: UInt64) throws(DiskFailure) -> BlockSpan? {
        guard offset > run.span.firstOffset else { return run.span }
        let spans = try spans(of: run, from: offset)
        guard let first = spans.first, let chunks = try chunks(in: first, of: run.segment, from: offset),
            var part = BlockSpan(chunks[...], position: first.position, size: first.size)
        else { return nil }
        part.firstOffset = max(offset, part.firstOffset)
        for span in spans.dropFirst() { part.extend(by: span) }
        return part
    }

    /// Checks that a segment's files still exist, because an open descriptor would hide their deletion.
    func checkPresence(of segment: StoredSegment) throws(DiskFailure) {
        guard !segment.isMissing else { return }
        do {
            files.disk.close(try files.disk.open(segment.name.segment))
            if let link = segment.name.link { files.disk.close(try files.disk.open(link)) }
        } catch {
            guard error.isNotFound else { throw error }
            markMissing(segment)
        }
    }

    private func markMissing(_ segment: StoredSegment) {
        files.close(segment.name)
        segment.isMissing = true
        segment.fileSize = 0
        segment.stream.close(segment)
        segment.summarize([])
    }
}
