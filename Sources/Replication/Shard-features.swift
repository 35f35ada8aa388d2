import Primitives
import Raft
package import Topology

// What the cluster does not do before all of its nodes know it.
extension Shard {
    /// Why the cluster cannot do this yet: nodes of it that run an older release, or may do so. Nil when this node
    /// knows of none: then no leader gets a command that it does not understand.
    package func obstacle(to feature: ClusterFeature) -> String? {
        guard !topology.isEnabled(feature) else { return nil }
        let others = clusterMembers.filter { $0 != node }
        let older = others.filter { peers[$0]?.featureLevel.map { $0 < feature.level } ?? false }
        let unknown = others.filter { peers[$0]?.featureLevel == nil }
        guard let first = older.first ?? unknown.first else { return nil }
        return "upgrade all nodes first: '\(feature.rawValue)' requires support on every node, and node "
            + "\(first.rawValue) "
            + (older.isEmpty ? "has not been reachable yet" : "runs an older release")
    }

    /// The leader of the topology raises the level to what all nodes know that it is linked with, if these are all: one
    /// that is down may come back with its older release.
    func considerFeatureLevel() {
        guard topology.featureLevel < .newest, let replica = replicas[.topology], replica.isServing else { return }
        var level = FeatureLevel.newest
        for member in clusterMembers where member != node {
            guard let peer = peers[member], peer.isLinked, let known = peer.featureLevel else { return }
            level = min(level, known)
        }
        let term = replica.raft.term
        guard level > topology.featureLevel,
            metadata.raisedFeatures.term < term || metadata.raisedFeatures.level < level
        else { return }
        metadata.raisedFeatures = (level, term)
        _ = propose(.raiseFeatureLevel(level), now: now)
    }
}
