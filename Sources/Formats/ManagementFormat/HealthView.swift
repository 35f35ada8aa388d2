/// The answer of `/api/warren/health`.
package struct HealthView: Codable, Sendable {
    package struct Alarm: Codable, Sendable {
        package var node, resource: String

        package init(node: String, resource: String) { (self.node, self.resource) = (node, resource) }
    }

    package var node = ""
    package var nodes = 0
    /// Whether this node reaches a majority of the nodes, counting itself.
    package var in_majority = false
    /// Nodes of another cluster that share this one's DNS name.
    package var foreign_nodes: [String]?
    package var unreachable: [String] = []
    /// Reachable nodes that are not ready, for example because they are rejoining.
    package var not_ready: [String] = []
    /// Nodes in maintenance mode, which accept no clients.
    package var drained: [String] = []
    /// Pairs of reachable nodes that have no connection to each other.
    package var missing_links: [[String]] = []
    package var alarms: [Alarm] = []
    /// How many more nodes can fail before the cluster loses its majority.
    package var fault_tolerance = 0
    /// The lowest fault tolerance of any replicated queue; `least_tolerant_queues` counts the queues that have it.
    package var queue_fault_tolerance: Int?
    package var least_tolerant_queues = 0
    package var leaderless_count = 0
    package var leaderless: [ListedQueue] = []
    /// The first few replicas of streams and message histories that lack messages.
    package var incomplete_replicas: [IncompleteReplica] = []
    package var unstarted_links: UnstartedLinks?
    /// Omitted while no link has failed.
    package var failed_links: FailedLinks?
    package var dropping_queues, parked_queues, zone_critical_queues: AffectedQueues?
    /// The zones whose loss would leave the metadata's voters no majority.
    package var metadata_critical_zones: [String]?
    package var configuration_faults: [ConfigurationFault] = []

    package init() {}
}

package struct IncompleteReplica: Codable, Sendable {
    package var name, vhost, node: String
    package var missing_messages: UInt64
    /// The first and last offsets of the first few missing ranges.
    package var missing_offsets: [[UInt64]]?

    package init(name: String, vhost: String, node: String, missing: UInt64, ranges: [Range<UInt64>]?) {
        (self.name, self.vhost, self.node, missing_messages) = (name, vhost, node, missing)
        missing_offsets = ranges?.filter { !$0.isEmpty }.map { [$0.lowerBound, $0.upperBound - 1] }
    }
}

/// The shovels and federation links that the reachable nodes report as failed.
package struct FailedLinks: Codable, Sendable {
    package var shovels, federation_links: Int

    package init(shovels: Int, federationLinks: Int) { (self.shovels, federation_links) = (shovels, federationLinks) }
}
