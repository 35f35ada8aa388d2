import Primitives
import QuorumQueue
import StreamLog
import StreamProtocol

/// The state of one stream or queue history, computed from the committed entries.
struct StreamModel {
    struct Chunk {
        let offsets: Range<UInt64>
        let time: WallTime
        let byteCount: Int
        let checksum: UInt32
    }

    private(set) var machine = QueueMachine()
    /// All chunks, including those that retention has removed.
    private(set) var chunks: [Chunk] = []
    /// The stream's next offset after each entry, from index 1.
    private(set) var ends: [UInt64] = []
    private var entries: [Entry] = []

    var status: StreamStatus {
        machine.stream?.status ?? StreamStatus(firstOffset: 0, nextOffset: 0, lastChunkOffset: 0)
    }

    var retained: ArraySlice<Chunk> {
        let first = status.firstOffset
        return chunks[chunks.partitioningIndex { $0.offsets.upperBound > first }...]
    }

    /// Applies an entry, and returns the messages that it has appended.
    mutating func apply(_ entry: Entry) -> [(offset: UInt64, message: Bytes)] {
        var effects: [QueueEffect] = []
        machine.apply(entry, into: &effects)
        entries.append(entry)
        ends.append(status.nextOffset)
        var records: [(UInt64, Bytes)] = []
        for append in machine.stream?.appended ?? [] {
            let source = entries[Int(append.index.rawValue) - 1]
            var chunk = append.chunk
            switch append.source {
            case .bodies, .compressed: chunk.data = append.data(in: source.bodies) ?? Bytes()
            case .messages(let ordinals):
                let table = MessageTable(source)
                let bodies = ordinals.compactMap { table[$0] }.map { source.bodies[$0.range] }
                chunk.data = Bytes(bodies.flatMap { $0.toArray() })
                chunk.lengths = bodies.map { UInt32($0.count) }
            }
            chunks.append(
                Chunk(
                    offsets: chunk.firstOffset..<chunk.endOffset, time: chunk.time, byteCount: chunk.data.count,
                    checksum: CRC32C.checksum(chunk.data)))
            if chunk.format == .envelopes {
                chunk.forEachEnvelope { records.append(($0, $1)) }
            } else {
                records += zip(chunk.firstOffset..., StreamModel.messages(in: chunk.data)).map { ($0, $1) }
            }
        }
        return records
    }

    /// Splits the data of a stream protocol chunk that has no sub-batches.
    static func messages(in data: Bytes) -> [Bytes] {
        data.withUnsafeBytes { buffer in
            var messages: [Bytes] = []
            var start = 0
            while let entry = StreamEntry(in: buffer, at: start) {
                messages.append(data[entry.payload])
                start = entry.payload.upperBound
            }
            return messages
        }
    }

    func end(after index: LogIndex) -> UInt64 { ends.prefix(Int(index.rawValue)).last ?? 0 }

    /// Returns the retained records that the files on a disk hold intact. The disk has to be a copy.
    func records(on disk: VirtualDisk, of group: GroupID) -> OffsetRanges {
        let store = StreamStore(disk: disk)
        var next: UInt64? = 0
        while let offset = next { next = (try? store.verify(group, from: offset, byteLimit: 1 << 20)) ?? nil }
        let intactRanges = OffsetRanges((try? store.inventory(of: group).ranges) ?? [])
        return intactRanges.subtracting(OffsetRanges([0..<status.firstOffset, status.nextOffset..<UInt64.max]))
    }

    /// Returns the first record that the files on a disk lack or hold differently, among those retained before `end`.
    /// The disk has to be a copy, because opening files may change them.
    func firstFault(on disk: VirtualDisk, of group: GroupID, before end: UInt64) -> UInt64? {
        let store = StreamStore(disk: disk)
        var read: ArraySlice<StreamChunk> = []
        for expected in retained where expected.offsets.upperBound <= end {
            let offset = expected.offsets.lowerBound
            if read.isEmpty { read = ((try? store.read(group, from: offset, byteLimit: 1 << 20)) ?? [])[...] }
            guard let chunk = read.popFirst(), chunk.firstOffset..<chunk.endOffset == expected.offsets,
                chunk.time == expected.time, CRC32C.checksum(chunk.data) == expected.checksum
            else { return offset }
        }
        return nil
    }
}
