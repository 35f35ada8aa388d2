package import Primitives
package import Topology

/// The replicated state machine of a group, as a shard needs it for replication, log compaction and recovery.
///
/// The same entries must produce the same state on every replica, and `apply` must tolerate arbitrary bytes. The type
/// must have value semantics, because a large state is copied and encoded on another thread.
package protocol GroupState: Sendable {
    /// A side effect of applying an entry.
    associatedtype Effect

    static var initial: Self { get }
    /// A no-op proposal whose entry only advances the state machine's time.
    static var tick: Proposal { get }
    init(snapshot: Bytes) throws(DecodingFailure)

    /// Applies a committed entry. It is called for every entry in order, including entries without commands.
    mutating func apply(_ entry: Entry, into effects: inout [Effect])
    func encodeSnapshot(into writer: inout ByteWriter)

    var appliedIndex: LogIndex { get }
    /// About how many bytes `encodeSnapshot` writes.
    var approximateSnapshotSize: Int { get }
    /// The entries up to `appliedIndex` that the state refers to. They survive compaction and are sent with snapshots.
    var liveIndices: [ClosedRange<LogIndex>] { get }
    /// The timestamp of the last entry; zero if the state does not track time.
    var time: WallTime { get }
    /// When the state next has time-based work. The leader proposes a no-op then, unless another entry comes first.
    var nextTimeout: WallTime? { get }
    /// Whether this release understands all applied data. If not, a snapshot would lose data of a newer release.
    var isUnderstood: Bool { get }
}

extension GroupState {
    package static var tick: Proposal { Proposal(headers: Bytes(), bodies: Bytes(), commandCount: 1) }
    package var liveIndices: [ClosedRange<LogIndex>] { [] }
    package var time: WallTime { .zero }
    package var nextTimeout: WallTime? { nil }
    package var isUnderstood: Bool { true }

    /// Returns the canonical encoding as an LZ4 frame; nil if the encoding exceeds `SnapshotLimits.size`.
    func compressed() -> Bytes? {
        var writer = ByteWriter()
        encodeSnapshot(into: &writer)
        guard writer.count <= SnapshotLimits.size else { return nil }
        return LZ4Frame.compress(writer.take())
    }

    /// Decodes a local or received snapshot. Throws if it is malformed or its applied index is not `index`.
    init(decompressing compressed: Bytes, at index: LogIndex) throws {
        try self.init(snapshot: LZ4Frame.decompress(compressed, limit: SnapshotLimits.size))
        guard appliedIndex == index else { throw DecodingFailure.invalid("snapshot index") }
    }
}

enum SnapshotLimits {
    /// The maximum size of an encoded state in bytes, before compression.
    static let size = 256 << 20
    /// The maximum size after compression. LZ4 slightly expands incompressible data.
    static let compressedSize = size + size / 200
}

extension Topology: GroupState {
    package static var initial: Topology { Topology() }
    package var appliedIndex: LogIndex { lastApplied }
    package var isUnderstood: Bool { featureLevel <= .newest }

    package mutating func apply(_ entry: Entry, into effects: inout [TopologyApplied]) { effects += apply(entry) }
}
