import Primitives
import Topology

/// The end of each peer's logs, as first reported to this process. The start histories alone do not show every
/// rollback: a peer may have committed entries with this node's lost writes before it recorded this node's position.
struct ReportedLogEnds {
    private static let repairTime = Interval.seconds(2)

    private var reports: [NodeID: (directoryID: DirectoryID?, epoch: EpochRange, ends: [GroupID: LogEnd])] = [:]

    /// When a peer began to ask for an entry that this node lacks, and when it last did.
    private var repairRequests: [NodeID: [GroupID: (index: LogIndex, first: Instant, last: Instant)]] = [:]

    var peers: some Collection<NodeID> { reports.keys }

    func contains(_ peer: NodeID) -> Bool { reports[peer] != nil }

    mutating func add(_ ends: [GroupID: LogEnd], from peer: NodeID, in shard: ShardContext) {
        guard reports[peer] == nil else { return }
        let relevantEnds = ends.filter { $0.value.mayLead && shard.hosts($0.key) }
        reports[peer] = (shard.peers[peer]?.directoryID, shard.epoch.range, relevantEnds)
    }

    /// A peer repeats its request several times a second, until some member has sent the entry.
    mutating func noteRepairRequest(for index: LogIndex, of group: GroupID, from peer: NodeID, now: Instant) {
        guard reports[peer]?.ends[group] != nil else { return }
        let earlier = repairRequests[peer]?[group].flatMap {
            $0.index == index && now < $0.last + Self.repairTime ? $0.first : nil
        }
        repairRequests[peer, default: [:]][group] = (index, earlier ?? now, now)
    }

    /// The groups in which no member has been able to repair the peer's log.
    func damagedGroups(of peer: NodeID, now: Instant) -> some Collection<GroupID> {
        (repairRequests[peer] ?? [:]).filter {
            now < $1.last + Self.repairTime && $1.first + Self.repairTime <= $1.last
        }.keys
    }

    /// Whether a peer has reported a log that is ahead of `end`. A report no longer counts after a forced recovery, or
    /// once its directory has been replaced, because no candidate could catch up with it then.
    func isAhead(_ peer: NodeID, of end: LogEnd, _ group: GroupID, in shard: ShardContext) -> Bool {
        guard let report = reports[peer], let reported = report.ends[group], reported > end,
            report.epoch == shard.epoch.range, let directoryID = report.directoryID
        else { return false }
        // The metadata group needs a leader to record a replacement, so use the peer's connection instead.
        return group == .topology
            ? directoryID == shard.peers[peer]?.directoryID : !shard.topology.isReplaced(directoryID, of: peer)
    }
}
