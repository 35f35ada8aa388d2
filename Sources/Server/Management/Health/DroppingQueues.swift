import Gateway
import History
import Primitives
import Topology

/// The queues that dropped messages at a length or delivery limit in the last minute, without dead-lettering them.
struct DroppingQueues: Encodable, Sendable {
    private static let maxListedQueues = 10

    struct Queue: Encodable, Sendable {
        var name: String
        var vhost: String
        var messages: UInt64
    }

    var count: Int
    /// The first few, by name.
    var queues: [Queue]

    /// Returns nil if there are none in the virtual hosts that the user can see.
    init?(_ history: ClusterHistory, in topology: Topology, for principal: Principal) {
        let records = history.droppingQueues.compactMap { topology.queue(group: $0) }
            .filter { principal.sees(vhost: $0.vhost, in: topology) }
        guard !records.isEmpty else { return nil }
        count = records.count
        queues = records.sorted { ($0.name, $0.vhost) < ($1.name, $1.vhost) }.prefix(DroppingQueues.maxListedQueues).map
        {
            Queue(name: $0.name, vhost: $0.vhost, messages: history.recentDrops(of: $0.group))
        }
    }
}
