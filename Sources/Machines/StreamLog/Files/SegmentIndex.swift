import Primitives

/// Adjacent blocks of a segment file with consecutive offsets. A span is the unit of indexing, reading and damage.
struct BlockSpan: Hashable {
    /// Small blocks share a span up to this size, so that the index of a quiet stream stays small.
    static let mergeLimit = 32 << 10

    var firstOffset: UInt64
    var endOffset: UInt64
    var firstTime: WallTime
    var lastTime: WallTime
    var dataBytes: UInt64
    var position: Int
    var size: Int

    var endPosition: Int { position + size }

    /// The approximate number of bytes that reading the span fetches from disk, including data in a linked log segment.
    func readSize(in name: StreamFileName) -> Int { name.logSegment == nil ? size : max(size, Int(dataBytes)) }

    func isFollowed(by next: BlockSpan) -> Bool { endOffset == next.firstOffset && endPosition == next.position }

    mutating func extend(by next: BlockSpan) {
        endOffset = next.endOffset
        lastTime = next.lastTime
        dataBytes += next.dataBytes
        size += next.size
    }
}

extension BlockSpan {
    /// Describes consecutive chunks; nil if there are none.
    init?(_ chunks: ArraySlice<StreamChunk>, position: Int, size: Int) {
        guard let first = chunks.first, let last = chunks.last else { return nil }
        self.init(
            firstOffset: first.firstOffset, endOffset: last.endOffset, firstTime: first.time, lastTime: last.time,
            dataBytes: chunks.reduce(0) { $0 + UInt64($1.data.count) }, position: position, size: size)
    }
}

extension [BlockSpan] {
    /// Appends a span, or extends the last one if a read of the result takes at most `limit` bytes.
    mutating func add(_ span: BlockSpan, of name: StreamFileName, mergingUpTo limit: Int) {
        if let last, last.isFollowed(by: span), last.readSize(in: name) + span.readSize(in: name) <= limit {
            self[count - 1].extend(by: span)
        } else {
            append(span)
        }
    }
}

/// The contents of a segment's index file. It covers only synced bytes, and can be rebuilt by scanning the segment.
struct SegmentIndex {
    static let sizeLimit = 16 << 20
    private static let magic: UInt32 = 0x5849_5357  // "WSIX"
    private static let headerSize = 28
    private static let entrySize = 52

    var length: Int
    /// No block in those bytes ends after this offset.
    var endOffset: UInt64
    var spans: [BlockSpan]
    /// Whether the index says that the segment refers to a log segment, but the hard link to that is missing.
    var lacksLink = false

    func encoded(for name: StreamFileName) -> Bytes {
        var writer = ByteWriter(capacity: Self.headerSize + spans.count * Self.entrySize + 4)
        writer.write(Self.magic)
        writer.write(name.version)
        writer.write(UInt64(length))
        writer.write(endOffset)
        writer.write(UInt32(spans.count))
        for span in spans {
            writer.write(span.firstOffset)
            writer.write(span.endOffset)
            writer.write(span.firstTime.milliseconds)
            writer.write(span.lastTime.milliseconds)
            writer.write(span.dataBytes)
            writer.write(UInt64(span.position))
            writer.write(UInt32(span.size))
        }
        writer.write(writer.withUnsafeBytes { CRC32C.checksum($0, seed: name.seed(at: 0)) })
        return writer.take()
    }
}

extension SegmentIndex {
    /// Returns nil unless `bytes` starts with an intact index of the named segment.
    init?(_ bytes: Bytes, for name: StreamFileName) {
        guard bytes.count >= Self.headerSize, bytes.integer(at: 0) == Self.magic,
            SegmentFileHeader.versions.contains(bytes.integer(at: 4) as UInt32)
        else { return nil }
        let end = Self.headerSize + Int(bytes.integer(at: 24) as UInt32) * Self.entrySize
        let (length, endOffset): (UInt64, UInt64) = (bytes.integer(at: 8), bytes.integer(at: 16))
        guard end + 4 <= bytes.count, bytes.integer(at: end) == CRC32C.checksum(bytes[0..<end], seed: name.seed(at: 0)),
            length < 1 << 40, (name.firstOffset...StreamChunk.offsetLimit).contains(endOffset)
        else { return nil }
        self.init(length: Int(length), endOffset: endOffset, spans: [])
        let isShared = bytes.integer(at: 4) == SegmentFileHeader.sharedVersion
        lacksLink = isShared && name.logSegment == nil
        for start in stride(from: Self.headerSize, to: end, by: Self.entrySize) {
            let span = BlockSpan(
                firstOffset: bytes.integer(at: start), endOffset: bytes.integer(at: start + 8),
                firstTime: WallTime(milliseconds: bytes.integer(at: start + 16)),
                lastTime: WallTime(milliseconds: bytes.integer(at: start + 24)),
                dataBytes: bytes.integer(at: start + 32),
                position: Int(min(bytes.integer(at: start + 40) as UInt64, length)),
                size: Int(bytes.integer(at: start + 48) as UInt32))
            guard span.firstOffset >= spans.last?.endOffset ?? name.firstOffset, span.firstOffset < span.endOffset,
                span.endOffset <= endOffset, span.position >= spans.last?.endPosition ?? SegmentFileHeader.size,
                span.endPosition <= self.length,
                span.dataBytes <= UInt64(isShared ? BlockHeader.payloadLimit : span.size * 255)
            else { return nil }
            spans.append(span)
        }
    }
}
