import HashTreeCollections
package import Primitives

/// Identifies a spool: the messages that one process keeps for one node-local queue whose node is unresponsive.
package struct SpoolID: Hashable, Comparable, Sendable {
    package let queue: GroupID
    package let writer: NodeID
    package let incarnation: Incarnation
    /// Distinguishes the writer's event loops, and the spools of each.
    package let loop: UInt16
    package let number: UInt64

    package init(queue: GroupID, writer: NodeID, incarnation: Incarnation, loop: UInt16, number: UInt64) {
        self.queue = queue
        self.writer = writer
        self.incarnation = incarnation
        self.loop = loop
        self.number = number
    }

    package static func < (a: SpoolID, b: SpoolID) -> Bool {
        (a.queue, a.writer, a.incarnation, a.loop, a.number) < (b.queue, b.writer, b.incarnation, b.loop, b.number)
    }

    func encode(into output: inout ByteWriter) {
        output.write(queue.rawValue)
        output.write(writer.rawValue)
        output.write(incarnation.rawValue)
        output.write(loop)
        output.write(number)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            queue: GroupID(try reader.read()), writer: NodeID(try reader.read()),
            incarnation: Incarnation(try reader.read()), loop: try reader.read(), number: try reader.read())
    }
}

/// Hinted handoff: replicated copies of the messages that were confirmed for node-local queues on an unresponsive node.
///
/// The writer of a spool delivers the messages itself, and then removes the spool. If it cannot, the spool becomes an
/// *orphan*, which the queue's node replays.
package struct Spools: Sendable {
    /// The most bytes that one command appends.
    package static let chunkLimit = 256 << 10
    /// Every node has all spools in memory, so the limit is for the whole cluster.
    package static let byteLimit = 16 << 20
    /// An estimate of the memory that a chunk needs besides its bytes.
    package static let chunkOverhead = 128

    /// Bytes that several spools may contain.
    private final class Chunk: Hashable, Sendable {
        let bytes: Bytes
        private let digest: Int

        init(_ bytes: Bytes) { (self.bytes, digest) = (bytes, bytes.hashValue) }

        static func == (a: Chunk, b: Chunk) -> Bool { a === b || a.digest == b.digest && a.bytes == b.bytes }
        func hash(into hasher: inout Hasher) { hasher.combine(digest) }
    }

    /// The data that one command appended to a spool.
    private enum Addition: Sendable {
        case own(Bytes)
        case shared([Chunk])

        var size: Int {
            switch self {
            case .own(let bytes): bytes.count + Spools.chunkOverhead
            case .shared(let chunks): 64 + 8 * chunks.count
            }
        }
    }

    private struct Spool: Sendable {
        /// By offset.
        var additions: TreeDictionary<Int, Addition> = [:]
        var length = 0
        var isOrphan = false

        var sortedAdditions: [Addition] { additions.sorted { $0.key < $1.key }.map(\.value) }
    }

    /// No dictionary of a queue is empty.
    private var byQueue: TreeDictionary<GroupID, [SpoolID: Spool]> = [:]
    /// The one copy of each shared chunk, and how often the spools contain it.
    private var shared: TreeDictionary<Chunk, (chunk: Chunk, uses: Int)> = [:]
    package private(set) var size = 0

    var hasSharedChunks: Bool { !shared.isEmpty }
    package var isEmpty: Bool { byQueue.isEmpty }
    package var queues: [GroupID] { byQueue.keys.sorted() }

    package func hasRoom(for count: Int) -> Bool {
        size + count + (1 + (count - 1) / Spools.chunkLimit) * Spools.chunkOverhead <= Spools.byteLimit
    }

    /// The length of a spool in bytes; 0 if it does not exist.
    package func length(of id: SpoolID) -> Int { self[id]?.length ?? 0 }

    package func orphans(of queue: GroupID) -> [SpoolID] {
        byQueue[queue]?.filter(\.value.isOrphan).keys.sorted() ?? []
    }

    package func contents(of id: SpoolID) -> Bytes {
        var writer = ByteWriter()
        for addition in self[id]?.sortedAdditions ?? [] {
            switch addition {
            case .own(let bytes): writer.write(bytes)
            case .shared(let chunks): for chunk in chunks { writer.write(chunk.bytes) }
            }
        }
        return writer.take()
    }

    /// The spools whose messages a node has yet to deliver.
    func pending(of writer: NodeID) -> [SpoolID] {
        byQueue.values.flatMap { $0.filter { $0.key.writer == writer && !$0.value.isOrphan }.keys }.sorted()
    }

    private subscript(id: SpoolID) -> Spool? {
        get { byQueue[id.queue]?[id] }
        set {
            var spools = byQueue[id.queue] ?? [:]
            spools[id] = newValue
            byQueue[id.queue] = spools.isEmpty ? nil : spools
        }
    }

    private func canAppend(at offset: Int, _ id: SpoolID) -> Bool {
        offset == length(of: id) && self[id]?.isOrphan != true
    }

    private mutating func add(_ addition: Addition, length: Int, to id: SpoolID) {
        var spool = self[id] ?? Spool()
        spool.additions[spool.length] = addition
        spool.length += length
        size += addition.size
        self[id] = spool
    }

    mutating func append(_ chunk: Bytes, at offset: Int, to id: SpoolID) -> TopologyOutcome {
        if case .own(chunk)? = self[id]?.additions[offset] { return .done }
        guard canAppend(at: offset, id), !chunk.isEmpty else { return .stale }
        guard hasRoom(for: chunk.count) else { return .invalid("spools are full") }
        add(.own(chunk), length: chunk.count, to: id)
        return .done
    }

    /// Skips each part whose offset is not the end of its spool, or whose spool is an orphan.
    mutating func append(_ parts: [SpoolAppend.Part], of table: [Bytes]) -> TopologyOutcome {
        let chunks = table.map { Chunk($0) }.map { shared[$0]?.chunk ?? $0 }
        var next = self
        for part in parts where next.canAppend(at: Int(part.offset), part.spool) {
            next.share(part.chunks.map { chunks[Int($0)] }, with: part.spool)
            guard max(next.size, next.length(of: part.spool)) <= Spools.byteLimit else {
                return .invalid("spools are full")
            }
        }
        self = next
        return .done
    }

    private mutating func share(_ chunks: [Chunk], with id: SpoolID) {
        let copies = chunks.map { adjustReferenceCount(of: $0, adding: 1) }
        add(.shared(copies), length: chunks.reduce(0) { $0 + $1.bytes.count }, to: id)
    }

    /// Adjusts a chunk's reference count, and returns its shared copy.
    private mutating func adjustReferenceCount(of chunk: Chunk, adding change: Int) -> Chunk {
        let (copy, uses) = shared[chunk] ?? (chunk, 0)
        shared[copy] = uses + change == 0 ? nil : (copy, uses + change)
        if uses == 0 || uses + change == 0 { size += change * (chunk.bytes.count + Spools.chunkOverhead) }
        return copy
    }

    private mutating func remove(_ id: SpoolID) {
        for (_, addition) in self[id]?.additions ?? [:] {
            size -= addition.size
            guard case .shared(let chunks) = addition else { continue }
            for chunk in chunks { _ = adjustReferenceCount(of: chunk, adding: -1) }
        }
        self[id] = nil
        invariant(!isEmpty || (size == 0 && shared.isEmpty), "removing the last spool releases all bytes and chunks")
    }

    mutating func end(_ id: SpoolID, isDelivered: Bool, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        if isDelivered {
            remove(id)
        } else if self[id]?.isOrphan == false {
            self[id]?.isOrphan = true
            changes.append(.spoolOrphaned(id.queue))
        }
        return .done
    }

    mutating func removeAll(of queue: GroupID) {
        guard !isEmpty, let spools = byQueue[queue] else { return }
        for id in spools.keys { remove(id) }
    }
}

// A varint count; for each spool its ID, the flag `isOrphan`, and its additions with a varint count. Without shared
// chunks, each addition is length-prefixed bytes. With them, each begins with its number of chunks (varint), and only 0
// is followed by such bytes. A chunk is its number (varint, in order of first appearance), followed by its bytes the
// first time.
extension Spools {
    func encode(into writer: inout ByteWriter) {
        let all = byQueue.values.joined().sorted { $0.key < $1.key }
        var numbers: [Chunk: Int] = [:]
        writer.writeVarint(UInt64(all.count))
        for (id, spool) in all {
            id.encode(into: &writer)
            writer.write(flag: spool.isOrphan)
            writer.writeVarint(UInt64(spool.additions.count))
            for addition in spool.sortedAdditions {
                switch addition {
                case .own(let bytes):
                    if hasSharedChunks { writer.writeVarint(0) }
                    writer.writeLengthPrefixed(bytes)
                case .shared(let chunks):
                    writer.writeVarint(UInt64(chunks.count))
                    for chunk in chunks {
                        let number = numbers[chunk] ?? numbers.count
                        writer.writeVarint(UInt64(number))
                        if numbers.updateValue(number, forKey: chunk) == nil { writer.writeLengthPrefixed(chunk.bytes) }
                    }
                }
            }
        }
    }

    init(decoding reader: inout ByteReader, hasSharedChunks: Bool) throws(DecodingFailure) {
        var decodedChunks: [Chunk] = []
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let id = try SpoolID(decoding: &reader)
            let isOrphan = try reader.readFlag()
            guard self[id] == nil else { throw .invalid("spool twice") }
            for _ in 0..<(try reader.readCount(limit: .max)) {
                var chunks: [Chunk] = []
                for _ in 0..<(hasSharedChunks ? try reader.readCount(limit: .max) : 0) {
                    let number = try reader.readVarint()
                    guard number <= decodedChunks.count else { throw .invalid("spool's piece") }
                    if number == decodedChunks.count { decodedChunks.append(Chunk(try reader.readSpoolChunk())) }
                    chunks.append(decodedChunks[Int(number)])
                }
                if chunks.isEmpty {
                    let bytes = try reader.readSpoolChunk()
                    add(.own(bytes), length: bytes.count, to: id)
                } else {
                    share(chunks, with: id)
                }
                guard max(size, length(of: id)) <= Spools.byteLimit else { throw .invalid("spool") }
            }
            guard self[id] != nil else { throw .invalid("empty spool") }
            self[id]?.isOrphan = isOrphan
        }
        guard shared.count == decodedChunks.count, shared.isEmpty != hasSharedChunks else {
            throw .invalid("spools' pieces")
        }
    }
}

extension ByteReader {
    mutating func readSpoolChunk() throws(DecodingFailure) -> Bytes {
        let chunk = Bytes(copying: try readLengthPrefixed(limit: Spools.chunkLimit))
        guard !chunk.isEmpty else { throw .invalid("spool's piece") }
        return chunk
    }
}

extension TopologyState {
    /// Refuses appends from an ended process or for a deleted queue, because nothing would ever remove such a spool.
    private func acceptsAppend(_ id: SpoolID) -> Bool {
        queue(id: id.queue.rawValue)?.isTransient == true && isMember(id.writer)
            && incarnations[id.writer] == id.incarnation
    }

    mutating func append(_ chunk: Bytes, at offset: Int, toSpool id: SpoolID) -> TopologyOutcome {
        acceptsAppend(id) ? spools.append(chunk, at: offset, to: id) : .stale
    }

    mutating func append(toSpools append: SpoolAppend) -> TopologyOutcome {
        spools.append(append.parts.filter { acceptsAppend($0.spool) }, of: append.chunks)
    }
}

extension Topology {
    package var spools: Spools { box.state.spools }
}
