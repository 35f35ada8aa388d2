import Primitives

final class StoredSegment {
    unowned let stream: StoredStream
    var name: StreamFileName
    /// The index, including damaged and truncated spans; nil while it is only in the index file.
    var spans: [BlockSpan]? = []
    /// The readable spans, merged as far as possible.
    var runs: [BlockSpan] = []
    /// The positions of damaged spans. They are not persisted, so a transient read error is forgotten at a restart.
    var damaged: Set<Int> = []
    /// The readable part of the span that a truncation (`StreamFileName.limit`) has cut.
    var remainder: BlockSpan?
    /// No block in the file ends after this offset.
    var endOffset: UInt64
    /// The position after the last block.
    var length = 0
    var syncedLength = 0
    /// The `length` that the index file describes.
    var indexedLength = 0
    var fileSize = 0
    var indexFileSize = 0
    var logFileSize = 0
    /// The position from which the linked log segment was verified. New blocks must not refer to earlier data.
    var logStart = 0
    /// Whether the bytes after `syncedLength` must be rewritten: after a failed sync, the kernel treats them as clean.
    var needsRewrite = false
    /// Whether a read error ended the recovery early, so that the file may hold more than `spans` lists.
    var isIncomplete = false
    var isMissing = false
    var isCached = false

    init(_ name: StreamFileName, of stream: StoredStream) {
        self.name = name
        self.stream = stream
        endOffset = name.firstOffset
    }

    /// No record from this offset on can ever be read from the file.
    var upperBound: UInt64 { min(isIncomplete ? .max : endOffset, name.limit ?? .max) }

    /// About how many bytes of the linked log segment are in use.
    var sharedBytes: Int {
        name.logSegment == nil ? 0 : max(0, runs.reduce(0) { $0 + Int($1.dataBytes) } - length)
    }

    /// Whether the index file is complete, so that `spans` can be dropped from memory.
    var isIndexed: Bool { indexedLength == length && !isIncomplete }

    func readablePart(of span: BlockSpan) -> BlockSpan? {
        guard !isMissing, !damaged.contains(span.position) else { return nil }
        if span.endOffset <= name.limit ?? .max { return span }
        return remainder?.position == span.position ? remainder : nil
    }

    func summarize(_ spans: [BlockSpan]) {
        runs = []
        for span in spans {
            if let part = readablePart(of: span) { runs.add(part, of: name, mergingUpTo: .max) }
        }
        stream.isStale = true
    }
}

/// The segments of one stream, and which of them serves each offset.
final class StoredStream {
    /// The part of a run that is read from its segment. It always reaches the end of the run.
    struct Extent {
        let segment: StoredSegment
        var span: BlockSpan
    }

    let group: GroupID
    /// Oldest file first.
    var segments: [StoredSegment] = []
    var nextSequence: UInt64 = 1
    var trimOffset: UInt64 = 0
    /// The marker file that tells the next process which records were trimmed rather than lost.
    var trimMark: StreamFileName?
    /// At least the `upperBound` of every segment.
    var upperBound: UInt64 = 0
    /// The open segments that `append` and `insert` write to. A file of an earlier process is never extended.
    var tail: StoredSegment?
    var repairTail: StoredSegment?
    /// The open segment that `SharedLogCompactor` is copying into, if any.
    var copyTail: StoredSegment?
    var sharing = SharingState()
    var encoder = BlockEncoder()
    /// The extents, ascending and disjoint.
    private(set) var extents: [Extent] = []
    private(set) var inventory = StreamInventory()
    /// Whether `extents` and `inventory` have to be rebuilt.
    var isStale = true

    init(_ group: GroupID) { self.group = group }

    var storedTrimOffset: UInt64 { trimMark?.firstOffset ?? 0 }

    func isOpen(_ segment: StoredSegment) -> Bool { segment === tail || segment === repairTail || segment === copyTail }

    /// Ensures that nothing more is written to a segment.
    func close(_ segment: StoredSegment) {
        if segment === tail { tail = nil }
        if segment === repairTail { repairTail = nil }
        if segment === copyTail { copyTail = nil }
    }

    func extent(holding offset: UInt64) -> Extent? {
        let index = extents.partitioningIndex { $0.span.endOffset > offset }
        return index < extents.count && extents[index].span.firstOffset <= offset ? extents[index] : nil
    }

    func add(_ segment: StoredSegment) {
        segments.append(segment)
        inventory.segmentCount += 1
        nextSequence = max(nextSequence, segment.name.sequence + 1)
        upperBound = max(upperBound, segment.upperBound)
    }

    func recordGrowth(by bytes: Int) { inventory.diskBytes += UInt64(bytes) }

    /// Accounts for a new block, in constant time if the block is the stream's new end.
    func recordBlock(_ span: BlockSpan, in segment: StoredSegment) {
        guard !isStale, span.firstOffset >= extents.last?.span.endOffset ?? trimOffset else {
            isStale = true
            return
        }
        include(span, of: segment)
    }

    private func include(_ span: BlockSpan, of segment: StoredSegment) {
        invariant((extents.last?.span.endOffset ?? 0) <= span.firstOffset, "extents are ascending and disjoint")
        if let last = extents.last, last.segment === segment, last.span.isFollowed(by: span) {
            extents[extents.count - 1].span.extend(by: span)
        } else {
            extents.append(Extent(segment: segment, span: span))
        }
        var start = span.firstOffset
        if inventory.ranges.last?.upperBound == start { start = inventory.ranges.removeLast().lowerBound }
        inventory.ranges.append(start..<span.endOffset)
        inventory.dataBytes += span.dataBytes
        inventory.firstTime = inventory.firstTime ?? span.firstTime
    }

    /// Rebuilds the extents and the inventory if they are stale. Starts over if it finds damage meanwhile.
    func refresh<D: ReadableDisk>(using reader: SegmentReader<D>) throws(DiskFailure) {
        while isStale {
            isStale = false
            extents = []
            inventory = StreamInventory()
            var runs = segments.flatMap { segment in segment.runs.map { Extent(segment: segment, span: $0) } }
            runs.sort { $0.span.firstOffset < $1.span.firstOffset }
            for run in runs where !isStale {
                let start = extents.last?.span.endOffset ?? trimOffset
                guard run.span.endOffset > start else { continue }
                do {
                    if let part = try reader.part(of: run, from: start) { include(part, of: run.segment) }
                } catch {
                    isStale = true
                    throw error
                }
            }
            inventory.storedTrimOffset = storedTrimOffset
            inventory.segmentCount = segments.count { !$0.isMissing }
            inventory.diskBytes = segments.reduce(0) { $0 + UInt64($1.fileSize + $1.indexFileSize + $1.sharedBytes) }
        }
    }
}
