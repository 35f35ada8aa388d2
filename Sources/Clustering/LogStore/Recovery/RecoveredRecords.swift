import Primitives

/// A record, or a run of consecutive Raft entries, that recovery found, with its location on disk.
struct RecoveredItem: Sendable {
    var item: DirectoryItem
    var segment: UInt32
    /// The file offset of the first record, or 0 if unknown.
    var offset: Int
    /// Positions in `item.records` of records whose bytes do not match their checksums, ascending.
    var damaged: [Int]
}

/// A log frame (batch of records) with an intact header, found during recovery. It is classified as intact, damaged or
/// torn when the next frame is found or the log ends.
struct FoundFrame: Sendable {
    var header: FrameHeader
    var checksum: UInt32
    /// The log frame's table of contents, or nil if it is damaged. The next frame holds a backup copy.
    var directory: Bytes?
    /// The backup copy of the previous log frame's table of contents, or nil if the copy is damaged.
    var previousDirectory: Bytes?
    /// The log frame's records with their checksum results, or nil if its table of contents is damaged.
    var items: [RecoveredItem]?
    /// Whether a read error occurred in any part of the frame.
    var isUnreadable = false

    /// Whether the log frame's table of contents and all of its records are intact.
    var isWhole: Bool { items?.allSatisfy { $0.damaged.isEmpty } ?? false }

    var recordsOffset: Int { header.offset + header.headLength }
}

struct FoundSegment<File: Sendable>: Sendable {
    var header: SegmentHeader
    var file: File
    var length: Int
    var isSealed = false
    var sealedFrames = 0
    var footerFrames: (first: UInt64, last: UInt64)?
    /// The number of the following segment, according to this segment's footer.
    var next: UInt32 = 0
    /// The file offset at which the next write to this segment would start.
    var end = SegmentHeader.size
    /// The offset at which written data ends, including a torn write. A reused file's old contents do not count.
    var writtenDataEnd = 0
    var frames: [FrameSummary] = []
    var lastChecksum: UInt32 = 0
}

extension FoundSegment {
    /// The numbers of the segment's first and last frames, or zeros if it has none.
    var frameNumbers: (first: UInt64, last: UInt64) {
        footerFrames ?? (frames.first?.number ?? 0, frames.last?.number ?? 0)
    }
}

extension RecoveredItem {
    /// Locates the records listed in a log frame's table of contents. Their checksums are verified on later reads.
    /// - Parameter base: The file offset of the records. If 0 (unknown), all records with a payload count as damaged.
    static func items(of directory: Bytes, segment: UInt32, base: Int) throws(LogStoreFailure) -> [RecoveredItem] {
        var result: [RecoveredItem] = []
        var offset = base
        for item in try DirectoryItem.decode(directory, file: SegmentName.name(of: segment)) {
            var recovered = RecoveredItem(item: item, segment: segment, offset: offset, damaged: [])
            if base == 0 {
                recovered.damaged = item.records.indices.filter { item.records[$0].length > 0 }
            } else {
                offset += item.payloadLength
            }
            result.append(recovered)
        }
        return result
    }

    /// Compares the records' bytes with their checksums.
    mutating func verify<D: ReadableDisk>(in scanBuffer: inout ScanBuffer<D>) {
        guard offset != 0 else { return }
        var recordOffset = offset
        for (position, record) in item.records.enumerated() where record.length > 0 {
            let bytes = scanBuffer.bytes(at: recordOffset, count: Int(record.length))
            if bytes.map({ CRC32C.checksum($0) }) != record.checksum { damaged.append(position) }
            recordOffset += Int(record.length)
        }
    }
}
