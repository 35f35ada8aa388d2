package import Primitives
import Raft
package import Topology

extension ShardContext {
    /// `node_tags.az`, which the metadata may not have yet.
    package var configuredZone: String? { configuration.zone }
    package var topologyLeader: NodeID? { replicas[.topology]?.knownLeader }

    /// Returns why the cluster cannot use a feature yet: some node runs an older release, or its release is unknown.
    /// Returns nil if every node understands the feature's commands.
    package func blockingReason(to feature: ClusterFeature) -> String? {
        guard !topology.isEnabled(feature) else { return nil }
        let others = clusterMembers.filter { $0 != node }
        let older = others.filter { peers[$0]?.featureLevel.map { $0 < feature.level } ?? false }
        let unknown = others.filter { peers[$0]?.featureLevel == nil }
        guard let first = older.first ?? unknown.first else { return nil }
        return "upgrade all nodes first: '\(feature.rawValue)' requires support on every node, and node "
            + "\(first.rawValue) "
            + (older.isEmpty ? "has not been reachable yet" : "runs an older release")
    }

    /// Whether the feature level is likely to rise soon, because no member is known to run an older release.
    package var expectsFeatures: Bool {
        topology.featureLevel < configuration.featureLevel
            && clusterMembers.allSatisfy { peers[$0]?.featureLevel ?? .newest > topology.featureLevel }
    }

    /// The same as `metadataVoters`, or nil if every node is meant to vote.
    package var chosenVoters: [NodeID]? {
        replicas[.topology]?.descriptor.hasPermanentLearners(in: .topology) ?? false ? metadataVoters : nil
    }

    /// Returns why the cluster cannot admit another node; nil if it can.
    package var admissionBlockingReason: String? {
        let count = clusterMembers.count
        guard count < TopologyLimit.nodes else { return "a cluster has at most \(TopologyLimit.nodes) nodes" }
        return topology.hasReachedFloor ? nil : "the node that was asked has not caught up with the cluster's metadata"
    }

    /// Whether the metadata log holds a change of the voters that this node has not applied.
    package var hasUnappliedVoterChange: Bool {
        guard let replica = replicas[.topology], replica.raft.configurationIndex > replica.applied else { return false }
        let voters = metadataVoters
        return replica.configurations.contains { next in
            next.index > replica.applied
                && next.descriptor.members.filter { $0.role == .voter }.map(\.node).sorted() != voters
        }
    }

    /// The voters of the metadata group as of the last applied entry, without those that were declared lost.
    package var metadataVoters: [NodeID] {
        guard let replica = replicas[.topology] else { return [] }
        let descriptor = replica.descriptor(at: replica.raft.configuration(at: replica.applied).index)
        return descriptor.members.filter { $0.role == .voter }.map(\.node).sorted()
    }

    /// Whether the configured zone differs from the one in the metadata, and can be recorded now.
    package var isZonePending: Bool {
        topology.zone(of: node) != configuration.zone && isMain && isMetadataCurrent && !topology.isForgotten(node)
    }

    /// Whether more zones are likely to be recorded soon: this node has a zone, and some live node has none recorded.
    package var expectsZones: Bool {
        configuration.zone != nil && liveNodes.contains { topology.zone(of: $0) == nil }
    }
}
