/// Computes how many more nodes can fail before a Raft group loses its majority. The console's health banner and
/// `warren status` both use this rule.
package struct FaultTolerance: Sendable {
    /// The names of the nodes that a majority can rely on.
    private var reliable: Set<String> = []
    private let voters: [String]

    /// - Parameter nodes: the elements of `/api/nodes`. Nodes that are down, rejoining or unable to vote are not
    ///   counted, and neither is one end of each missing link.
    package init(nodes: [JSON]) {
        voters = nodes.filter(\.isMetadataVoter).map { $0["name"]?.string ?? "" }
        for node in nodes where node["running"]?.bool == true && node["voteless_copies"]?.integer ?? 0 == 0 {
            let unlinked = (node["not_linked"]?.array ?? []).compactMap(\.string)
            guard node["rejoining"] ?? .null == .null, node["reliable"]?.bool ?? true,
                reliable.isDisjoint(with: unlinked)
            else { continue }
            reliable.insert(node["name"]?.string ?? "")
        }
    }

    /// The number of further failures that the metadata survives.
    package var metadataFailures: Int { failures(of: ReplicaSet(members: voters)) }

    package func failures(of replicas: ReplicaSet) -> Int { replicas.failures(reliable: reliable) }
}

extension JSON {
    /// Whether this element of `/api/nodes` votes on the metadata. In a release that does not say, all nodes do.
    package var isMetadataVoter: Bool { self["metadata_voter"]?.bool ?? true }
}
