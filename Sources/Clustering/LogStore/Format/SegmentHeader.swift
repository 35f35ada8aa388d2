import Primitives

/// The header of a segment file. Its 8,192 bytes hold two identical copies, at 0 and at 4,096, so that no sector or
/// page holds both. Each is little-endian:
///
///      0  u32 magic "WSEG"
///      4  u32 checksum     CRC32C of bytes 8 ..< 64
///      8  u16 version      2
///     10  u16 zero
///     12  u32 alignment    frames begin at multiples of it: 512
///     16  u32 segment      number, from 1, never reused
///     20  u32 generation   how often the file was recycled
///     24  u64 directory ID, high half
///     32  u64 directory ID, low half
///     40  u64 salt         random
///     48  u32 incarnation  of the start that prepared it
///     52  zero, up to 64
///
/// The header's checksum seeds the checksums of the file's frame headers and trailer. Verification therefore rejects a
/// frame from another data directory, from another segment or from before the file was recycled. Because the salt is
/// secret, it also rejects a message body that imitates a frame.
struct SegmentHeader: Hashable, Sendable {
    var segment: UInt32
    var generation: UInt32
    var directoryID: DirectoryID
    var salt: UInt64
    var incarnation: Incarnation
    var seed: UInt32

    /// The size of the header, and thus the offset of the first frame.
    static let size = 8_192
    /// A recycled file is zeroed from the header up to this offset, so that recovery can recognize an unused segment.
    static var clearedSize: Int { 64 << 10 }
    static let alignment = 512
    static let pageSize = 4_096
    static let version: UInt16 = 2
    static let encodedSize = 64
    static let copyStride = 4_096
    private static let magic: UInt32 = 0x4745_5357

    init(segment: UInt32, generation: UInt32, directoryID: DirectoryID, salt: UInt64, incarnation: Incarnation) {
        self.segment = segment
        self.generation = generation
        self.directoryID = directoryID
        self.salt = salt
        self.incarnation = incarnation
        seed = 0
        seed = encodeCopy().withUnsafeBytes { $0.littleEndian(UInt32.self, at: 4) }
    }

    /// Encodes the header twice, for redundancy, and pads the result to `size` bytes.
    func encode() -> Bytes {
        var writer = ByteWriter(capacity: SegmentHeader.size)
        let copy = encodeCopy()
        writer.write(copy)
        writer.writeZeros(SegmentHeader.copyStride - writer.count)
        writer.write(copy)
        writer.writeZeros(SegmentHeader.size - writer.count)
        return writer.take()
    }

    private func encodeCopy() -> Bytes {
        var writer = ByteWriter(capacity: SegmentHeader.encodedSize)
        writer.write(SegmentHeader.magic)
        writer.write(UInt32(0))
        writer.write(SegmentHeader.version)
        writer.write(UInt16(0))
        writer.write(UInt32(SegmentHeader.alignment))
        writer.write(segment)
        writer.write(generation)
        writer.write(directoryID.high)
        writer.write(directoryID.low)
        writer.write(salt)
        writer.write(incarnation.rawValue)
        writer.writeZeros(SegmentHeader.encodedSize - writer.count)
        let checksum = writer.withUnsafeBytes { CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0[8...])) }
        writer.overwrite(at: 4, with: checksum)
        return writer.take()
    }

    /// Decodes the first intact copy of the header. Returns nil if both copies are damaged.
    init?(decoding head: Bytes, file: String) throws(LogStoreFailure) {
        for start in [0, SegmentHeader.copyStride] where head.count >= start + SegmentHeader.encodedSize {
            let copy = head[start..<start + SegmentHeader.encodedSize]
            let header = try copy.withUnsafeBytes { buffer throws(LogStoreFailure) in
                try SegmentHeader(decodingCopy: buffer, file: file)
            }
            if let header {
                self = header
                return
            }
        }
        return nil
    }

    private init?(decodingCopy buffer: UnsafeRawBufferPointer, file: String) throws(LogStoreFailure) {
        seed = buffer.littleEndian(UInt32.self, at: 4)
        guard buffer.littleEndian(UInt32.self, at: 0) == SegmentHeader.magic,
            seed == CRC32C.checksum(UnsafeRawBufferPointer(rebasing: buffer[8...]))
        else { return nil }
        let version = buffer.littleEndian(UInt16.self, at: 8)
        guard version == SegmentHeader.version, buffer.littleEndian(UInt32.self, at: 12) == SegmentHeader.alignment
        else {
            throw .unsupportedVersion(file: file, version: Int(version))
        }
        segment = buffer.littleEndian(UInt32.self, at: 16)
        generation = buffer.littleEndian(UInt32.self, at: 20)
        directoryID = DirectoryID(
            high: buffer.littleEndian(UInt64.self, at: 24), low: buffer.littleEndian(UInt64.self, at: 32))
        salt = buffer.littleEndian(UInt64.self, at: 40)
        incarnation = Incarnation(buffer.littleEndian(UInt32.self, at: 48))
    }
}

/// Names of segment files: `segment-` and the number in ten digits, so that they sort.
enum SegmentName {
    private static let prefix = LogSegmentName.prefix
    static let temporarySuffix = ".new"

    static func name(of segment: UInt32) -> String { LogSegmentName.name(of: segment) }

    /// Parses the segment number from a file name. Returns nil for temporary segments and other files.
    static func number(in name: String) -> UInt32? {
        guard name.hasPrefix(prefix), let number = UInt32(name.dropFirst(prefix.count)),
            1...CounterBound.segment ~= number,
            SegmentName.name(of: number) == name
        else { return nil }
        return number
    }

    /// Whether a file is a segment, including one that is still being prepared.
    static func isSegment(_ name: String) -> Bool { number(in: name) != nil || isTemporary(name) }

    /// Whether a file holds a stream queue's messages, which are valid only with the log in the same directory.
    static func isStreamFile(_ name: String) -> Bool {
        name.hasPrefix("stream-") && (name.hasSuffix(".seg") || name.hasSuffix(".idx") || linked(by: name) != nil)
    }

    /// Returns the segment to which a stream's file is a hard link; nil for other files.
    static func linked(by name: String) -> UInt32? {
        guard name.hasPrefix("stream-"), name.hasSuffix(".shared") else { return nil }
        return name.dropLast(".shared".count).split(separator: "-").last.flatMap { UInt32($0) }
    }

    static func isTemporary(_ name: String) -> Bool {
        name.hasPrefix(prefix) && name.hasSuffix(temporarySuffix)
    }
}
