import HashTreeCollections
package import Primitives

/// Names the spool that one process writes for one node-local queue.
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

/// Replicated copies of the messages that nodes have confirmed for node-local queues on a silent node.
///
/// The writer of a spool delivers the messages itself, and then removes the spool. If it cannot, the spool becomes an
/// *orphan*, which the queue's node replays.
package struct Spools: Sendable {
    /// The most bytes that one command appends.
    package static let pieceLimit = 256 << 10
    /// Every node has all spools in memory, so the limit is for the whole cluster.
    package static let byteLimit = 16 << 20
    /// An estimate of the memory that a piece needs besides its bytes.
    private static let pieceOverhead = 128

    private struct Spool: Sendable {
        /// By offset.
        var pieces: TreeDictionary<Int, Bytes> = [:]
        var length = 0
        var isOrphan = false

        var size: Int { length + pieces.count * Spools.pieceOverhead }
    }

    /// No dictionary of a queue is empty.
    private var byQueue: TreeDictionary<GroupID, [SpoolID: Spool]> = [:]
    package private(set) var size = 0

    package var isEmpty: Bool { byQueue.isEmpty }
    package var queues: [GroupID] { byQueue.keys.sorted() }

    package func hasRoom(for count: Int) -> Bool {
        size + count + (1 + (count - 1) / Spools.pieceLimit) * Spools.pieceOverhead <= Spools.byteLimit
    }

    func contains(_ piece: Bytes, at offset: Int, in id: SpoolID) -> Bool { self[id]?.pieces[offset] == piece }

    package func orphans(of queue: GroupID) -> [SpoolID] {
        byQueue[queue]?.filter(\.value.isOrphan).keys.sorted() ?? []
    }

    package func contents(of id: SpoolID) -> Bytes {
        var writer = ByteWriter()
        for piece in self[id]?.pieces.sorted(by: { $0.key < $1.key }) ?? [] {
            piece.value.withUnsafeBytes { writer.write($0) }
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
            size += (newValue?.size ?? 0) - (spools[id]?.size ?? 0)
            spools[id] = newValue
            byQueue[id.queue] = spools.isEmpty ? nil : spools
        }
    }

    mutating func append(_ piece: Bytes, at offset: Int, to id: SpoolID) -> TopologyOutcome {
        var spool = self[id] ?? Spool()
        if contains(piece, at: offset, in: id) { return .done }
        guard offset == spool.length, !piece.isEmpty, !spool.isOrphan else { return .stale }
        guard hasRoom(for: piece.count) else { return .invalid("spools are full") }
        spool.pieces[offset] = piece
        spool.length += piece.count
        self[id] = spool
        return .done
    }

    mutating func end(_ id: SpoolID, isDelivered: Bool, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        if isDelivered {
            self[id] = nil
        } else if self[id]?.isOrphan == false {
            self[id]?.isOrphan = true
            changes.append(.spoolOrphaned(id.queue))
        }
        return .done
    }

    mutating func removeAll(of queue: GroupID) {
        guard !isEmpty, let spools = byQueue.removeValue(forKey: queue) else { return }
        for spool in spools.values { size -= spool.size }
    }

    /// A varint count; for each spool its ID, the flag `isOrphan`, a varint count and the length-prefixed pieces.
    func encode(into writer: inout ByteWriter) {
        let all = byQueue.values.joined().sorted { $0.key < $1.key }
        writer.writeVarint(UInt64(all.count))
        for (id, spool) in all {
            id.encode(into: &writer)
            writer.write(flag: spool.isOrphan)
            writer.writeVarint(UInt64(spool.pieces.count))
            for piece in spool.pieces.sorted(by: { $0.key < $1.key }) { writer.writeLengthPrefixed(piece.value) }
        }
    }
}

extension Spools {
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let id = try SpoolID(decoding: &reader)
            let isOrphan = try reader.readFlag()
            guard self[id] == nil else { throw .invalid("spool twice") }
            for _ in 0..<(try reader.readCount(limit: .max)) {
                let piece = Bytes(copying: try reader.readLengthPrefixed(limit: Spools.pieceLimit))
                guard append(piece, at: self[id]?.length ?? 0, to: id) == .done else { throw .invalid("spool") }
            }
            guard self[id] != nil else { throw .invalid("empty spool") }
            self[id]?.isOrphan = isOrphan
        }
    }
}

extension TopologyState {
    mutating func append(_ piece: Bytes, at offset: Int, toSpool id: SpoolID) -> TopologyOutcome {
        // Nothing would end a spool of a process that has ended, or of a queue that is gone.
        guard queue(id: id.queue.rawValue)?.isTransient == true, isMember(id.writer),
            incarnations[id.writer] == id.incarnation
        else { return .stale }
        return spools.append(piece, at: offset, to: id)
    }
}

extension Topology {
    package var spools: Spools { box.state.spools }
}
