package import Primitives
import StreamProtocol

/// Consecutive records of a stream that were committed together. Chunks are equal on all replicas.
package struct StreamChunk: Hashable, Sendable {
    /// How `data` holds the records. Messages are stored in the format in which they were published.
    package enum Format: UInt8, Sendable {
        /// Concatenated envelopes (messages in a queue's stored format). `lengths` separates them.
        case envelopes = 0
        /// The data section of a stream protocol chunk; see `StreamEntry`.
        case amqp10 = 1
        /// Offsets without messages, in a stream that was copied or restored. It has no data and no entries.
        case gap = 2
    }

    /// No offset exceeds this, so that sums cannot overflow and every offset fits a signed integer.
    package static let offsetLimit = UInt64(Int64.max)

    package var format: Format
    package var firstOffset: UInt64 = 0
    /// The time of the log entry. It never decreases within a stream.
    package var time = WallTime.zero
    /// The term of the log entry.
    package var epoch: UInt64 = 0
    /// The number of offsets; at least 1. Each has a message, unless the chunk is a gap.
    package var recordCount: Int
    /// The number of entries in `data`; at most 65,535. A sub-batch is one entry with many records.
    package var entryCount: Int
    package var data: Bytes
    /// The length of each envelope; empty for `amqp10`.
    package var lengths: [UInt32] = []
    /// The `CRC32` of `data`; 0 for `envelopes`.
    package var checksum: UInt32 = 0
    /// The Bloom filter of the entries' filter values, at most 255 bytes; empty if no entry has a value.
    package var filter = Bytes()
    /// The length of the publisher's reference. Stream protocol clients see it in the chunk's trailer length.
    package var referenceLength: UInt8 = 0

    package init(envelopes data: Bytes, lengths: [UInt32]) {
        format = .envelopes
        self.data = data
        self.lengths = lengths
        (recordCount, entryCount) = (lengths.count, lengths.count)
    }

    package init(entries data: Bytes, entryCount: Int, recordCount: Int, checksum: UInt32) {
        format = .amqp10
        self.data = data
        self.checksum = checksum
        self.recordCount = recordCount
        self.entryCount = entryCount
    }

    /// Creates a gap of at least one offset.
    package init(gap offsets: Range<UInt64>, time: WallTime) {
        format = .gap
        data = Bytes()
        firstOffset = offsets.lowerBound
        self.time = time
        (recordCount, entryCount) = (offsets.count, 0)
    }

    package var endOffset: UInt64 { firstOffset + UInt64(recordCount) }

    /// The chunk's approximate memory use in bytes. It is at least the encoded size.
    package var footprint: Int { data.count + 5 * lengths.count + filter.count + 128 }

    /// Calls `body` with each envelope of a chunk in the format `envelopes`.
    package func forEachEnvelope(_ body: (_ offset: UInt64, Bytes) -> Void) {
        var start = 0
        for (index, length) in lengths.enumerated() {
            body(firstOffset + UInt64(index), data[start..<start + Int(length)])
            start += Int(length)
        }
    }

    /// Returns the chunk without its records before `offset`, which is below `endOffset`. A sub-batch is never split.
    package func dropping(before offset: UInt64) -> StreamChunk {
        guard offset > firstOffset else { return self }
        if format == .gap {
            var rest = self
            rest.firstOffset = offset
            rest.recordCount = Int(endOffset - offset)
            return rest
        }
        let dropCount = Int(offset - firstOffset)
        return dropping { _, records in records <= dropCount }
    }

    /// Returns the chunk without its first entries. The last entry always stays.
    ///
    /// - Parameter isDropped: gets the index of an entry and the number of records up to and including it.
    func dropping(while isDropped: (_ entry: Int, _ records: Int) -> Bool) -> StreamChunk {
        var entries = 0
        var records = 0
        var start = 0
        data.withUnsafeBytes { buffer in
            while entries < entryCount - 1 {
                var count = 1
                var end = start
                if format == .envelopes {
                    end += Int(lengths[entries])
                } else {
                    guard let entry = StreamEntry(in: buffer, at: start) else { return }
                    count = entry.recordCount
                    end = entry.payload.upperBound
                }
                guard records + count < recordCount, isDropped(entries, records + count) else { return }
                entries += 1
                records += count
                start = end
            }
        }
        guard entries > 0 else { return self }
        var rest = self
        rest.firstOffset += UInt64(records)
        rest.recordCount -= records
        rest.entryCount -= entries
        rest.data = data[start..<data.count]
        if format == .envelopes { rest.lengths.removeFirst(entries) } else { rest.checksum = CRC32.checksum(rest.data) }
        return rest
    }
}

// The encoding is the same in files and on peer links.
extension StreamChunk {
    package func encode(into writer: inout ByteWriter) {
        encodeHead(into: &writer)
        writer.write(data)
    }

    /// Encodes everything that precedes the data.
    func encodeHead(into writer: inout ByteWriter) {
        writer.write(format.rawValue)
        writer.writeVarint(firstOffset)
        writer.writeVarint(time.milliseconds)
        writer.writeVarint(epoch)
        writer.writeVarint(UInt64(entryCount))
        switch format {
        case .envelopes:
            for length in lengths { writer.writeVarint(UInt64(length)) }
        case .amqp10:
            writer.writeVarint(UInt64(recordCount))
            writer.write(checksum)
            writer.write(referenceLength)
            writer.writeLengthPrefixed(filter)
        case .gap: writer.writeVarint(UInt64(recordCount))
        }
        writer.writeVarint(UInt64(data.count))
    }

    /// Decodes a chunk that shares the memory of `bytes`, which is what `reader` reads.
    package init(decoding reader: inout ByteReader, of bytes: Bytes) throws(DecodingFailure) {
        guard let format = Format(rawValue: try reader.read()) else { throw .invalid("chunk format") }
        let offset = try reader.readVarint()
        let time = try reader.readVarint()
        let epoch = try reader.readVarint()
        let entries = try reader.readVarint()
        let entryCounts = format == .gap ? 0...0 : 1...UInt64(min(Int(UInt16.max), reader.remaining + 1))
        guard entryCounts.contains(entries) else { throw .invalid("number of entries") }
        switch format {
        case .envelopes:
            var lengths: [UInt32] = []
            lengths.reserveCapacity(Int(entries))
            for _ in 0..<entries {
                guard let length = UInt32(exactly: try reader.readVarint()) else { throw .invalid("envelope length") }
                lengths.append(length)
            }
            self.init(envelopes: try reader.readSlice(of: bytes), lengths: lengths)
            guard lengths.reduce(0, { $0 + Int($1) }) == data.count else { throw .invalid("envelope lengths") }
        case .amqp10:
            guard let records = UInt32(exactly: try reader.readVarint()), records >= entries else {
                throw .invalid("number of records")
            }
            self.init(
                entries: Bytes(), entryCount: Int(entries), recordCount: Int(records), checksum: try reader.read())
            referenceLength = try reader.read()
            filter = try reader.readSlice(of: bytes, limit: 255)
            data = try reader.readSlice(of: bytes)
        case .gap:
            let count = try reader.readOffset()
            guard count > 0, try reader.readVarint() == 0 else { throw .invalid("gap") }
            self.init(gap: 0..<count, time: .zero)
        }
        guard offset <= StreamChunk.offsetLimit - UInt64(recordCount) else { throw .invalid("chunk offset") }
        firstOffset = offset
        self.time = WallTime(milliseconds: time)
        self.epoch = epoch
    }
}
