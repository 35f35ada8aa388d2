package import Primitives
package import Topology

/// The state machine of a group: all that a shard has to know of it to replicate it, keep its log short and recover it.
///
/// The same entries must give the same state on every replica, and `apply` must take any bytes. It is a value: large
/// ones are encoded on another thread, from a copy.
package protocol GroupState: Sendable {
    /// What follows from an entry besides the state.
    associatedtype Effect

    /// The state of a group that was just created.
    static var initial: Self { get }
    /// Commands that do nothing but bring the time.
    static var tick: Proposal { get }
    init(snapshot: Bytes) throws(DecodingFailure)

    /// Applies a committed entry. All come, in order, those without commands too.
    mutating func apply(_ entry: Entry, into effects: inout [Effect])
    func encodeSnapshot(into writer: inout ByteWriter)

    /// The last entry applied.
    var appliedIndex: LogIndex { get }
    /// About how many bytes `encodeSnapshot` writes.
    var approximateSnapshotSize: Int { get }
    /// The entries up to `appliedIndex` that the state refers to: they stay, and are sent with its snapshots.
    var liveIndices: [ClosedRange<LogIndex>] { get }
    /// The timestamp of the last entry, as far as the state keeps it.
    var time: WallTime { get }
    /// When it needs an entry, should none come by itself; the leader proposes `tick` then.
    var nextTimeout: WallTime? { get }
    /// False when it has met what only a newer release understands, which a snapshot would lose.
    var isUnderstood: Bool { get }
}

extension GroupState {
    package static var tick: Proposal { Proposal(headers: Bytes(), bodies: Bytes(), commandCount: 1) }
    package var liveIndices: [ClosedRange<LogIndex>] { [] }
    package var time: WallTime { .zero }
    package var nextTimeout: WallTime? { nil }
    package var isUnderstood: Bool { true }

    /// The canonical bytes as an LZ4 frame; nil when they are more than a snapshot may have.
    func compressed() -> Bytes? {
        var writer = ByteWriter()
        encodeSnapshot(into: &writer)
        guard writer.count <= SnapshotLimits.size else { return nil }
        return LZ4Frame.compress(writer.take())
    }

    /// The state of a snapshot, from this disk or another node's, that must be one at `index`.
    init(decompressing compressed: Bytes, at index: LogIndex) throws {
        try self.init(snapshot: LZ4Frame.decompress(compressed, limit: SnapshotLimits.size))
        guard appliedIndex == index else { throw DecodingFailure.invalid("snapshot index") }
    }
}

enum SnapshotLimits {
    /// Most bytes of a state, before compression.
    static let size = 256 << 20
    /// The same, compressed: LZ4 makes what cannot be compressed a little longer.
    static let compressedSize = size + size / 200
}

extension Topology: GroupState {
    package static var initial: Topology { Topology() }
    package var appliedIndex: LogIndex { lastApplied }
    package var isUnderstood: Bool { featureLevel <= .newest }

    package mutating func apply(_ entry: Entry, into effects: inout [TopologyApplied]) { effects += apply(entry) }
}
