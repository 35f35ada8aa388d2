import Primitives
import Topology

/// Limits of users and virtual hosts. Each node adds its peers' reported usage to its own. Clients that connect to
/// different nodes within a tenth of a second can therefore exceed a limit by their number.
final class UsageLimiter {
    private unowned let gateway: GatewayLoop
    /// The usage counters that have a limit, as of the topology's access generation `generation`.
    private var limited: [Usage] = []
    private var generation: UInt64?
    private var reported: [Usage: Int] = [:]
    private var reportedAt = Instant.zero

    init(_ gateway: GatewayLoop) { self.gateway = gateway }

    private var node: any BrokerNode { gateway.node }
    private var usage: UsageCount { gateway.usage }

    /// Counts a new connection.
    ///
    /// - Throws: if its user or virtual host has reached the connection limit.
    func admit(_ name: String, to vhost: String) throws(Refusal) {
        let topology = node.topology
        let host = Usage(.connections, of: .virtualHost(vhost))
        let hostLimit = topology.limits(of: host.owner).maximum(.connections)
        guard usage.enter(host, most: hostLimit) else {
            throw .notAllowed(
                "access to vhost '\(vhost)' refused for user '\(name)': connection limit "
                    + "(\(hostLimit ?? 0)) is reached")
        }
        let user = Usage(.connections, of: .user(name))
        let userLimit = topology.limits(of: user.owner).maximum(.connections)
        guard usage.enter(user, most: userLimit) else {
            usage.leave(host)
            throw .notAllowed(
                "connection refused for user '\(name)': user connection limit (\(userLimit ?? 0)) is "
                    + "reached")
        }
    }

    /// Counts a new channel.
    ///
    /// - Throws: if the user has reached the channel limit.
    func admitChannel(of user: String) throws(Refusal) {
        let limit = node.topology.limits(of: .user(user)).maximum(.channels)
        guard usage.enter(Usage(.channels, of: .user(user)), most: limit) else {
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
            limited = topology.limitedOwners.flatMap { owner in
                owner.limits.filter { $0 != .queues }.map { Usage($0, of: owner) }
            }
        }
        guard !limited.isEmpty || !reported.isEmpty else { return }
        let current = usage.own(limited)
        guard current != reported || gateway.now - reportedAt >= Interval.seconds(1) else { return }
        reported = current
        reportedAt = gateway.now
        for other in topology.nodes.map(\.id).sorted() where other != node.nodeID {
            gateway.messaging.post(.usage(current), to: GatewayID(node: other, loop: 0))
        }
    }
}
