package import Primitives

/// The 48 bytes before the data of a delivered chunk.
package struct StreamChunkHeader: Hashable, Sendable {
    package static let size = 48
    /// The magic number 5 and the version 0.
    fileprivate static let magic: UInt8 = 0x50

    package var entryCount: UInt16 = 0
    package var recordCount: UInt32 = 0
    /// Milliseconds since 1970.
    package var timestamp: Int64 = 0
    package var epoch: UInt64 = 0
    package var firstOffset: UInt64 = 0
    /// The `CRC32` of the data.
    package var checksum: UInt32 = 0
    package var dataLength: UInt32 = 0
    /// The lengths of two parts that RabbitMQ stores with a chunk and does not deliver.
    package var trailerLength: UInt32 = 0
    package var filterLength: UInt8 = 0

    package init() {}

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        guard try reader.read(UInt8.self) == StreamChunkHeader.magic, try reader.read(UInt8.self) == 0 else {
            throw .invalid("chunk type")
        }
        entryCount = try reader.readBigEndian()
        recordCount = try reader.readBigEndian()
        timestamp = try reader.readBigEndian()
        epoch = try reader.readBigEndian()
        firstOffset = try reader.readBigEndian()
        checksum = try reader.readBigEndian()
        dataLength = try reader.readBigEndian()
        trailerLength = try reader.readBigEndian()
        filterLength = try reader.read()
        try reader.skip(3)
    }
}

/// A Deliver frame, read in place.
package struct StreamDeliverFrame {
    package let subscription: UInt8
    /// The first offset of the stream's newest chunk; nil in version 1.
    package let committedChunk: UInt64?
    package let header: StreamChunkHeader
    /// The chunk's entries; see `StreamEntry`.
    package let data: UnsafeRawBufferPointer

    package init(_ frame: StreamFrame) throws(DecodingFailure) {
        var reader = ByteReader(frame.content)
        subscription = try reader.read()
        committedChunk = frame.version == 2 ? try reader.readBigEndian(UInt64.self) : nil
        header = try StreamChunkHeader(decoding: &reader)
        data = try reader.readBytes(Int(header.dataLength))
    }
}

extension ByteWriter {
    /// Writes a Deliver frame up to its data. The caller sends the `header.dataLength` bytes of data next.
    ///
    /// - Parameter committedChunk: selects version 2.
    package mutating func writeStreamDeliverHead(
        subscription: UInt8, committedChunk: UInt64?, _ header: StreamChunkHeader
    ) {
        writeBigEndian(UInt32((committedChunk == nil ? 5 : 13) + StreamChunkHeader.size) + header.dataLength)
        writeBigEndian(StreamKey.deliver.rawValue)
        writeBigEndian(committedChunk == nil ? 1 : 2 as UInt16)
        write(subscription)
        if let committedChunk { writeBigEndian(committedChunk) }
        writeBigEndian(UInt16(StreamChunkHeader.magic) << 8)
        writeBigEndian(header.entryCount)
        writeBigEndian(header.recordCount)
        writeBigEndian(header.timestamp)
        writeBigEndian(header.epoch)
        writeBigEndian(header.firstOffset)
        writeBigEndian(header.checksum)
        writeBigEndian(header.dataLength)
        writeBigEndian(header.trailerLength)
        writeBigEndian(UInt32(header.filterLength) << 24)
    }
}
