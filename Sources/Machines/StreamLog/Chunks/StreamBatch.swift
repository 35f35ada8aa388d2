package import Primitives

/// Collects the entries of one stream protocol publisher. A batch is enqueued as one body and becomes one chunk.
///
/// The body starts with `00 00`, the escape for special formats, so it cannot be mistaken for an ordinary message:
///
///     00 00 01, u8 length and reference, u8 length and filter, u16 entries, u32 records, u32 CRC-32 of the data,
///     u64 publishing ID of each entry if there is a reference, data
///
/// With the format 3 instead of 1, the data is a u32 size and an LZ4 block that expands to that size.
package struct StreamBatch: ~Copyable {
    /// The size at which a batch is complete. A single entry may be larger.
    package static let targetSize = 256 << 10
    fileprivate static let plainFormat: UInt8 = 1
    fileprivate static let compressedFormat: UInt8 = 3
    /// The range of batch sizes that are compressed. The upper bound limits how much a replica must decompress at once.
    fileprivate static let compressedSizes = (1 << 10)...(4 << 20)

    /// The name under which the stream deduplicates, at most 255 bytes; empty for none.
    package let reference: Bytes
    /// The batch's Bloom filter; see `StreamChunk.filter`. `removeAll` resets it.
    package var filter = Bytes()
    package private(set) var entryCount = 0
    package private(set) var recordCount = 0
    private var ids = ByteWriter()
    private var lastID: UInt64 = 0
    private var data = ByteWriter()
    private var compressed: Bytes?
    private var compressor = BlockCompressor()

    package init(reference: Bytes) {
        precondition(reference.count <= 255)
        self.reference = reference
    }

    package var isEmpty: Bool { entryCount == 0 }

    /// Whether the batch has room for an entry. With a reference, the IDs within a batch have to increase.
    package func accepts(id: UInt64, size: Int) -> Bool {
        entryCount == 0
            || entryCount < Int(UInt16.max) && data.count + size <= StreamBatch.targetSize
                && (reference.isEmpty || id > lastID)
    }

    /// Adds a well-formed `StreamEntry`, including its header, that the batch `accepts`.
    package mutating func append(_ entry: UnsafeRawBufferPointer, id: UInt64, records: Int) {
        invariant(compressed == nil, "no entry is added after compression, which would omit it")
        if !reference.isEmpty { ids.write(id) }
        lastID = id
        data.write(entry)
        entryCount += 1
        recordCount += records
    }

    /// - Parameter keepingCapacity: Pass false for a publisher that may stay idle, to free its buffers.
    package mutating func removeAll(keepingCapacity: Bool) {
        if !keepingCapacity {
            ids = ByteWriter()
            data = ByteWriter()
        }
        ids.removeAll()
        data.removeAll()
        entryCount = 0
        recordCount = 0
        filter = Bytes()
        compressed = nil
    }

    /// Compresses a complete batch if that saves enough, because every replica must sync the batch to its log.
    package mutating func compress() {
        guard StreamBatch.compressedSizes.contains(data.count) else { return }
        var compressor = compressor
        compressed = data.withUnsafeBytes { compressor.compress($0) }
        self.compressor = compressor
    }

    private var headLength: Int { (compressed == nil ? 15 : 19) + reference.count + filter.count + ids.count }
    package var encodedLength: Int { headLength + (compressed?.count ?? data.count) }

    package func encode(into body: UnsafeMutableRawBufferPointer) {
        var head = ByteWriter(capacity: headLength)
        head.write(UInt16(0))
        head.write(compressed == nil ? StreamBatch.plainFormat : StreamBatch.compressedFormat)
        head.write(UInt8(reference.count))
        head.write(reference)
        head.write(UInt8(filter.count))
        head.write(filter)
        head.write(UInt16(entryCount))
        head.write(UInt32(recordCount))
        head.write(data.withUnsafeBytes { CRC32.checksum($0) })
        ids.withUnsafeBytes { head.write($0) }
        if compressed != nil { head.write(UInt32(data.count)) }
        head.withUnsafeBytes { body.copyMemory(from: $0) }
        let rest = UnsafeMutableRawBufferPointer(rebasing: body[head.count...])
        guard let compressed else { return data.withUnsafeBytes { rest.copyMemory(from: $0) } }
        compressed.withUnsafeBytes { rest.copyMemory(from: $0) }
    }

    static func isBatch(_ body: UnsafeRawBufferPointer) -> Bool {
        body.count >= 3 && body[0] == 0 && body[1] == 0 && (body[2] == plainFormat || body[2] == compressedFormat)
    }
}

/// An encoded `StreamBatch`, read in place.
struct DecodedBatch {
    let reference: Bytes
    /// The batch as a chunk, without offset, time and epoch. Its data is still compressed if the body's is.
    let chunk: StreamChunk
    /// The uncompressed size of the data; nil if it is not compressed.
    let expandedSize: Int?
    private let ids: Bytes

    init(_ body: Bytes) throws(DecodingFailure) {
        (reference, chunk, ids, expandedSize) = try body.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            func slice(_ count: Int) throws(DecodingFailure) -> Bytes {
                try reader.skip(count)
                return body[reader.offset - count..<reader.offset]
            }
            try reader.skip(3)
            let reference = try slice(Int(try reader.read(UInt8.self)))
            let filter = try slice(Int(try reader.read(UInt8.self)))
            let (entries, records) = (Int(try reader.read(UInt16.self)), Int(try reader.read(UInt32.self)))
            let checksum = try reader.read(UInt32.self)
            let ids = try slice(reference.isEmpty ? 0 : 8 * entries)
            let size = buffer[2] == StreamBatch.compressedFormat ? Int(try reader.read(UInt32.self)) : nil
            guard entries >= 1, records >= entries, size ?? reader.remaining >= 4 * entries,
                size.map({ StreamBatch.compressedSizes.contains($0) }) ?? true
            else { throw .invalid("batch") }
            var chunk = StreamChunk(
                entries: try slice(reader.remaining), entryCount: entries, recordCount: records, checksum: checksum)
            chunk.filter = filter.compacted()
            chunk.referenceLength = UInt8(reference.count)
            return (reference, chunk, ids, size)
        }
    }

    /// Returns the publishing ID of an entry of a batch that has a reference.
    func id(of entry: Int) -> UInt64 {
        ids.withUnsafeBytes { UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: 8 * entry, as: UInt64.self)) }
    }
}
