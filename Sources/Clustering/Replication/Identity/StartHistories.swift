package import PeerLink
package import Primitives

package struct NodeStart: Hashable, Sendable {
    package var incarnation: Incarnation
    /// A random ID for this start of the node. The start counter is not unique, because a restore rolls it back.
    package var nonce: UInt32
    /// The state of the disk at startup: the number of the previous run, and the position where the log ended.
    package var positionAtStartup: StartupLogPosition
    /// The highest log position that the node is known to have synced during this run.
    package var frame: UInt64
    /// Whether any node has appended Raft entries while working with this run of the node. Until then the start is
    /// *pending*: if the node turns out to have started from an old backup, no other node is affected.
    package var hasLaterEntries = false
    /// Whether the node has failed to save its count, which therefore stands still. Only the node itself reads this.
    package var hasStaleCount = false

    package init(incarnation: Incarnation, nonce: UInt32, positionAtStartup: StartupLogPosition) {
        self.incarnation = incarnation
        self.nonce = nonce
        self.positionAtStartup = positionAtStartup
        frame = positionAtStartup.frame
    }

    /// Whether the node's log, at this start, still held everything that the `earlier` run is known to have written.
    fileprivate func continues(_ earlier: NodeStart) -> Bool {
        positionAtStartup.incarnation >= earlier.incarnation && positionAtStartup.frame >= earlier.frame
    }
}

/// For each data directory in the cluster, the list of recent node starts on it, as far as one node knows.
///
/// Each start must find on disk everything that the previous run wrote. If merging two nodes' lists breaks this rule, a
/// directory was restored from a backup: one node worked with the original, and the other with the restored copy.
///
/// Encoding: a varint count of directories; for each its identity and a varint count of starts; for each start the u32
/// incarnation, u32 nonce, u32 previous incarnation, varint found log frame, varint highest frame and u8 flags.
package struct StartHistories: Hashable, Sendable {
    package static let startLimit = 32
    /// The maximum number of data directories: enough for 31 nodes, and for twice as many replaced directories.
    package static let directoryLimit = 96

    /// The recent node starts on each data directory, ordered by start counter. No list is empty.
    private var starts: [DirectoryID: [NodeStart]] = [:]

    package init() {}

    package subscript(directoryID: DirectoryID) -> [NodeStart] { starts[directoryID] ?? [] }

    package var directoryCount: Int { starts.count }

    package var hasPending: Bool { starts.values.contains { $0.contains { !$0.hasLaterEntries } } }

    /// Whether both values list the same node starts. Log positions and flags are ignored.
    func hasSameStarts(as other: StartHistories) -> Bool {
        starts.mapValues { $0.map(\.nonce) } == other.starts.mapValues { $0.map(\.nonce) }
    }

    package var startsWithEntries: StartHistories { filter { _, start in start.hasLaterEntries } }

    /// Returns a copy in which each data directory's list of node starts begins at the given start counter.
    package func dropping(before first: [DirectoryID: Incarnation]) -> StartHistories {
        guard !first.isEmpty else { return self }
        return filter { directoryID, start in first[directoryID].map { start.incarnation >= $0 } ?? true }
    }

    var withPendingStarts: StartHistories {
        selecting { _, directoryStarts in directoryStarts.contains { !$0.hasLaterEntries } }
    }

    /// Drops the directories with the lowest start counters. Directories that are `inUse` are dropped last.
    package func limited(to limit: Int, keeping inUse: @autoclosure () -> Set<DirectoryID>) -> StartHistories {
        guard starts.count > limit else { return self }
        let kept = inUse()
        let ranks: [(Int, Incarnation, DirectoryID)] = starts.map { directoryID, directoryStarts in
            (kept.contains(directoryID) ? 1 : 0, directoryStarts[directoryStarts.count - 1].incarnation, directoryID)
        }
        var result = self
        for (_, _, directoryID) in ranks.sorted(by: { $0 < $1 }).dropLast(limit) { result.starts[directoryID] = nil }
        return result
    }

    /// Returns the whole start history of each directory that differs from `shared`, the version that a peer has.
    ///
    /// - Parameters:
    ///   - required: the directories to include in any case.
    ///   - heard: the running processes whose log positions the peer learns from their own heartbeats.
    package func changes(
        since shared: StartHistories, including required: [DirectoryID], heard: [DirectoryID: Incarnation]
    ) -> StartHistories {
        selecting { directoryID, directoryStarts in
            guard !required.contains(directoryID), var last = shared[directoryID].last,
                let lastStart = directoryStarts.last
            else { return true }
            if heard[directoryID] == lastStart.incarnation { last.frame = lastStart.frame }
            return last != lastStart || shared[directoryID].dropLast() != directoryStarts.dropLast()
        }
    }

    mutating func overwrite(with other: StartHistories) { starts.merge(other.starts) { $1 } }

    func selecting(_ isKept: (DirectoryID, [NodeStart]) -> Bool) -> StartHistories {
        var result = StartHistories()
        result.starts = starts.filter { isKept($0.key, $0.value) }
        return result
    }

    private func filter(_ isKept: (DirectoryID, NodeStart) -> Bool) -> StartHistories {
        var result = StartHistories()
        for (directoryID, directoryStarts) in starts {
            let kept = directoryStarts.filter { isKept(directoryID, $0) }
            if !kept.isEmpty { result.starts[directoryID] = kept }
        }
        return result
    }

    package mutating func add(_ start: NodeStart, on directoryID: DirectoryID) {
        let earlier = self[directoryID].filter { $0.incarnation < start.incarnation }
        starts[directoryID] = Array((earlier + [start]).suffix(StartHistories.startLimit))
    }

    mutating func setStaleCount(_ isStale: Bool, on directoryID: DirectoryID) {
        if let last = starts[directoryID]?.indices.last { starts[directoryID]?[last].hasStaleCount = isStale }
    }

    package mutating func markAllAsHavingEntries() {
        starts = starts.mapValues { directoryStarts in
            directoryStarts.map { start in
                var start = start
                start.hasLaterEntries = true
                return start
            }
        }
    }

    /// Records that a run of a node has synced its log up to `frame`. Returns whether that is further than was known.
    package mutating func raise(frame: UInt64, of process: PeerIdentity) -> Bool {
        raise(frame: frame, of: process.incarnation, on: process.directoryID)
    }

    mutating func raise(frame: UInt64, of incarnation: Incarnation, on directoryID: DirectoryID) -> Bool {
        guard let position = starts[directoryID]?.lastIndex(where: { $0.incarnation == incarnation }),
            frame > self[directoryID][position].frame
        else { return false }
        starts[directoryID]?[position].frame = frame
        return true
    }

    /// Merges two lists of past node starts. Returns nil if they conflict, which means that a disk was rolled back.
    package func merged(with other: StartHistories) -> StartHistories? {
        var result = self
        for (directoryID, otherStarts) in other.starts {
            guard let chain = StartHistories.chain(of: self[directoryID] + otherStarts) else { return nil }
            result.starts[directoryID] = Array(chain.suffix(StartHistories.startLimit))
        }
        return result
    }

    private static func chain(of starts: [NodeStart]) -> [NodeStart]? {
        var chain: [NodeStart] = []
        for start in starts.sorted(by: { $0.incarnation < $1.incarnation }) {
            guard let last = chain.last, last.incarnation == start.incarnation else {
                chain.append(start)
                continue
            }
            guard last.nonce == start.nonce else { return nil }
            chain[chain.count - 1].frame = max(last.frame, start.frame)
            chain[chain.count - 1].hasLaterEntries = last.hasLaterEntries || start.hasLaterEntries
        }
        return zip(chain, chain.dropFirst()).allSatisfy { $1.continues($0) } ? chain : nil
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(starts.count))
        for directoryID in starts.keys.sorted() {
            writer.write(directoryID: directoryID)
            writer.writeVarint(UInt64(self[directoryID].count))
            for start in self[directoryID] {
                writer.write(start.incarnation.rawValue)
                writer.write(start.nonce)
                writer.write(start.positionAtStartup.incarnation.rawValue)
                writer.writeVarint(start.positionAtStartup.frame)
                writer.writeVarint(start.frame)
                writer.write(UInt8((start.hasLaterEntries ? 1 : 0) | (start.hasStaleCount ? 4 : 0)))
            }
        }
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let count = try reader.readVarint()
        // Allow one data directory more than the limit, because a node adds its own to a list that may be full.
        guard count <= StartHistories.directoryLimit + 1 else { throw .invalid("directory count") }
        for _ in 0..<count {
            let directoryID = try reader.readDirectoryID()
            let length = try reader.readVarint()
            guard (1...UInt64(StartHistories.startLimit)).contains(length), starts[directoryID] == nil else {
                throw .invalid("start count")
            }
            for _ in 0..<length {
                let start = try StartHistories.start(from: &reader)
                guard self[directoryID].last.map({ $0.incarnation < start.incarnation }) ?? true else {
                    throw .invalid("order of starts")
                }
                starts[directoryID, default: []].append(start)
            }
        }
    }

    private static func start(from reader: inout ByteReader) throws(DecodingFailure) -> NodeStart {
        var start = NodeStart(
            incarnation: Incarnation(try reader.read()), nonce: try reader.read(),
            positionAtStartup: StartupLogPosition(
                incarnation: Incarnation(try reader.read()), frame: try reader.readVarint()))
        start.frame = try reader.readVarint()
        // Releases up to 0.3.0 set flag 2 for an accepted older copy. It is ignored.
        let flags = try reader.read(UInt8.self)
        (start.hasLaterEntries, start.hasStaleCount) = (flags & 1 != 0, flags & 4 != 0)
        return start
    }
}
