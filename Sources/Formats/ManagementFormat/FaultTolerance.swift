/// Computes how many more nodes can fail before a Raft group loses its majority. The console's health banner and
/// `warren status` both use this rule.
package struct FaultTolerance: Sendable {
    /// The names of the nodes that a majority can rely on.
    private var reliable: Set<String> = []
    private let voters: [String]

    /// Nodes that are down, rejoining or unable to vote are not counted, and neither is one end of each missing link.
    package init(nodes: [NodeStatus]) {
        voters = nodes.filter(\.isMetadataVoter).map(\.name)
        for node in nodes where node.running && node.voteless_copies ?? 0 == 0 && node.rejoining == nil {
            if node.reliable ?? true, reliable.isDisjoint(with: node.not_linked ?? []) { reliable.insert(node.name) }
        }
    }

    /// The number of further failures that the metadata survives.
    package var metadataFailures: Int { failures(of: ReplicaSet(members: voters)) }

    package func failures(of replicas: ReplicaSet) -> Int { replicas.failures(reliable: reliable) }
}
