package import Primitives

/// A background job that reads a sealed segment and verifies its checksums.
package struct ScrubJob: Sendable {
    package let segment: UInt32
    /// The sequence numbers of the log frames that the segment should contain.
    let frames: ClosedRange<UInt64>
    let directoryID: DirectoryID

    /// Reads and verifies the whole segment. Blocks on disk I/O, and may run on any thread.
    package func run<D: ReadableDisk>(on disk: D) -> ScrubOutcome {
        var outcome = ScrubOutcome(segment: segment)
        do throws(LogStoreFailure) {
            try read(from: disk, into: &outcome)
        } catch {
            outcome.isUnread = if case .disk(.notFound) = error { false } else { true }
            outcome.add("it cannot be read: \(error)")
        }
        return outcome
    }

    private func read<D: ReadableDisk>(from disk: D, into outcome: inout ScrubOutcome) throws(LogStoreFailure) {
        let name = SegmentName.name(of: segment)
        let (file, length) = try disk.openWithLength(name)
        defer { disk.close(file) }
        var scanBuffer = ScanBuffer(disk: disk, file: file, fileLength: length)
        guard let head = scanBuffer.bytes(at: 0, count: SegmentHeader.size),
            let header = try SegmentHeader(decoding: head, file: name)
        else {
            outcome.isUnread = scanBuffer.readErrors > 0
            return outcome.add("no copy of the header is intact", at: 0)
        }
        guard header.segment == segment, header.directoryID == directoryID else {
            return outcome.add("it belongs to another data directory or log position", at: 0)
        }
        if let offset = head.difference(from: header.encode()) {
            outcome.add("one of the header's copies is damaged", at: offset)
        }
        var scan = LogScan(disk: disk, readsEverything: true)
        try scan.scanSealedSegment(FoundSegment(header: header, file: file, length: length), from: frames.lowerBound)
        outcome.bytes = scan.report.bytesRead + scanBuffer.bytesRead
        collect(scan, into: &outcome)
    }

    private func collect<D: ReadableDisk>(_ scan: LogScan<D>, into outcome: inout ScrubOutcome) {
        outcome.records = scan.items.flatMap(\.damagedRecords)
        for finding in scan.findings { outcome.add(finding.what, at: finding.offset) }
        if scan.chain.number < frames.upperBound {
            outcome.add("no readable headers of frames \(scan.chain.number + 1) to \(frames.upperBound)")
        }
        guard let found = scan.segments.first, !found.isSealed else { return }
        outcome.add("the footer is not intact")
        // Rebuild the damaged footer only if every frame was found, because compaction discards records that a footer
        // omits. Every frame header must be readable too, or the record offsets are only estimates.
        guard scan.report.lostFrames == 0, !scan.findings.contains(where: \.isMissing),
            scan.chain.number == frames.upperBound,
            found.frames.first?.number == frames.lowerBound
        else { return }
        outcome.contents = SegmentContents(
            segment: segment, generation: found.header.generation, length: found.length, frames: found.frames,
            lastChecksum: scan.chain.checksum, next: 0)
    }
}

/// The result of a `ScrubJob`, to be passed to `NodeLog.scrubbed`.
package struct ScrubOutcome: Sendable {
    let segment: UInt32
    var bytes = 0
    /// The records that are unreadable or fail their checksums.
    var records: [LocatedRecord] = []
    /// Damage to the segment's framing, such as a header or the footer.
    var problems: [DirectoryProblem] = []
    /// The segment could not be read. This counts as damage only if it happens again in the next pass.
    var isUnread = false
    /// The segment's record list, rebuilt because its footer is damaged. The log fills in the next segment's number.
    var contents: SegmentContents?

    mutating func add(_ what: String, at offset: Int? = nil) {
        problems.append(DirectoryProblem(what, segment: segment, offset: offset))
    }
}

/// The damage that a scrub found in one segment and that must be repaired.
package struct ScrubReport: Sendable {
    package let segment: UInt32
    package let bytes: Int
    /// All damaged entries, including obsolete ones. Those still needed can be fetched from other members.
    package internal(set) var entries: [EntryLocation] = []
    /// Damaged records besides Raft entries, such as snapshot chunks, that are still needed and must be rewritten.
    package internal(set) var records: [DamagedRecord] = []
    /// Damage to the segment's framing, which makes compaction move the live records to another segment.
    package var problems: [DirectoryProblem] = []

    package init(segment: UInt32, bytes: Int, entries: [EntryLocation] = [], records: [DamagedRecord] = []) {
        self.segment = segment
        self.bytes = bytes
        self.entries = entries
        self.records = records
    }

    package var isClean: Bool { entries.isEmpty && records.isEmpty && problems.isEmpty }
}

/// A damaged configuration, group creation or snapshot record. The running node can rewrite it from memory.
package struct DamagedRecord: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        case configuration
        case groupCreated
        /// A chunk of the group's snapshot, or the record that commits the snapshot.
        case snapshot
    }

    package var kind: Kind
    package var group: GroupID
    package var segment: UInt32
    /// The offset in the segment file, or 0 if unknown.
    package var offset: Int

    package init(_ kind: Kind, group: GroupID, segment: UInt32, offset: Int) {
        self.kind = kind
        self.group = group
        self.segment = segment
        self.offset = offset
    }

    /// Describes a record to rewrite. Returns nil for Raft entries, which peers supply, and records without a payload.
    init?(_ record: LocatedRecord) {
        switch record.kind {
        case .configuration: kind = .configuration
        case .groupCreated: kind = .groupCreated
        case .snapshotChunk, .snapshotCurrent: kind = .snapshot
        case .entries, .hardState, .truncate, .groupRemoved: return nil
        }
        group = record.group
        segment = record.segment
        offset = record.offset
    }
}

extension Bytes {
    /// The offset of the first byte that differs from `other`, or nil if the two are equal.
    func difference(from other: Bytes) -> Int? {
        guard self != other else { return nil }
        return zip(toArray(), other.toArray()).enumerated().first { $0.element.0 != $0.element.1 }?.offset
            ?? min(count, other.count)
    }
}
