package import Primitives

extension StreamRequest {
    package func encode(into writer: inout ByteWriter) {
        func write(_ tag: UInt8, _ name: String? = nil, number: UInt64? = nil) {
            writer.write(tag)
            if let name { writer.writeLengthPrefixed(name) }
            if let number { writer.writeVarint(number) }
        }
        switch self {
        case .read(let offset, let byteLimit):
            write(1, number: offset)
            writer.writeVarint(UInt64(byteLimit))
        case .watch(let group, let version): write(2, group, number: version)
        case .fetch(let offset): write(3, number: offset)
        case .storedOffset(let name): write(4, name)
        case .sequence(let reference): write(5, reference)
        case .tracking: write(6)
        case .resolve(.first): write(7)
        case .resolve(.last): write(8)
        case .resolve(.next): write(9)
        case .resolve(.offset(let offset)): write(10, number: offset)
        case .resolve(.offsetOrNext(let offset)): write(11, number: offset)
        case .resolve(.time(let time)): write(12, number: time.milliseconds)
        case .checkpoint(let withNames): write(16, number: withNames ? 1 : 0)
        }
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1:
            self = .read(
                from: try reader.readVarint(),
                byteLimit: min(Int(clamping: try reader.readVarint()), StreamRequest.readLimit))
        case 2: self = .watch(group: try reader.readName(), after: try reader.readVarint())
        case 3: self = .fetch(from: try reader.readVarint())
        case 4: self = .storedOffset(name: try reader.readName())
        case 5: self = .sequence(reference: try reader.readName())
        case 6: self = .tracking
        case 7: self = .resolve(.first)
        case 8: self = .resolve(.last)
        case 9: self = .resolve(.next)
        case 10: self = .resolve(.offset(try reader.readVarint()))
        case 11: self = .resolve(.offsetOrNext(try reader.readVarint()))
        case 12: self = .resolve(.time(WallTime(milliseconds: try reader.readVarint())))
        case 16: self = .checkpoint(withNames: try reader.readVarint() != 0)
        default: throw .invalid("stream request")
        }
    }
}

extension StreamReply {
    package var sizeHint: Int {
        if case .chunks(let chunks, _) = self { chunks.reduce(64) { $0 + $1.footprint } } else { 64 }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .chunks(let chunks, let status):
            writer.write(1 as UInt8)
            writer.writeVarint(UInt64(chunks.count))
            for chunk in chunks { chunk.encode(into: &writer) }
            status.encode(into: &writer)
        case .group(let status):
            writer.write(2 as UInt8)
            writer.write(status == nil ? 0 : 1 as UInt8)
            status?.encode(into: &writer)
        case .position(let offset, let status):
            writer.write(3 as UInt8)
            writer.writeVarint(offset)
            status.encode(into: &writer)
        case .number(let number):
            writer.write(4 as UInt8)
            writer.writeOptionalVarint(number)
        case .tracking(let offsets, let sequences):
            writer.write(5 as UInt8)
            for list in [offsets, sequences] {
                writer.writeVarint(UInt64(list.count))
                for item in list {
                    writer.writeLengthPrefixed(item.name)
                    writer.writeVarint(item.value)
                }
            }
        case .checkpoint(let checkpoint):
            writer.write(16 as UInt8)
            checkpoint.encode(into: &writer)
        case .unavailable(let leader):
            writer.write(6 as UInt8)
            writer.write(leader?.rawValue ?? 0)
        case .missing(let offset):
            writer.write(7 as UInt8)
            writer.writeVarint(offset)
        }
    }

    /// Decodes a reply whose chunks share the memory of `bytes`, which is what `reader` reads.
    package init(decoding reader: inout ByteReader, of bytes: Bytes) throws(DecodingFailure) {
        func readNamedNumber(_ reader: inout ByteReader) throws(DecodingFailure) -> NamedNumber {
            NamedNumber(name: try reader.readString(), value: try reader.readVarint())
        }
        switch try reader.read(UInt8.self) {
        case 1:
            let chunks = try reader.readList { reader throws(DecodingFailure) in
                try StreamChunk(decoding: &reader, of: bytes)
            }
            guard zip(chunks, chunks.dropFirst()).allSatisfy({ $0.endOffset == $1.firstOffset }) else {
                throw .invalid("order of chunks")
            }
            self = .chunks(chunks, try StreamStatus(decoding: &reader))
        case 2: self = .group(try reader.readBool() ? try StreamGroupStatus(decoding: &reader) : nil)
        case 3: self = .position(try reader.readVarint(), try StreamStatus(decoding: &reader))
        case 4: self = .number(try reader.readOptionalVarint())
        case 5:
            self = .tracking(
                offsets: try reader.readList(readNamedNumber), sequences: try reader.readList(readNamedNumber))
        case 6:
            let leader = try reader.read(UInt16.self)
            self = .unavailable(leader: leader == 0 ? nil : NodeID(leader))
        case 7: self = .missing(until: try reader.readOffset())
        case 16: self = .checkpoint(try StreamCheckpoint(decoding: &reader))
        default: throw .invalid("stream reply")
        }
    }
}

extension StreamStatus {
    fileprivate func encode(into writer: inout ByteWriter) {
        for offset in [firstOffset, nextOffset, lastChunkOffset] { writer.writeVarint(offset) }
    }

    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            firstOffset: try reader.readOffset(), nextOffset: try reader.readOffset(),
            lastChunkOffset: try reader.readOffset())
        guard firstOffset <= lastChunkOffset, lastChunkOffset <= nextOffset else { throw .invalid("stream status") }
    }
}
