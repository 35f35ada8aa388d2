import Primitives

struct ActiveSegment<File: Sendable>: Sendable {
    let header: SegmentHeader
    let file: File
    /// The file offset of the next write, a multiple of 512.
    private(set) var position: Int
    /// The file size in bytes, including preallocated space that has not been used yet.
    private(set) var fileLength: Int
    /// A summary of each log frame in the segment, which is written as the footer when the segment is full.
    private(set) var index = FrameIndex()

    init(header: SegmentHeader, file: File, position: Int, fileLength: Int, frames: [FrameSummary]) {
        self.header = header
        self.file = file
        self.position = position
        self.fileLength = align(max(fileLength, position), to: SegmentHeader.alignment)
        for frame in frames { index.append(frame) }
    }

    init(_ prepared: PreparedSegment<File>) {
        self.init(
            header: prepared.header, file: prepared.file, position: SegmentHeader.size, fileLength: prepared.length,
            frames: [])
    }

    /// Whether one more batch of records and the footer fit. An empty segment accepts a batch of any size.
    func hasSpace(for frameLength: Int, directoryLength: Int) -> Bool {
        index.isEmpty || lengthNeeded(for: frameLength, directoryLength: directoryLength) <= fileLength
    }

    /// Returns the file size needed for one more batch of records and the segment's footer.
    func lengthNeeded(for frameLength: Int, directoryLength: Int) -> Int {
        let footer = index.encoded.count + FrameSummary.size + directoryLength
        return position + frameLength + SegmentFooter.encodedLength(footerLength: footer)
    }

    /// The offset at which to write the footer and trailer, so that they end at the end of the file.
    var footerStart: Int {
        max(position, fileLength - SegmentFooter.encodedLength(footerLength: index.encoded.count))
    }

    mutating func skipToNextPage() { position = align(position, to: SegmentHeader.pageSize) }

    var bytesToPageEnd: Int { align(position, to: SegmentHeader.pageSize) - position }

    mutating func extended(to length: Int) { fileLength = max(fileLength, length) }

    mutating func append(_ frame: FrameSummary, end: Int) {
        invariant(frame.number > index.lastNumber && end > position, "frames are appended in order")
        index.append(frame)
        position = end
        fileLength = max(fileLength, end)
    }
}

/// The fields of the last log frame (batch of records) that the next frame repeats in order to link to it.
struct FrameChain: Sendable {
    /// The last log frame's sequence number, or 0 if the log is empty.
    var number: UInt64
    var checksum: UInt32
    /// The last log frame's table of contents, of which the next frame stores a backup copy.
    var directory: Bytes

    static let empty = FrameChain(number: 0, checksum: 0, directory: Bytes())
}

/// The log's initial state, produced by recovery.
struct LogStart<D: Disk>: Sendable {
    var identity: DirectoryIdentity
    var active: ActiveSegment<D.File>
    var ready: [PreparedSegment<D.File>]
    var nextSegment: UInt32
    var salts: SeededRandom
    var nextSequence: UInt64
    var chain: FrameChain
    /// The size and live data of the active segment and of every other segment that holds data.
    var accounts: SegmentUsageTable
    var ledger = ControlRecordTracker()
    /// The record lists of sealed segments whose footers are damaged, rebuilt by scanning the files.
    var contents: [SegmentContents]

    /// Counts the recovered records as live data. Compaction treats everything else in the segments as garbage.
    mutating func countLiveRecords(
        _ recovered: RecoveredDirectory, controls: [ControlRecord], evidence: [ControlRecord],
        tombstones: [(item: RecoveredItem, bound: UInt32)]
    ) {
        for group in recovered.groups {
            for entry in group.retained { accounts.add(entry.segment, bytes: Int(entry.length)) }
            for entry in group.entries { accounts.add(entry.segment, bytes: Int(entry.length)) }
        }
        for (item, bound) in tombstones { ledger.add(ControlRecord(item), bound: bound, accounts: &accounts) }
        for control in controls { ledger.add(control, accounts: &accounts) }
        for control in evidence { ledger.keep(control, accounts: &accounts) }
    }
}
