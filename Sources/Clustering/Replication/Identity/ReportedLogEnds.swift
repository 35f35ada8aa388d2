import Primitives
import Topology

/// The end of each peer's logs, as first reported to this process. The start histories alone do not show every
/// rollback: a peer may have committed entries with this node's lost writes before it recorded this node's position.
struct ReportedLogEnds {
    private var reports: [NodeID: (directoryID: StoreID?, epoch: EpochRange, ends: [GroupID: LogEnd])] = [:]

    /// For each peer, the first uncommitted entry that it has lately asked for, because its own copy is damaged.
    private var unreadable: [NodeID: [GroupID: (index: LogIndex, until: Instant)]] = [:]

    var peers: some Collection<NodeID> { reports.keys }

    func contains(_ peer: NodeID) -> Bool { reports[peer] != nil }

    mutating func add(_ ends: [GroupID: LogEnd], from peer: NodeID, in shard: any ShardContext) {
        guard reports[peer] == nil else { return }
        let relevantEnds = ends.filter { $0.value.mayLead && shard.hosts($0.key) }
        reports[peer] = (shard.peers[peer]?.directoryID, shard.epoch.range, relevantEnds)
    }

    /// A peer repeats its request several times a second, until the entries are repaired.
    mutating func noteUnreadable(_ entries: [LogIndex], of group: GroupID, on peer: NodeID, now: Instant) {
        guard reports[peer]?.ends[group] != nil else { return }
        unreadable[peer, default: [:]][group] = entries.min().map { ($0, now + .seconds(1)) }
    }

    /// Whether a candidate has all that the peer can send.
    private func isUnreadable(after end: LogEnd, _ group: GroupID, on peer: NodeID, now: Instant) -> Bool {
        unreadable[peer]?[group].map { now < $0.until && $0.index <= end.index.next } ?? false
    }

    /// Whether a peer has reported a log that is ahead of `end`. A report no longer counts after a forced recovery, or
    /// once its directory has been replaced, because no candidate could catch up with it then.
    func isAhead(_ peer: NodeID, of end: LogEnd, _ group: GroupID, in shard: any ShardContext) -> Bool {
        guard let report = reports[peer], let reported = report.ends[group], reported > end,
            report.epoch == shard.epoch.range, let directoryID = report.directoryID,
            !isUnreadable(after: end, group, on: peer, now: shard.now)
        else { return false }
        // The metadata group needs a leader to record a replacement, so use the peer's connection instead.
        return group == .topology
            ? directoryID == shard.peers[peer]?.directoryID : !shard.topology.isReplaced(directoryID, of: peer)
    }
}
