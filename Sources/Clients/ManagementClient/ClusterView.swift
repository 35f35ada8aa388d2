import ManagementFormat
import Primitives

/// The cluster's nodes as one of them, the observer, sees them.
///
/// A node cannot tell a peer that is down from one behind a network partition, so everything that is derived from its
/// answers is only as good as its own connectivity.
struct ClusterView: Sendable {
    let observer: String
    let nodes: [NodeStatus]
    let names: NodeNames

    init(observer: String, nodes: [NodeStatus]) {
        self.observer = observer
        self.nodes = nodes
        names = NodeNames(nodes)
    }

    var unreachable: [String] { nodes.filter { !$0.running }.map(\.name) }

    /// Whether the observer has lost peers and is not ready. Other nodes may then have a more accurate view.
    var isIsolated: Bool { !unreachable.isEmpty && nodes.contains { $0.name == observer && $0.not_ready != nil } }

    /// Whether a peer that still counts as running did not answer the observer. This happens in the first moments of a
    /// fault, before the failure detector notices it.
    var hasSilentPeers: Bool { nodes.contains { $0.cluster_links != nil } && nodes.contains(where: \.isSilent) }

    /// Whether the observer is in working contact with a majority of the metadata's voters.
    var isInMajority: Bool {
        let voters = nodes.filter(\.isMetadataVoter)
        return !isIsolated && voters.count { $0.running && !$0.isSilent } >= majority(of: voters.count)
    }

    /// A node's role in the metadata group. Voters are marked only if some nodes do not vote.
    func metadataRole(of node: NodeStatus) -> String {
        if node.cluster_leader { return "leader" }
        return node.isMetadataVoter && !nodes.allSatisfy(\.isMetadataVoter) ? "voter" : ""
    }

    /// The number of nodes that answered the observer, including itself.
    var answeringCount: Int { nodes.count { $0.running && !$0.isSilent } }

    /// A link counts as working if something arrived within this time, which is below the failure detector's default.
    private static let heartbeatMicroseconds: UInt64 = 200_000

    /// The nodes that have just received a heartbeat from `name`.
    func reachingPeers(of name: String) -> [String] {
        func isFresh(_ link: PeerLinkView) -> Bool { link.silence_microseconds ?? .max < Self.heartbeatMicroseconds }
        return nodes.filter { ($0.cluster_links ?? []).contains { $0.name == name && isFresh($0) } }
            .map(\.name).filter { $0 != observer }
    }

    func state(of node: NodeStatus) -> NodeState {
        let state = NodeState(node)
        return state == .down && (isIsolated || !reachingPeers(of: node.name).isEmpty) ? .unreachable : state
    }

    /// A warning, without a final period, that the view of an isolated observer may be misleading.
    var caveat: String? {
        guard isIsolated else { return nil }
        return "\(names[observer]) cannot reach \(names.list(unreachable, "or")); "
            + "\(unreachable.count == 1 ? "it" : "they") may still be serving"
    }

    /// How many more nodes can fail while the metadata and all of `groups` keep a majority; nil if the observer is
    /// isolated.
    func faultTolerance(of groups: [ReplicaSet]) -> Int? {
        guard !isIsolated, !nodes.isEmpty else { return nil }
        let tolerance = FaultTolerance(nodes: nodes)
        return ([tolerance.metadataFailures] + groups.map(tolerance.failures(of:))).min()
    }
}
