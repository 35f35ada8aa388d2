package import Primitives

/// The resource alarms of all reachable nodes, by the publishers that they block on this node.
package struct ClusterAlarms: Equatable, Sendable {
    /// In a cluster up to this size every node has a replica of nearly every queue, so an alarm blocks all publishers.
    static let smallCluster = 3

    /// The reason of the alarm that blocks all publishers; nil if there is none.
    private(set) var reason: String?
    /// Per-node alarms, which block only publishing to queues that have a replica on that node.
    private(set) var perNodeAlarms: [NodeID: ResourceAlarms] = [:]

    package init() {}

    package init(_ alarms: [NodeID: ResourceAlarms], on local: NodeID, clusterSize: Int) {
        guard clusterSize > Self.smallCluster else {
            reason = alarms.values.reduce(ResourceAlarms()) { $0.union($1) }.reason
            return
        }
        // Messages pass through the memory of their client's node, wherever they are stored.
        reason = alarms[local]?.intersection(.memory).reason
        perNodeAlarms = alarms.filter { !$0.value.isEmpty }
    }

    var isEmpty: Bool { reason == nil && perNodeAlarms.isEmpty }

    func combinedAlarms(of members: [NodeID]) -> ResourceAlarms {
        members.reduce(ResourceAlarms()) { $0.union(perNodeAlarms[$1] ?? []) }
    }
}
