import Primitives

/// The first bytes of a segment file. Blocks have their own checksums, so a damaged header loses nothing.
enum SegmentFileHeader {
    static let size = 12
    /// The format version of a segment that may refer to the node log (`SharedBlock`). All others have version 1.
    static let sharedVersion: UInt32 = 2
    static let versions = 1...sharedVersion
    private static let magic: UInt32 = 0x4753_5357  // "WSSG"

    static func encoded(version: UInt32) -> Bytes {
        var writer = ByteWriter(capacity: size)
        writer.write(magic)
        writer.write(version)
        writer.write(writer.withUnsafeBytes { CRC32C.checksum($0) })
        return writer.take()
    }

    /// Whether the bytes are an intact header of a version that this release cannot read.
    static func isUnsupported(_ bytes: Bytes) -> Bool {
        bytes.count == size && bytes.integer(at: 0) == magic && !versions.contains(bytes.integer(at: 4) as UInt32)
            && bytes.integer(at: 8) == CRC32C.checksum(bytes[0..<8])
    }
}

/// The header of a block. The block's payload is one or more encoded chunks.
struct BlockHeader {
    static let size = 32
    /// The maximum payload size, which exceeds the largest message.
    static let payloadLimit = 1 << 30
    static let sharedBlockMarker = Int(UInt32.max)

    let storedSize: Int
    /// The size after LZ4 decompression; 0 if the payload is not compressed.
    let expandedSize: Int
    let offsets: Range<UInt64>
    let checksum: UInt32

    init(payload: Bytes, expandedSize: Int, offsets: Range<UInt64>) {
        storedSize = payload.count
        self.expandedSize = expandedSize
        self.offsets = offsets
        checksum = CRC32C.checksum(payload)
    }

    /// Returns nil unless `bytes` starts with an intact header.
    init?(_ bytes: Bytes, seed: UInt32) {
        guard bytes.count >= Self.size, bytes.integer(at: 28) == CRC32C.checksum(bytes[0..<28], seed: seed) else {
            return nil
        }
        storedSize = Int(bytes.integer(at: 0) as UInt32)
        expandedSize = Int(bytes.integer(at: 4) as UInt32)
        let (first, end): (UInt64, UInt64) = (bytes.integer(at: 8), bytes.integer(at: 16))
        // One byte of LZ4 expands to at most 255 bytes.
        guard first < end, end <= StreamChunk.offsetLimit, storedSize <= Self.payloadLimit,
            expandedSize <= min(Self.payloadLimit, storedSize * 255) || expandedSize == Self.sharedBlockMarker
        else { return nil }
        offsets = first..<end
        checksum = bytes.integer(at: 24)
    }

    func encoded(seed: UInt32) -> Bytes {
        var writer = ByteWriter(capacity: Self.size)
        writer.write(UInt32(storedSize))
        writer.write(UInt32(expandedSize))
        writer.write(offsets.lowerBound)
        writer.write(offsets.upperBound)
        writer.write(checksum)
        writer.write(writer.withUnsafeBytes { CRC32C.checksum($0, seed: seed) })
        return writer.take()
    }

    /// Returns the block's chunks, or nil if the payload is damaged.
    ///
    /// - Parameter resolve: reads the data of a shared block.
    func chunks(
        in storedPayload: Bytes, resolve: (SharedPayload) throws(DiskFailure) -> Bytes?
    ) throws(DiskFailure) -> [StreamChunk]? {
        guard storedPayload.count == storedSize, CRC32C.checksum(storedPayload) == checksum else { return nil }
        guard expandedSize == Self.sharedBlockMarker else { return expand(storedPayload).flatMap(decode) }
        guard let sharedPayload = try? SharedPayload(storedPayload) else { return nil }
        return try resolve(sharedPayload).flatMap(decode)
    }

    private func decode(_ payload: Bytes) -> [StreamChunk]? {
        payload.withUnsafeBytes { buffer -> [StreamChunk]? in
            var reader = ByteReader(buffer)
            var chunks: [StreamChunk] = []
            var next = offsets.lowerBound
            while !reader.isAtEnd {
                guard let chunk = try? StreamChunk(decoding: &reader, of: payload), chunk.firstOffset == next else {
                    return nil
                }
                next = chunk.endOffset
                chunks.append(chunk)
            }
            return next == offsets.upperBound ? chunks : nil
        }
    }

    private func expand(_ storedPayload: Bytes) -> Bytes? {
        expandedSize > 0 ? BlockCompressor.expand(storedPayload, to: expandedSize) : storedPayload
    }
}

struct BlockEncoder {
    static let targetSize = 256 << 10
    private static let minCompressionSize = 256

    private var compressor = BlockCompressor()

    mutating func encode(_ chunks: ArraySlice<StreamChunk>, offsets: Range<UInt64>) -> (BlockHeader, payload: Bytes) {
        var writer = ByteWriter(capacity: chunks.reduce(0) { $0 + $1.footprint })
        for chunk in chunks { chunk.encode(into: &writer) }
        let uncompressed = writer.take()
        guard uncompressed.count >= Self.minCompressionSize,
            let compressed = uncompressed.withUnsafeBytes({ compressor.compress($0) })
        else {
            return (BlockHeader(payload: uncompressed, expandedSize: 0, offsets: offsets), uncompressed)
        }
        return (BlockHeader(payload: compressed, expandedSize: uncompressed.count, offsets: offsets), compressed)
    }
}

extension Bytes {
    /// Reads a little-endian integer that lies within the bytes.
    func integer<T: FixedWidthInteger & BitwiseCopyable>(at position: Int) -> T {
        self[position..<position + MemoryLayout<T>.size].withUnsafeBytes {
            T(littleEndian: $0.loadUnaligned(as: T.self))
        }
    }
}
