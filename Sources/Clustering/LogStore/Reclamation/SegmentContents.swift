import Primitives

struct SegmentContents: Sendable {
    var segment: UInt32
    var generation: UInt32
    var length: Int
    var frames: [FrameSummary]
    /// The header checksum of the segment's last log frame.
    var lastChecksum: UInt32
    /// The number of the segment that follows this one in the log.
    var next: UInt32

    /// What to persist when compaction removes this segment; nil if the segment is empty or has no valid successor.
    var retirement: RetiredRange? {
        guard let first = frames.first, let last = frames.last, next > segment else { return nil }
        return RetiredRange(
            first: segment, last: segment, firstFrame: first.number, lastFrame: last.number,
            lastChecksum: lastChecksum, next: next)
    }

    func items() throws(LogStoreFailure) -> [RecoveredItem] {
        var items: [RecoveredItem] = []
        for frame in frames {
            items += try RecoveredItem.items(of: frame.directory, segment: segment, base: frame.recordsOffset)
        }
        return items
    }

    static func read<D: ReadableDisk>(_ segment: UInt32, from disk: D) throws(LogStoreFailure) -> SegmentContents? {
        let name = SegmentName.name(of: segment)
        let (file, length) = try disk.openWithLength(name)
        defer { disk.close(file) }
        var scanBuffer = ScanBuffer(disk: disk, file: file, fileLength: length)
        guard length >= SegmentHeader.size + SegmentFooter.trailerSize,
            let head = scanBuffer.bytes(at: 0, count: SegmentHeader.size),
            let header = try SegmentHeader(decoding: head, file: name), header.segment == segment,
            let trailerBytes = scanBuffer.bytes(
                at: length - SegmentFooter.trailerSize, count: SegmentFooter.trailerEncodedSize),
            let trailer = try trailerBytes.withUnsafeBytes({ buffer throws(LogStoreFailure) in
                try SegmentFooter.decodeTrailer(buffer, fileLength: length, of: header)
            }),
            trailer.offset >= SegmentHeader.size,
            let footer = scanBuffer.bytes(at: trailer.offset, count: trailer.length),
            CRC32C.checksum(footer) == trailer.checksum,
            let frames = SegmentFooter.frames(of: footer, trailer: trailer)
        else { return nil }
        return SegmentContents(
            segment: segment, generation: header.generation, length: length, frames: frames,
            lastChecksum: trailer.lastChecksum, next: trailer.next)
    }
}

extension SegmentFooter {
    /// Decodes a footer's list of log frames. Returns nil if it is invalid or disagrees with the file's trailer.
    static func frames(of footer: Bytes, trailer: Trailer) -> [FrameSummary]? {
        do throws(DecodingFailure) {
            let frames = try decodeFrames(footer)
            let isOrdered = zip(frames, frames.dropFirst()).allSatisfy { $0.number < $1.number }
            guard frames.count == trailer.count, frames.first?.number ?? 0 == trailer.firstNumber, isOrdered,
                frames.last?.number ?? 0 <= CounterBound.stored
            else { return nil }
            return frames
        } catch {
            return nil
        }
    }
}
