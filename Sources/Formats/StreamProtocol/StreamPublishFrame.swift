package import Primitives

/// A Publish frame, whose entries are read in place one after another.
///
///     u8 publisher, u32 count; for each entry: u64 publishing ID, in version 2 a filter value, a `StreamEntry`
package struct StreamPublishFrame {
    package struct Entry {
        package let id: UInt64
        package let filterValue: UnsafeRawBufferPointer?
        /// The entry with its header, as a chunk holds it.
        package let bytes: UnsafeRawBufferPointer
        /// The number of messages, which is 1 unless the entry is a sub-batch.
        package let recordCount: Int
        /// The size of the message, or of the sub-batch as it was sent.
        package let size: Int
        /// False for a sub-batch whose header is inconsistent.
        package let isValid: Bool
    }

    private static let uncompressedLimit = 64 << 20

    package let publisher: UInt8
    private let content: UnsafeRawBufferPointer
    private let hasFilterValues: Bool
    private var reader: ByteReader
    private var remaining: UInt32

    package init(_ frame: StreamFrame) throws(DecodingFailure) {
        var reader = ByteReader(frame.content)
        publisher = try reader.read()
        remaining = try reader.readBigEndian()
        content = frame.content
        hasFilterValues = frame.version == 2
        self.reader = reader
    }

    /// Returns the next entry, or nil after the last one.
    @inline(__always)
    package mutating func next() throws(DecodingFailure) -> Entry? {
        guard remaining > 0 else {
            guard reader.isAtEnd else { throw .invalid("number of messages") }
            return nil
        }
        remaining -= 1
        let id: UInt64 = try reader.readBigEndian()
        let filterValue = hasFilterValues ? try reader.readRawText() : nil
        guard let entry = StreamEntry(in: content, at: reader.offset) else { throw .truncated }
        return Entry(
            id: id, filterValue: filterValue, bytes: try reader.readBytes(entry.payload.upperBound - reader.offset),
            recordCount: entry.recordCount, size: entry.payload.count, isValid: StreamPublishFrame.isValid(entry))
    }

    @inline(__always)
    private static func isValid(_ entry: StreamEntry) -> Bool {
        guard let batch = entry.subBatch else { return true }
        let size = batch.compression == 0 ? entry.payload.count : batch.uncompressedSize
        return batch.compression <= 4 && entry.recordCount > 0 && !entry.payload.isEmpty
            && size >= 4 * entry.recordCount && batch.uncompressedSize <= uncompressedLimit
    }
}

/// A PublishConfirm frame, read in place.
package struct StreamConfirmFrame {
    package let publisher: UInt8
    private let ids: UnsafeRawBufferPointer

    package init(_ frame: StreamFrame) throws(DecodingFailure) {
        var reader = ByteReader(frame.content)
        publisher = try reader.read()
        let count = Int(try reader.readBigEndian(UInt32.self))
        ids = try reader.readBytes(8 * count)
    }

    package var count: Int { ids.count / 8 }

    package subscript(index: Int) -> UInt64 {
        precondition(index >= 0 && index < count)
        return UInt64(bigEndian: ids.loadUnaligned(fromByteOffset: 8 * index, as: UInt64.self))
    }
}

extension ByteWriter {
    /// Writes a Publish frame. `entries` calls `writeStreamMessage` `count` times.
    ///
    /// - Parameter hasFilterValues: selects version 2, in which every message needs a filter value.
    package mutating func writeStreamPublish(
        publisher: UInt8, count: Int, hasFilterValues: Bool = false, _ entries: (inout ByteWriter) -> Void
    ) {
        writeStreamFrame(.publish, version: hasFilterValues ? 2 : 1) {
            $0.write(publisher)
            $0.writeBigEndian(UInt32(count))
            entries(&$0)
        }
    }

    /// Writes one entry of a Publish frame. `message` writes its AMQP 1.0 sections.
    package mutating func writeStreamMessage(
        id: UInt64, filterValue: String? = nil, _ message: (inout ByteWriter) -> Void
    ) {
        writeBigEndian(id)
        if let filterValue { writeText(filterValue) }
        let start = count
        write(UInt32(0))
        message(&self)
        overwrite(at: start, with: UInt32(count - start - 4).byteSwapped)
    }

    /// Writes a PublishConfirm frame for runs of consecutive publishing IDs.
    package mutating func writeStreamConfirm(publisher: UInt8, ids: [ClosedRange<UInt64>]) {
        let total = ids.reduce(0) { $0 + Int($1.upperBound - $1.lowerBound) + 1 }
        writeStreamFrame(.publishConfirm) { writer in
            writer.write(publisher)
            writer.writeBigEndian(UInt32(total))
            for run in ids {
                let count = Int(run.upperBound - run.lowerBound) + 1
                writer.append(maximum: 8 * count) { output in
                    for index in 0..<count {
                        let id = run.lowerBound &+ UInt64(truncatingIfNeeded: index)
                        output.storeBytes(of: id.bigEndian, toByteOffset: 8 &* index, as: UInt64.self)
                    }
                    return 8 * count
                }
            }
        }
    }
}
