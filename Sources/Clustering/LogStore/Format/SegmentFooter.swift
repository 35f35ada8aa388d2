import Primitives

/// The index at the end of a full segment, which saves recovery from reading each log frame (batch of records). It
/// directly precedes the trailer, the file's last 512 bytes. Both are little-endian. For each frame, the footer holds
///
///      0  u64 number
///      8  u32 recordsOffset    in the file; 0 if unknown
///     12  u32 recordsLength
///     16  u32 directoryLength
///     20  u32 flags            bit 0: holds damage, the records must be verified
///     24  the directory
///
/// and the trailer is
///
///      0  u32 magic "WFTR"
///      4  u32 checksum         CRC32C of bytes 8 ..< 64, seeded with the segment header's checksum
///      8  u16 version          1
///     10  u16 zero
///     12  u32 segment
///     16  u32 generation
///     20  u32 footerOffset
///     24  u32 footerLength
///     28  u32 footerChecksum   CRC32C of the footer
///     32  u64 firstNumber      of the frames
///     40  u64 lastNumber
///     48  u32 lastChecksum     of the last frame's header
///     52  u32 next             the segment in which the log continues; durable before the footer is written
///     56  u32 count            of frames
///     60  u32 zero, up to 512
struct SegmentFooter: Sendable {
    var segment: UInt32
    var generation: UInt32
    var lastChecksum: UInt32
    var next: UInt32
    var index: FrameIndex

    static let trailerSize = 512
    static let trailerEncodedSize = 64
    static let version: UInt16 = 1
    private static let magic: UInt32 = 0x5254_4657

    /// Encodes the end of the file: the footer, padded in front with zeros to a multiple of 512, then the trailer.
    /// - Parameter start: The file offset at which the result will be written.
    func encode(at start: Int, seed: UInt32) -> Bytes {
        let footerLength = index.encoded.count
        var writer = ByteWriter(capacity: SegmentFooter.encodedLength(footerLength: footerLength))
        writer.writeZeros(align(footerLength, to: SegmentHeader.alignment) - footerLength)
        let footerStart = writer.count
        writer.write(index.encoded)
        let footerChecksum = index.encoded.withUnsafeBytes { CRC32C.checksum($0) }
        let trailer = writer.count
        writer.write(SegmentFooter.magic)
        writer.write(UInt32(0))
        writer.write(SegmentFooter.version)
        writer.write(UInt16(0))
        writer.write(segment)
        writer.write(generation)
        writer.write(UInt32(start + footerStart))
        writer.write(UInt32(footerLength))
        writer.write(footerChecksum)
        writer.write(index.firstNumber)
        writer.write(index.lastNumber)
        writer.write(lastChecksum)
        writer.write(next)
        writer.write(UInt32(index.count))
        writer.write(UInt32(0))
        let checksum = writer.withUnsafeBytes {
            CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0[(trailer + 8)..<(trailer + 64)]), seed: seed)
        }
        writer.overwrite(at: trailer + 4, with: checksum)
        writer.writeZeros(SegmentFooter.trailerSize - SegmentFooter.trailerEncodedSize)
        return writer.take()
    }

    /// The bytes needed at the end of a segment file: the padded footer, then the fixed-size trailer that locates it.
    static func encodedLength(footerLength: Int) -> Int {
        align(footerLength, to: SegmentHeader.alignment) + trailerSize
    }

    /// The last 512 bytes of a sealed segment file, decoded. They give the footer's location and checksum.
    struct Trailer: Sendable {
        var offset: Int
        var length: Int
        var checksum: UInt32
        var lastChecksum: UInt32
        var next: UInt32
        var firstNumber: UInt64
        var count: Int
    }

    /// Decodes the trailer of a file of `fileLength` bytes. Returns nil unless it is valid for this segment.
    static func decodeTrailer(
        _ buffer: UnsafeRawBufferPointer, fileLength: Int, of segment: SegmentHeader
    ) throws(LogStoreFailure) -> Trailer? {
        guard buffer.count >= trailerEncodedSize, buffer.littleEndian(UInt32.self, at: 0) == magic else { return nil }
        let covered = UnsafeRawBufferPointer(rebasing: buffer[8..<trailerEncodedSize])
        guard buffer.littleEndian(UInt32.self, at: 4) == CRC32C.checksum(covered, seed: segment.seed) else {
            return nil
        }
        let version = buffer.littleEndian(UInt16.self, at: 8)
        guard version == SegmentFooter.version else {
            throw .unsupportedVersion(file: SegmentName.name(of: segment.segment), version: Int(version))
        }
        let decoded = Trailer(
            offset: Int(buffer.littleEndian(UInt32.self, at: 20)),
            length: Int(buffer.littleEndian(UInt32.self, at: 24)),
            checksum: buffer.littleEndian(UInt32.self, at: 28), lastChecksum: buffer.littleEndian(UInt32.self, at: 48),
            next: buffer.littleEndian(UInt32.self, at: 52), firstNumber: buffer.littleEndian(UInt64.self, at: 32),
            count: Int(buffer.littleEndian(UInt32.self, at: 56)))
        guard buffer.littleEndian(UInt32.self, at: 12) == segment.segment,
            buffer.littleEndian(UInt32.self, at: 16) == segment.generation,
            decoded.offset + decoded.length == fileLength - trailerSize, decoded.next <= CounterBound.segment
        else { return nil }
        return decoded
    }

    /// Decodes a footer's list of log frames (batches of records). The caller must have verified its checksum.
    static func decodeFrames(_ footer: Bytes) throws(DecodingFailure) -> [FrameSummary] {
        try footer.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            var frames: [FrameSummary] = []
            while !reader.isAtEnd { frames.append(try FrameSummary(decoding: &reader)) }
            return frames
        }
    }
}

/// The position and table of contents of one log frame, as stored in the segment's footer.
struct FrameSummary: Sendable {
    var number: UInt64
    /// The file offset at which the frame's records begin, or 0 if unknown.
    var recordsOffset: Int
    var recordsLength: Int
    var holdsDamage: Bool
    var directory: Bytes

    static let size = 24

    func encode(into writer: inout ByteWriter) {
        writer.write(number)
        writer.write(UInt32(recordsOffset))
        writer.write(UInt32(recordsLength))
        writer.write(UInt32(directory.count))
        writer.write(UInt32(holdsDamage ? 1 : 0))
        writer.write(directory)
    }
}

extension FrameSummary {
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        number = try reader.read()
        recordsOffset = Int(try reader.read(UInt32.self))
        recordsLength = Int(try reader.read(UInt32.self))
        let directoryLength = Int(try reader.read(UInt32.self))
        holdsDamage = try reader.read(UInt32.self) & 1 != 0
        directory = Bytes(copying: try reader.readBytes(directoryLength))
    }
}

/// The frame summaries for a segment's footer. They are kept encoded in one buffer: a busy log syncs thousands of
/// frames into a segment, and a long-lived allocation for each would keep the heap from shrinking.
struct FrameIndex: Sendable {
    private(set) var encoded: [UInt8] = []
    private(set) var count = 0
    /// The sequence number of the segment's first log frame, or 0 if the segment has none.
    private(set) var firstNumber: UInt64 = 0
    private(set) var lastNumber: UInt64 = 0

    var isEmpty: Bool { count == 0 }

    mutating func append(_ frame: FrameSummary) {
        if isEmpty { firstNumber = frame.number }
        lastNumber = frame.number
        count += 1
        var writer = ByteWriter(capacity: FrameSummary.size + frame.directory.count)
        frame.encode(into: &writer)
        writer.withUnsafeBytes { encoded.append(contentsOf: $0) }
    }
}
