import ManagementFormat

/// The cluster's nodes as one of them, the observer, sees them.
///
/// A node cannot tell a peer that is down from one behind a network partition, so everything that is derived from its
/// answers is only as good as its own connectivity.
struct ClusterView: Sendable {
    /// The name of the node that answered.
    let observer: String
    /// Its answer to `/api/nodes`.
    let nodes: [JSON]
    let names: NodeNames

    init(observer: String, nodes: [JSON]) {
        self.observer = observer
        self.nodes = nodes
        names = NodeNames(nodes)
    }

    var unreachable: [String] { nodes.filter { !$0.isRunning }.map(\.nodeName) }

    /// Whether the observer has lost peers and cannot serve, so that the others may know better.
    var isIsolated: Bool {
        !unreachable.isEmpty && nodes.contains { $0.nodeName == observer && $0["not_ready"]?.string != nil }
    }

    /// Whether a peer that still counts as running did not answer the observer. That is how the first moments of a
    /// fault look, before the failure detector has noticed it.
    var hasSilentPeers: Bool {
        nodes.contains { $0["cluster_links"] != nil } && nodes.contains { $0.isRunning && $0["cluster_links"] == nil }
    }

    /// Whether the observer is in working contact with a majority of the metadata's voters.
    var isInMajority: Bool {
        let voters = nodes.filter(\.isMetadataVoter)
        return !isIsolated && voters.count(where: \.hasAnswered) > voters.count / 2
    }

    /// A node's part in the metadata group. Voters are marked only if some nodes do not vote.
    func metadataRole(of node: JSON) -> String {
        if node["cluster_leader"]?.bool == true { return "leader" }
        return node.isMetadataVoter && !nodes.allSatisfy(\.isMetadataVoter) ? "voter" : ""
    }

    /// The number of nodes that answered the observer, including itself.
    var answeringCount: Int { nodes.count(where: \.hasAnswered) }

    /// A link counts as working if something arrived within this time, which is below the failure detector's default.
    private static let heartbeatMicroseconds: Int64 = 200_000

    /// The nodes that have just received a heartbeat from `name`.
    func witnesses(of name: String) -> [String] {
        nodes.filter { node in
            (node["cluster_links"]?.array ?? []).contains { link in
                link.nodeName == name && link["silence_microseconds"]?.integer ?? .max < Self.heartbeatMicroseconds
            }
        }.map(\.nodeName).filter { $0 != observer }
    }

    func state(of node: JSON) -> NodeState {
        let state = NodeState(node)
        return state == .down && (isIsolated || !witnesses(of: node.nodeName).isEmpty) ? .unreachable : state
    }

    /// Whose view this is, if it may be misleading. The sentence has no final period.
    var caveat: String? {
        guard isIsolated else { return nil }
        return "\(names[observer]) cannot reach \(names.list(unreachable, "or")); "
            + "\(unreachable.count == 1 ? "it" : "they") may still be serving"
    }

    /// How many more nodes can fail while the metadata and all of `groups` keep a majority; nil if the observer is
    /// isolated.
    func faultTolerance(of groups: [JSON]) -> Int? {
        guard !isIsolated, !nodes.isEmpty else { return nil }
        let replicas = groups.filter { $0["members"]?.array != nil }.map { ReplicaSet($0) }
        let tolerance = FaultTolerance(nodes: nodes)
        return ([tolerance.metadataFailures] + replicas.map(tolerance.failures(of:))).min()
    }
}

extension JSON {
    /// The name of an element of `/api/nodes`, or of the node at the other end of a link.
    var nodeName: String { self["name"]?.string ?? "" }

    fileprivate var hasAnswered: Bool { isRunning && self["cluster_links"] != nil }

    /// Whether the answering node reaches this element of `/api/nodes`.
    var isRunning: Bool { self["running"]?.bool == true }
}
