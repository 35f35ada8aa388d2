package import PeerLink
package import Primitives

/// One start of a node on a data directory.
package struct StoreStart: Hashable, Sendable {
    package var incarnation: Incarnation
    /// A random number that distinguishes starts, because a restored data directory can reuse an incarnation.
    package var nonce: UInt32
    /// The data directory's state at startup: the previous incarnation and the last frame of the log.
    package var found: StoreMark
    /// The highest log frame that this process is known to have made durable.
    package var frame: UInt64
    /// Whether some node has appended entries while working with this process. Until then the start is *pending*: if it
    /// turns out to be a rollback, only its own node is affected.
    package var isFollowed = false
    /// Whether an operator has accepted the data directory at this start, although it may be an older copy.
    package var isAccepted = false

    package init(incarnation: Incarnation, nonce: UInt32, found: StoreMark) {
        self.incarnation = incarnation
        self.nonce = nonce
        self.found = found
        frame = found.frame
    }

    /// Whether the log at this start contained everything that an earlier process is known to have written.
    fileprivate func continues(_ earlier: StoreStart) -> Bool {
        found.incarnation >= earlier.incarnation && found.frame >= earlier.frame
    }
}

/// The latest starts on each data directory of a cluster, as one node knows them.
///
/// The starts of a directory form a chain: each finds at least what the previous one wrote. Two nodes whose knowledge
/// cannot be merged into chains have worked with different branches of a directory, which was restored in between.
///
/// Encoding: a varint count of directories; for each its identity and a varint count of starts; for each start the u32
/// incarnation, u32 nonce, u32 previous incarnation, varint found log frame, varint highest frame and u8 flags.
package struct StartHistories: Hashable, Sendable {
    package static let startLimit = 32
    private static let storeLimit = 24

    /// The starts on each data directory, ascending by incarnation. No list is empty.
    private var starts: [StoreID: [StoreStart]] = [:]

    package init() {}

    package subscript(store: StoreID) -> [StoreStart] { starts[store] ?? [] }

    package var hasPending: Bool { starts.values.contains { $0.contains { !$0.isFollowed } } }

    /// Whether both start histories list the same starts. Log positions and flags are ignored.
    func hasSameStarts(as other: StartHistories) -> Bool {
        starts.mapValues { $0.map(\.nonce) } == other.starts.mapValues { $0.map(\.nonce) }
    }

    package var followed: StartHistories { filter { _, start in start.isFollowed } }

    /// By data directory, the latest operator-accepted start that no entry depends on yet. It voids all earlier starts.
    package var acceptances: [StoreID: Incarnation] {
        starts.compactMapValues { $0.last { $0.isAccepted && !$0.isFollowed }?.incarnation }
    }

    /// Returns the start histories without the starts that precede the given incarnations.
    package func dropping(before acceptances: [StoreID: Incarnation]) -> StartHistories {
        filter { store, start in acceptances[store].map { start.incarnation >= $0 } ?? true }
    }

    private func filter(_ isKept: (StoreID, StoreStart) -> Bool) -> StartHistories {
        var result = StartHistories()
        for (store, known) in starts {
            let kept = known.filter { isKept(store, $0) }
            if !kept.isEmpty { result.starts[store] = kept }
        }
        return result
    }

    package mutating func add(_ start: StoreStart, on store: StoreID) {
        let earlier = self[store].filter { $0.incarnation < start.incarnation }
        starts[store] = Array((earlier + [start]).suffix(StartHistories.startLimit))
    }

    package mutating func followAll() {
        starts = starts.mapValues { known in
            known.map { start in
                var start = start
                start.isFollowed = true
                return start
            }
        }
    }

    /// Raises the last durable log frame that is known for a process, and returns whether the number increased.
    package mutating func raise(frame: UInt64, of process: PeerIdentity) -> Bool {
        raise(frame: frame, of: process.incarnation, on: process.store)
    }

    mutating func raise(frame: UInt64, of incarnation: Incarnation, on store: StoreID) -> Bool {
        guard let position = starts[store]?.lastIndex(where: { $0.incarnation == incarnation }),
            frame > self[store][position].frame
        else { return false }
        starts[store]?[position].frame = frame
        return true
    }

    /// Returns the union of both start histories, or nil if they contradict each other.
    package func merged(with other: StartHistories) -> StartHistories? {
        var result = self
        for (store, theirs) in other.starts {
            guard let chain = StartHistories.chain(of: self[store] + theirs) else { return nil }
            result.starts[store] = Array(chain.suffix(StartHistories.startLimit))
        }
        // When too many data directories are tracked, drop those whose last start is oldest.
        let byAge = result.starts.map { ($0.value[$0.value.count - 1].incarnation, $0.key) }.sorted { $0 < $1 }
        for (_, store) in byAge.dropLast(StartHistories.storeLimit) { result.starts[store] = nil }
        return result
    }

    private static func chain(of starts: [StoreStart]) -> [StoreStart]? {
        var chain: [StoreStart] = []
        for start in starts.sorted(by: { $0.incarnation < $1.incarnation }) {
            guard let last = chain.last, last.incarnation == start.incarnation else {
                chain.append(start)
                continue
            }
            guard last.nonce == start.nonce else { return nil }
            chain[chain.count - 1].frame = max(last.frame, start.frame)
            chain[chain.count - 1].isFollowed = last.isFollowed || start.isFollowed
        }
        return zip(chain, chain.dropFirst()).allSatisfy { $1.continues($0) } ? chain : nil
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(starts.count))
        for store in starts.keys.sorted() {
            writer.write(store: store)
            writer.writeVarint(UInt64(self[store].count))
            for start in self[store] {
                writer.write(start.incarnation.rawValue)
                writer.write(start.nonce)
                writer.write(start.found.incarnation.rawValue)
                writer.writeVarint(start.found.frame)
                writer.writeVarint(start.frame)
                writer.write(UInt8(start.isFollowed ? 1 : 0) | (start.isAccepted ? 2 : 0))
            }
        }
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let count = try reader.readVarint()
        // The number of data directories may exceed the limit by one, for the node's own.
        guard count <= StartHistories.storeLimit + 1 else { throw .invalid("directory count") }
        for _ in 0..<count {
            let store = try reader.readStore()
            let length = try reader.readVarint()
            guard (1...UInt64(StartHistories.startLimit)).contains(length), starts[store] == nil else {
                throw .invalid("start count")
            }
            for _ in 0..<length {
                let start = try StartHistories.start(from: &reader)
                guard self[store].last.map({ $0.incarnation < start.incarnation }) ?? true else {
                    throw .invalid("order of starts")
                }
                starts[store, default: []].append(start)
            }
        }
    }

    private static func start(from reader: inout ByteReader) throws(DecodingFailure) -> StoreStart {
        var start = StoreStart(
            incarnation: Incarnation(try reader.read()), nonce: try reader.read(),
            found: StoreMark(incarnation: Incarnation(try reader.read()), frame: try reader.readVarint()))
        start.frame = try reader.readVarint()
        let flags = try reader.read(UInt8.self)
        start.isFollowed = flags & 1 != 0
        start.isAccepted = flags & 2 != 0
        return start
    }
}

/// The first message on a peer link, repeated when it changes: u8 flags and the sender's `StartHistories`.
package struct StartHistoryMessage: Hashable, Sendable {
    package var histories: StartHistories
    /// Whether the sender's data directory is a copy that not all nodes have verified, so no entry may depend on it.
    package var isUnverified = false
    /// Whether the sender's handshake check suggests that the receiver's data directory was rolled back.
    package var suspectsReceiver = false
    /// Whether the nodes diverged and the sender has a majority without the receiver, which must set its data aside.
    package var replacesReceiver = false

    package init(_ histories: StartHistories) { self.histories = histories }

    package func encode(into writer: inout ByteWriter) {
        writer.write(UInt8(isUnverified ? 1 : 0) | (suspectsReceiver ? 2 : 0) | (replacesReceiver ? 4 : 0))
        histories.encode(into: &writer)
    }

    package init(decoding content: Bytes) throws(DecodingFailure) {
        self = try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            let flags = try reader.read(UInt8.self)
            var message = StartHistoryMessage(try StartHistories(decoding: &reader))
            message.isUnverified = flags & 1 != 0
            message.suspectsReceiver = flags & 2 != 0
            message.replacesReceiver = flags & 4 != 0
            return message
        }
    }
}
