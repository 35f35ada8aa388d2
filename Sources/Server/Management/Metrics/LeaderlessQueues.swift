import Gateway
import GatewayHost
import NodeRuntime
import Primitives
import Topology

/// The queues without a leader. One node exports the last known counts of each, so that a sum over the nodes does not
/// drop to 0 during an outage.
struct LeaderlessQueues: Sendable {
    struct Exported: Sendable {
        let labels: Exposition.Labels
        /// Nil if no counts are known.
        let lengths: QueueLengths?
    }

    private static let markerName = "warren_queue_counts_stale"
    private static let markerHelp = "Queues without a leader, whose counts are the last known ones or are missing"

    private(set) var groups: Set<GroupID> = []
    /// The queues for which this node stands in.
    private(set) var exported: [Exported] = []

    init() {}

    /// - Parameter isWanted: selects the exported queues by virtual host and name.
    init(_ view: NodeView, isWanted: (String, String) -> Bool = { _, _ in true }) async throws {
        guard try await view.read({ $0.mayHaveLeaderlessQueues }) else { return }
        let found = try await view.mapQueues { queue, broker -> (queue: QueueRecord, isOwn: Bool)? in
            broker.knownLeader(of: queue) == nil ? (queue, broker.standsInForLeader(of: queue)) : nil
        }
        groups = Set(found.map(\.queue.group))
        let ownQueues = found.filter { $0.isOwn && isWanted($0.queue.vhost, $0.queue.name) }.map(\.queue)
        exported = zip(ownQueues, try await view.lastKnownLengths(of: ownQueues)).map { queue, lengths in
            Exported(labels: [("vhost", queue.vhost), ("queue", queue.name)], lengths: lengths)
        }
    }

    /// The last known values of a metric, which only the lengths and the consumer count have.
    func samples(of metric: QueueMetric) -> [(labels: String, value: Double)] {
        guard let length = metric.length else { return [] }
        return exported.compactMap { queue in
            queue.lengths.map { (Exposition.text(of: queue.labels), Double(length($0))) }
        }
    }

    func addMarkers(to metrics: inout Exposition) {
        metrics.family(.gauge, Self.markerName, Self.markerHelp, exported.map { (labels: $0.labels, value: 1.0) })
    }

    func addCount(unlisted: Int, to metrics: inout Exposition) {
        metrics.family(.gauge, Self.markerName, Self.markerHelp, Double(exported.count + unlisted))
    }
}

extension NodeBroker {
    /// The first member that is online stands in, or else the first node that is up.
    fileprivate func standsInForLeader(of queue: QueueRecord) -> Bool {
        let member = queue.holders.filter { isOnline($0, for: queue) }.min()
        return nodeID == (member ?? topology.nodes.map(\.id).filter { isUp($0) }.min())
    }
}
