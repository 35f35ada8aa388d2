import Primitives
import Topology

extension Shard {
    /// `node_tags.az`, which the metadata may not have yet.
    package var configuredZone: String? { configuration.zone }

    /// Whether the configured zone differs from the one in the metadata, and can be recorded now.
    package var isZonePending: Bool {
        topology.zone(of: node) != configuration.zone && isMain && isMetadataCurrent && !topology.isForgotten(node)
    }

    /// Whether more zones are likely to be recorded soon: this node has a zone, and some live node has none recorded.
    package var expectsZones: Bool {
        configuration.zone != nil && liveNodes.contains { topology.zone(of: $0) == nil }
    }
}
