import Primitives

/// The segment to which frames are appended.
struct ActiveSegment<File: Sendable>: Sendable {
    let header: SegmentHeader
    let file: File
    /// Where the next frame goes: a multiple of the alignment.
    private(set) var position: Int
    /// The file size in bytes. A frame that ends before this offset does not grow the file.
    private(set) var fileLength: Int
    /// All frames in it, for the footer.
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

    /// Whether a frame and the footer fit. An empty segment accepts any frame, even one larger than the segment.
    func hasSpace(for frameLength: Int, directoryLength: Int) -> Bool {
        index.isEmpty || lengthNeeded(for: frameLength, directoryLength: directoryLength) <= fileLength
    }

    /// Returns the file size needed for one more frame and the footer.
    func lengthNeeded(for frameLength: Int, directoryLength: Int) -> Int {
        let footer = index.encoded.count + FrameSummary.size + directoryLength
        return position + frameLength + SegmentFooter.pieceLength(footerLength: footer)
    }

    /// The offset at which to write the footer and trailer, so that they end at the end of the file.
    var footerStart: Int {
        max(position, fileLength - SegmentFooter.pieceLength(footerLength: index.encoded.count))
    }

    /// Skips the rest of the page, so that the next frame starts on a page boundary.
    mutating func skipToNextPage() { position = align(position, to: SegmentHeader.pageSize) }

    /// Bytes that `skipToNextPage()` would leave empty.
    var pageRest: Int { align(position, to: SegmentHeader.pageSize) - position }

    /// Records that the file was extended with zeros to `length`.
    mutating func extended(to length: Int) { fileLength = max(fileLength, length) }

    mutating func append(_ frame: FrameSummary, end: Int) {
        index.append(frame)
        position = end
        fileLength = max(fileLength, end)
    }
}

/// The end of the chain of frames.
struct FrameChain: Sendable {
    /// 0 before the first frame.
    var number: UInt64
    /// The last frame header's checksum.
    var checksum: UInt32
    /// The last frame's directory, of which the next frame stores a copy.
    var directory: Bytes

    static let empty = FrameChain(number: 0, checksum: 0, directory: Bytes())
}

/// The log's initial state, produced by recovery.
struct LogStart<D: Disk>: Sendable {
    var identity: StoreIdentity
    var active: ActiveSegment<D.File>
    var ready: [PreparedSegment<D.File>]
    var nextSegment: UInt32
    var salts: SeededRandom
    var nextSequence: UInt64
    var chain: FrameChain
    /// Covers the active segment and all others that hold frames.
    var accounts: SegmentAccounts
    var ledger = ControlLedger()
    /// The scanned contents of sealed segments whose footers are damaged.
    var contents: [SegmentContents]

    /// Counts what was recovered as live. Everything else is dead.
    mutating func settle(
        _ store: RecoveredStore, controls: [ControlRecord], evidence: [ControlRecord],
        tombstones: [(item: RecoveredItem, bound: UInt32)]
    ) {
        for group in store.groups {
            for entry in group.retained { accounts.add(entry.segment, bytes: Int(entry.length)) }
            for entry in group.entries { accounts.add(entry.segment, bytes: Int(entry.length)) }
        }
        for (item, bound) in tombstones { ledger.add(ControlRecord(item), bound: bound, accounts: &accounts) }
        for control in controls { ledger.add(control, accounts: &accounts) }
        for control in evidence { ledger.keep(control, accounts: &accounts) }
    }
}
