package import LogStore
package import Primitives
import Raft

/// A snapshot that a leader is sending. It stays in memory as long as a follower requests parts.
struct OutgoingSnapshot {
    let name: SnapshotID
    /// The state, compressed; nil while it is being encoded.
    var state: Bytes?
    let live: [ClosedRange<LogIndex>]
    /// The configuration at the snapshot's index; nil if it is the group's initial configuration.
    let configuration: GroupConfiguration?
    /// When the state was encoded, or a follower last requested or was sent a new snapshot part.
    var lastProgress: Instant
    /// The followers that get an offer once the state is encoded.
    var waiting: Set<NodeID> = []
    /// The ID of the disk read in progress for each follower's snapshot part.
    var reading: [NodeID: UInt64] = [:]
    private var furthestRequests: [NodeID: PartStart] = [:]

    /// Each follower's request for a part of the snapshot that is waiting for flow control (`CatchUpWindow`).
    var requested: [NodeID: PartStart] = [:]
    private var lastSentParts: [NodeID: (position: PartStart, at: Instant)] = [:]

    /// Where a snapshot part begins: after an entry, or at an offset in the state.
    struct PartStart: Equatable {
        var after: LogIndex
        var offset: Int
    }

    /// The snapshot transfer is abandoned after this time without progress, so that the log can be compacted.
    static let timeout = Interval.seconds(5)

    init(name: SnapshotID, live: [ClosedRange<LogIndex>], configuration: GroupConfiguration?, lastProgress: Instant) {
        self.name = name
        self.live = live
        self.configuration = configuration
        self.lastProgress = lastProgress
    }

    /// Records a follower's request. Only a request beyond its earlier ones counts as progress.
    mutating func asked(by node: NodeID, after: LogIndex, offset: Int, now: Instant) {
        if let position = furthestRequests[node], (after, offset) <= (position.after, position.offset) { return }
        furthestRequests[node] = PartStart(after: after, offset: offset)
        lastProgress = now
    }

    /// Repeated offers make a follower repeat its request. A snapshot part is sent again only after this time.
    private static let resendDelay = Interval.seconds(1)

    func wasJustSent(_ position: PartStart, to node: NodeID, now: Instant) -> Bool {
        lastSentParts[node].map { $0.position == position && now - $0.at < OutgoingSnapshot.resendDelay } ?? false
    }

    mutating func noteSent(_ position: PartStart, to node: NodeID, now: Instant) {
        if lastSentParts[node]?.position != position { lastProgress = now }
        lastSentParts[node] = (position, now)
    }

    /// The last snapshot part may not have reached the follower, which has to request it again.
    mutating func partLost(_ node: NodeID) {
        requested[node] = nil
        lastSentParts[node] = nil
    }
}

package struct IncomingSnapshot {
    let name: SnapshotID
    let byteCount: Int
    let live: [ClosedRange<LogIndex>]
    /// The configuration at the snapshot's index; nil if it is the group's initial configuration.
    let configuration: GroupConfiguration?
    /// All entries up to this index that the snapshot refers to are on the local disk or no longer needed.
    var through: LogIndex
    /// The durable entries that were received with this snapshot or with an earlier offered one, ascending.
    package private(set) var received: [EntryLocation] = []
    private var chunks: [Bytes] = []
    private(set) var stateByteCount = 0
    /// The received entries that are being written: the last index that their batch covers, and the term of each.
    package var writing: (through: LogIndex, entries: [LogIndex: Term])?
    var isDecoding = false
    /// The installation in progress, once the snapshot is complete and its final record is being written.
    var install: SnapshotInstall?
    /// Whether snapshot parts are still missing.
    var isOpen: Bool { install == nil && !isDecoding }

    package init(_ offer: SnapshotOffer, after: LogIndex) {
        name = offer.name
        byteCount = offer.byteCount
        live = offer.live
        configuration = offer.configuration
        through = after
    }

    /// Reuses entries from an earlier, unfinished snapshot transfer if the new snapshot refers to them too.
    mutating func inherit(_ earlier: IncomingSnapshot) {
        guard earlier.through > through else { return }
        // One pass suffices, because the received entries and the needed ranges are both sorted by index.
        var ranges = live[...]
        received = earlier.received.filter { location in
            while let range = ranges.first, range.upperBound < location.index { ranges = ranges.dropFirst() }
            return ranges.first?.contains(location.index) ?? false
        }
        through = min(earlier.through, name.index)
    }

    mutating func append(_ chunk: Bytes) {
        // Copy a small chunk, so that it does not pin the large network buffer that it came in.
        chunks.append(chunk.compacted())
        stateByteCount += chunk.count
    }

    var state: Bytes {
        var writer = ByteWriter(capacity: stateByteCount)
        for chunk in chunks { writer.write(chunk) }
        return writer.take()
    }

    /// Records that a received entry is on disk. The order can vary, as damage repair may have written the same entry.
    /// - Returns: false if the entry is not in the snapshot part being written, or is already recorded.
    package mutating func append(_ location: EntryLocation) -> Bool {
        guard writing?.entries[location.index] == location.term else { return false }
        let position = received.position(from: location.index)
        guard position == received.count || received[position].index != location.index else { return false }
        received.insert(location, at: position)
        return true
    }

    /// Whether the incoming snapshot needs the entry: it came with the snapshot, or is a local entry being reused.
    func needs(_ location: EntryLocation) -> Bool {
        received.position(of: location) != nil || writing?.entries[location.index] == location.term
            || install?.live.position(of: location) != nil
    }

    mutating func move(_ location: EntryLocation, to copy: EntryLocation) -> Bool {
        let position = received.position(of: location)
        if let position { received[position] = copy }
        // Also update the snapshot being installed, or it would bring back the moved entry's old disk location.
        let installed = install?.live.position(of: location)
        if let installed { install?.live[installed] = copy }
        return position != nil || installed != nil
    }
}

/// A received snapshot whose records are being written to disk.
struct SnapshotInstall {
    var leader: NodeID
    var leaderTerm: Term
    var state: any GroupState
    var live: [EntryLocation]
    var keepsSuffix: Bool
    /// Appends that arrived while the snapshot was being written. Dropping one could lose a commit index, which the
    /// leader sends only once.
    private(set) var held: [(message: RaftMessage, entries: [Entry], from: NodeID)] = []
    private var heldBytes = 0

    /// Appends that exceed these limits during an installation are dropped unacknowledged, so the leader resends them.
    private static let heldBytesLimit = 4 << 20
    private static let heldCountLimit = 256

    init(leader: NodeID, leaderTerm: Term, state: any GroupState, live: [EntryLocation], keepsSuffix: Bool) {
        self.leader = leader
        self.leaderTerm = leaderTerm
        self.state = state
        self.live = live
        self.keepsSuffix = keepsSuffix
    }

    mutating func hold(_ message: RaftMessage, _ entries: [Entry], from node: NodeID) {
        heldBytes += entries.reduce(0) { $0 + $1.bytes.count }
        guard heldBytes <= Self.heldBytesLimit, held.count < Self.heldCountLimit else { return }
        held.append((message, entries, node))
    }
}
