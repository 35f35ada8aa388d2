package import Primitives

/// What a node tells its peers about its data directory, inside the peer link's handshake.
package struct DirectoryReport: Hashable, Sendable {
    /// The cluster's initial members according to this data directory; empty if it has never been part of a cluster.
    package var members: [GroupDescriptor.Member]

    package init(members: [GroupDescriptor.Member]) { self.members = members }

    /// Whether the data directory has never been part of a cluster.
    package var isEmpty: Bool { members.isEmpty }

    /// Encodes the report as a `GroupDescriptor`. An empty report has no bytes.
    package func encoded() -> Bytes {
        guard let first = members.first else { return Bytes() }
        return GroupDescriptor(members: members, preferredLeader: first.node).encoded()
    }

    /// - Throws: `DecodingFailure` if `bytes` is neither empty nor a valid `GroupDescriptor`.
    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        members = bytes.isEmpty ? [] : try GroupDescriptor(decoding: bytes).members
    }
}

/// Decides whether a node with an empty data directory bootstraps a cluster, joins one or waits.
///
/// The *initial members* are the configured nodes with the lowest IDs, as many as the cluster has voters. Only the
/// first of them bootstraps a cluster, and only when all initial members and more than half of the other nodes report
/// empty directories. Initial members that have all lost their disks therefore cannot start a second cluster, provided
/// that their configuration lists the other nodes.
///
/// Only one node decides, because two nodes that acted on stale reports could choose different data directories. The
/// others learn the initial members from any peer. A report is valid only as long as the peer link on which it arrived.
///
/// If a peer already knows a cluster, this node is a late initial member, a new node, or a node that lost its disk. In
/// the last two cases it waits to be added, so it never bootstraps a second cluster or votes with an empty log.
package struct Formation: Sendable {
    package enum Decision: Hashable, Sendable {
        /// Too few nodes have reported yet, or another node has the lowest ID and must bootstrap the cluster.
        case wait
        /// Create the metadata group with these initial members, which include this data directory.
        case bootstrap([GroupDescriptor.Member])
        /// The cluster was bootstrapped without this data directory. Create the local metadata replica with these
        /// initial members, and wait for the leader to add this node.
        case join([GroupDescriptor.Member])
    }

    private let node: NodeID
    private let directoryID: DirectoryID
    private let configured: [NodeID]
    private var reports: [NodeID: (directoryID: DirectoryID, report: DirectoryReport)] = [:]

    /// - Parameter configured: all nodes of the configuration, this one included.
    package init(node: NodeID, directoryID: DirectoryID, configured: [NodeID]) {
        self.node = node
        self.directoryID = directoryID
        self.configured = configured.sorted()
    }

    /// The configured nodes that have not reported the state of their data directories yet, ascending.
    package var missing: [NodeID] { configured.filter { $0 != node && reports[$0] == nil } }

    /// The nodes that reported an empty data directory, ascending. Like this node, they are waiting for a cluster.
    package var waiting: [NodeID] { configured.filter { reports[$0]?.report.isEmpty ?? false } }

    /// How long to wait for existing members to connect before bootstrapping. It spans several reconnect attempts.
    static let existingMembersTimeout = Interval.seconds(2)
    /// The wait if all configured nodes have reported. It spans one reconnect attempt, and delays every bootstrap.
    private static let redialTimeout = Interval.milliseconds(700)

    /// How long after startup the node may act on `Decision.bootstrap`. A cluster can have grown beyond the configured
    /// nodes and run without any of them, so its members get time to connect even if all configured nodes are empty.
    package var bootstrapDelay: Interval {
        guard configured.count > 1, reports.values.allSatisfy({ $0.report.isEmpty }) else { return .zero }
        return missing.isEmpty ? Formation.redialTimeout : Formation.existingMembersTimeout
    }

    private var initialIDs: ArraySlice<NodeID> { configured.prefix(VoterPlanner.voterCount(ofNodes: configured.count)) }

    /// How many nodes may be absent when the cluster is bootstrapped. No initial member may be.
    private var absenceLimit: Int {
        let otherCount = configured.count - initialIDs.count
        return max(0, otherCount - majority(of: otherCount))
    }

    /// A log message that says which nodes this node is waiting for, and why.
    package var waitingFor: String {
        let absentList = missing.map { "\($0.rawValue)" }.joined(separator: ", ")
        let requiredNodesText =
            absenceLimit == 0 ? "all configured nodes" : "the first \(initialIDs.count) nodes and most others"
        guard let first = configured.first, first != node else {
            return
                "this node bootstraps the cluster once \(requiredNodesText) are connected; not connected: \(absentList)"
        }
        return "node \(first.rawValue), which has the lowest number, bootstraps the cluster once \(requiredNodesText) "
            + "are connected; not connected to this node: \(absentList.isEmpty ? "none" : absentList)"
    }

    /// Discards a peer's report when its peer link closes, because the report may become stale.
    package mutating func forget(_ peer: NodeID) { reports[peer] = nil }

    /// Records a peer's report, replacing any earlier one, and returns the resulting decision.
    package mutating func reported(by peer: NodeID, directoryID: DirectoryID, report: DirectoryReport) -> Decision {
        reports[peer] = (directoryID, report)
        return decision
    }

    package var decision: Decision {
        // Any peer can report the cluster's initial members, even one that is missing from this node's configuration.
        for peer in reports.keys.sorted() {
            guard let (_, report) = reports[peer], !report.isEmpty else { continue }
            let isInitialMember = report.members.contains { $0.node == node && $0.directoryID == directoryID }
            return isInitialMember ? .bootstrap(report.members) : .join(report.members)
        }
        guard missing.count <= absenceLimit, node == configured.first else { return .wait }
        var members = [GroupDescriptor.Member(node: node, directoryID: directoryID)]
        for peer in initialIDs where peer != node {
            guard let (peerDirectoryID, _) = reports[peer] else { return .wait }
            members.append(GroupDescriptor.Member(node: peer, directoryID: peerDirectoryID))
        }
        return .bootstrap(members.sorted { $0.node < $1.node })
    }
}
