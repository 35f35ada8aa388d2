import Gateway
import History
import ManagementFormat
import Primitives
import Topology

extension AffectedQueues {
    /// The queues that dropped messages at a length or delivery limit in the last minute, without dead-lettering them.
    ///
    /// They are sorted by name. Returns nil if there are none in the virtual hosts that the user can see.
    static func dropping(_ history: ClusterHistory, in topology: Topology, for principal: Principal) -> Self? {
        let records = history.droppingQueues.compactMap { topology.queue(group: $0) }
            .filter { principal.sees(vhost: $0.vhost, in: topology) }
        let queues = records.sorted { ($0.name, $0.vhost) < ($1.name, $1.vhost) }.prefix(maxListed).map {
            ListedQueue(name: $0.name, vhost: $0.vhost, messages: Int(clamping: history.recentDrops(of: $0.group)))
        }
        return AffectedQueues(queues, of: records.count)
    }
}
