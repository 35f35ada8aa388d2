package import Primitives

/// Stores streams as segment files in a node's data directory. <doc:Files> describes the format.
package final class StreamStore<D: Disk>: StreamStorage {
    private let disk: D
    private let reader: SegmentReader<D>
    private let writer: SegmentWriter<D>
    private let compactor: SharedLogCompactor<D>
    private var streams: [GroupID: StoredStream] = [:]
    /// The files of the streams that have not been opened. The directory is listed only once.
    private var unopened: [GroupID: [StreamFileName]] = [:]
    private var isListed = false
    private var hasFoundLinks = false
    /// The streams that remain in this round of scrubbing, the current one last, and how far that one has been read.
    private var scrubQueue: [GroupID] = []
    private var scrubProgress = ScrubProgress()

    private struct ScrubProgress {
        var sequence: UInt64 = 0
        var position = 0
    }

    package init(disk: D, policy: SharingPolicy = SharingPolicy(), planted: BugSwitch = BugSwitch()) {
        self.disk = disk
        reader = SegmentReader(disk: disk)
        writer = SegmentWriter(disk: disk, reader: reader, policy: policy, planted: planted)
        compactor = SharedLogCompactor(disk: disk, reader: reader, writer: writer, policy: policy)
    }

    /// The number of blocks written that refer to the node log, and of linked segments that were copied later.
    package var sharingTotals: (blocks: UInt64, copiedSegments: UInt64) {
        (writer.sharedBlocks, compactor.copiedSegments)
    }

    private func listFiles() throws(DiskFailure) {
        guard !isListed else { return }
        unopened = StreamFileName.segments(among: try disk.list())
        isListed = true
        hasFoundLinks = unopened.values.joined().contains { $0.logSegment != nil }
    }

    /// Returns a stream with a current inventory.
    private func open(_ group: GroupID) throws(DiskFailure) -> StoredStream {
        try listFiles()
        let stream = if let openStream = streams[group] { openStream } else { try recover(group) }
        try stream.refresh(using: reader)
        return stream
    }

    private func recover(_ group: GroupID) throws(DiskFailure) -> StoredStream {
        let stream = try reader.open(group, segments: unopened[group] ?? [])
        streams[group] = stream
        unopened[group] = nil
        return stream
    }

    package func groups() throws(DiskFailure) -> [GroupID] {
        try listFiles()
        let openStreams = streams.values.filter { !$0.segments.isEmpty || $0.trimMark != nil }
        return (Array(unopened.keys) + openStreams.map(\.group)).sorted()
    }

    package func inventory(of group: GroupID) throws(DiskFailure) -> StreamInventory { try open(group).inventory }

    // MARK: Writing

    package func append(
        _ chunks: [StreamChunk], at places: [LogDataPosition?] = [], to group: GroupID, limits: SegmentLimits
    ) throws(DiskFailure) {
        guard let first = chunks.first else { return }
        let stream = try open(group)
        // Lower the trim mark if needed: after a forced recovery, the stream can continue below an earlier trim.
        let start = max(first.firstOffset, stream.trimOffset)
        if start < stream.storedTrimOffset { try writer.markTrim(of: stream, before: start) }
        try writer.truncate(stream, at: first.firstOffset)
        let newestLinkBefore = writer.newestLinkedSegment
        try writer.write(chunks, at: places, to: stream, tail: \.tail, limits: limits)
        // Compact after each new link, so that mostly unused log segments are freed as fast as they can arise.
        if writer.newestLinkedSegment > newestLinkBefore { compactor.run(streams, unopened: unopened, isStep: false) }
    }

    package func insert(_ chunks: [StreamChunk], into group: GroupID, limits: SegmentLimits) throws(DiskFailure) {
        try writer.write(chunks, to: try open(group), tail: \.repairTail, limits: limits)
    }

    package func sync(_ group: GroupID) throws(DiskFailure) {
        let stream = try open(group)
        // Write the trim mark for a replica that fetched an already trimmed stream, and so never deleted a file.
        let markOffset = stream.storedTrimOffset
        if stream.trimOffset > markOffset, stream.segments.allSatisfy({ $0.name.firstOffset > markOffset }) {
            try writer.markTrim(of: stream, before: stream.trimOffset)
        }
        try writer.sync(stream)
    }

    package func trim(_ group: GroupID, before offset: UInt64) throws(DiskFailure) {
        let stream = try open(group)
        if stream.trimOffset != offset {
            stream.trimOffset = offset
            stream.isStale = true
        }
        guard stream.isStale || stream.segments.first?.upperBound ?? .max <= offset else { return }
        guard stream.segments.contains(where: { $0.upperBound <= offset }) else { return }
        let markOffset = max(offset, stream.storedTrimOffset)
        try writer.markTrim(of: stream, before: markOffset)
        try writer.delete(from: stream) { $0.upperBound <= offset }
        // Try again: a full disk may have room for the mark now that files were deleted.
        try writer.markTrim(of: stream, before: markOffset)
    }

    package func remove(_ group: GroupID) throws(DiskFailure) {
        try listFiles()
        if let stream = streams[group] { try writer.delete(from: stream) { _ in true } }
        if let mark = streams[group]?.trimMark { try writer.delete(mark) }
        for name in unopened[group] ?? [] { try writer.delete(name) }
        streams[group] = nil
        unopened[group] = nil
        // Make the deletions durable, because the names are reused if the node gets another replica of the stream.
        try writer.syncDirectory()
    }

    // MARK: Reading

    package func read(_ group: GroupID, from offset: UInt64, byteLimit: Int) throws(DiskFailure) -> [StreamChunk] {
        let stream = try open(group)
        var result: [StreamChunk] = []
        var next = offset
        var size = 0
        while result.isEmpty || size < byteLimit, let extent = stream.extent(holding: next) {
            guard let span = try reader.spans(of: extent, from: next, limit: 1).first, span.firstOffset <= next,
                span.endOffset > next, let chunks = try reader.chunks(in: span, of: extent.segment, from: next)
            else {
                // If the read found damage, retry: another segment may hold the same offsets.
                guard stream.isStale else { break }
                try stream.refresh(using: reader)
                continue
            }
            for chunk in chunks {
                // A large read ends with a whole block, so that the next read does not decode the block again.
                let isFull = size >= byteLimit && byteLimit < BlockEncoder.targetSize
                guard result.isEmpty || chunk.firstOffset == next && !isFull else { return result }
                result.append(chunk)
                next = chunk.endOffset
                size += chunk.footprint
            }
        }
        return result
    }

    package func offset(in group: GroupID, atOrAfter time: WallTime) throws(DiskFailure) -> UInt64? {
        try search(group) { stream throws(DiskFailure) in
            guard let index = stream.extents.firstIndex(where: { $0.span.lastTime >= time }) else { return nil }
            let extent = stream.extents[index]
            let start = stream.extents[index].span.firstOffset
            if extent.span.firstTime >= time {
                return index == 0 ? stream.trimOffset : stream.extents[index - 1].span.endOffset
            }
            guard let span = try reader.spans(of: extent, from: start).first(where: { $0.lastTime >= time }) else {
                return nil
            }
            return try reader.chunks(in: span, of: extent.segment)?.first { $0.time >= time }?.firstOffset
        }
    }

    package func offset(in group: GroupID, keepingBytes limit: UInt64) throws(DiskFailure) -> UInt64? {
        try search(group) { stream throws(DiskFailure) in
            var budget = limit
            var lowestOffset: UInt64?
            func fitsBudget(_ bytes: UInt64, from offset: UInt64) -> Bool {
                guard bytes <= budget else { return false }
                budget -= bytes
                lowestOffset = offset
                return true
            }
            for extent in stream.extents.reversed()
            where !fitsBudget(extent.span.dataBytes, from: extent.span.firstOffset) {
                let start = extent.span.firstOffset
                for span in try reader.spans(of: extent, from: start).reversed() {
                    if span.firstOffset >= start, fitsBudget(span.dataBytes, from: span.firstOffset) { continue }
                    for chunk in try reader.chunks(in: span, of: extent.segment, from: start)?.reversed() ?? [] {
                        let first = max(start, chunk.firstOffset)
                        guard fitsBudget(UInt64(chunk.data.count), from: first) else { return lowestOffset ?? first }
                    }
                }
            }
            return lowestOffset
        }
    }

    /// Repeats a search until it has found no new damage.
    private func search(
        _ group: GroupID, _ body: (StoredStream) throws(DiskFailure) -> UInt64?
    ) throws(DiskFailure) -> UInt64? {
        while true {
            let stream = try open(group)
            let result = try body(stream)
            if !stream.isStale { return result }
        }
    }

    // MARK: Scrubbing

    package func verify(_ group: GroupID, from offset: UInt64, byteLimit: Int) throws(DiskFailure) -> UInt64? {
        var next = offset
        var budget = byteLimit
        while budget > 0 {
            let stream = try open(group)
            let extentIndex = stream.extents.partitioningIndex { $0.span.endOffset > next }
            guard extentIndex < stream.extents.count else { return nil }
            let extent = stream.extents[extentIndex]
            next = max(next, extent.span.firstOffset)
            try reader.checkPresence(of: extent.segment)
            let span = try reader.spans(of: extent, from: next, limit: 1).first
            if let span, !stream.isStale { try verify(span, of: extent.segment) }
            budget -= span?.readSize(in: extent.segment.name) ?? 0
            // After damage, do not advance: another segment may hold the same offsets, and must be verified too.
            if !stream.isStale { next = max(next + 1, span?.endOffset ?? 0) }
        }
        return next
    }

    /// Verifies a span. Evicting before the read makes it reach the device; evicting after keeps the page cache free.
    private func verify(_ span: BlockSpan, of segment: StoredSegment) throws(DiskFailure) {
        let file = try reader.files.file(segment.name)
        disk.evict(file, at: span.position, count: span.size)
        if try reader.load(span, of: segment, fromDevice: true) != nil, !segment.stream.isOpen(segment) {
            disk.evict(file, at: span.position, count: span.size)
        }
    }

    package func freeSpace() -> SpaceRecovery {
        compactor.run(streams, unopened: unopened, isStep: false, isUrgent: true)
    }

    package func scrub(byteLimit: Int) throws(DiskFailure) -> [GroupID] {
        if scrubQueue.isEmpty { scrubQueue = try groups().reversed() }
        var budget = byteLimit
        if hasFoundLinks || writer.newestLinkedSegment > 0 { compactor.run(streams, unopened: unopened, isStep: true) }
        var damaged = compactor.damaged
        compactor.damaged = []
        while budget > 0, let group = scrubQueue.popLast() {
            // A stream whose scrub fails is not requeued in this round, so that it cannot block the other streams.
            var progress = scrubProgress
            scrubProgress = ScrubProgress()
            guard streams[group] != nil || unopened[group] != nil else { continue }
            do {
                let rangesBefore = try inventory(of: group).ranges
                if try !scrub(try open(group), from: &progress, budget: &budget) {
                    scrubQueue.append(group)
                    scrubProgress = progress
                }
                let inventoryAfter = try inventory(of: group)
                if rangesBefore.contains(where: { inventoryAfter.firstGap(in: $0) != nil }) { damaged.insert(group) }
            } catch {
                guard !damaged.isEmpty else { throw error }
                break
            }
        }
        return damaged.sorted()
    }

    /// - Returns: whether the end of the stream was reached.
    private func scrub(
        _ stream: StoredStream, from progress: inout ScrubProgress, budget: inout Int
    ) throws(DiskFailure) -> Bool {
        for segment in stream.segments where segment.name.sequence >= progress.sequence {
            if segment.name.sequence > progress.sequence {
                progress = ScrubProgress(sequence: segment.name.sequence, position: 0)
            }
            guard budget > 0 else { return false }
            try reader.checkPresence(of: segment)
            // Drop the cached index, so that a damaged index file is detected now instead of at the next start.
            if progress.position == 0 && segment.isIndexed && !stream.isOpen(segment) { segment.spans = nil }
            for entry in try reader.spans(of: segment) where entry.position >= progress.position {
                guard let span = segment.readablePart(of: entry), span.endOffset > stream.trimOffset else { continue }
                guard budget > 0 else { return false }
                try verify(span, of: segment)
                progress.position = span.endPosition
                budget -= span.readSize(in: segment.name)
            }
        }
        return true
    }
}
