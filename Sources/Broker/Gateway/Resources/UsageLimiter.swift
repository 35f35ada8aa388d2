import Primitives
import Topology

/// Limits of users and virtual hosts. Each node adds its peers' reported usage to its own. Clients that connect to
/// different nodes within a tenth of a second can therefore exceed a limit by their number.
final class UsageLimiter {
    private unowned let gateway: GatewayContext
    /// The usage counters that have a limit, as of the topology's access generation `generation`.
    private var limitedCounters: [Usage] = []
    private var generation: UInt64?
    private var reportedUsage: [Usage: Int] = [:]
    private var reportedAt = Instant.zero

    init(_ gateway: GatewayContext) { self.gateway = gateway }

    private var node: any BrokerNode { gateway.node }
    private var usage: UsageCount { gateway.usage }

    /// Counts a new connection, or throws if its user or virtual host has reached the connection limit.
    func admit(_ name: String, to vhost: String) throws(Refusal) {
        let topology = node.topology
        let vhostUsage = Usage(.connections, of: .virtualHost(vhost))
        let vhostLimit = topology.limits(of: vhostUsage.owner).maximum(.connections)
        guard usage.enter(vhostUsage, maximumCount: vhostLimit) else {
            throw .notAllowed(
                "access to vhost '\(vhost)' refused for user '\(name)': connection limit "
                    + "(\(vhostLimit ?? 0)) is reached")
        }
        let user = Usage(.connections, of: .user(name))
        let userLimit = topology.limits(of: user.owner).maximum(.connections)
        guard usage.enter(user, maximumCount: userLimit) else {
            usage.leave(vhostUsage)
            throw .notAllowed(
                "connection refused for user '\(name)': user connection limit (\(userLimit ?? 0)) is "
                    + "reached")
        }
    }

    /// Counts a new channel, or throws if the user has reached the channel limit.
    func admitChannel(of user: String) throws(Refusal) {
        let limit = node.topology.limits(of: .user(user)).maximum(.channels)
        guard usage.enter(Usage(.channels, of: .user(user)), maximumCount: limit) else {
            throw .notAllowed(
                "number of channels opened for user '\(user)' has reached the maximum allowed user limit of "
                    + "\(limit ?? 0)")
        }
    }

    /// Reports this node's usage of all limited resources to its peers, after a change and once a second.
    func reportUsage() {
        let topology = node.topology
        if topology.accessGeneration != generation {
            generation = topology.accessGeneration
            limitedCounters = topology.limitedOwners.flatMap { owner in
                owner.limits.filter { $0 != .queues }.map { Usage($0, of: owner) }
            }
        }
        guard !limitedCounters.isEmpty || !reportedUsage.isEmpty else { return }
        let current = usage.localCounts(limitedCounters)
        guard current != reportedUsage || gateway.now - reportedAt >= Interval.seconds(1) else { return }
        reportedUsage = current
        reportedAt = gateway.now
        for other in topology.nodes.map(\.id).sorted() where other != node.nodeID {
            gateway.messaging.post(.usage(current), to: GatewayID(node: other, loop: 0))
        }
    }
}
