import Primitives
import Topology

struct UsageReport {
    /// The usage counters that have a limit, as of the topology's access generation `generation`.
    fileprivate var limited: [Usage] = []
    fileprivate var generation: UInt64?
    /// The last report sent to the other nodes, and its time.
    fileprivate var reported: [Usage: Int] = [:]
    fileprivate var reportedAt = Instant.zero
}

/// Limits of users and virtual hosts. Each node adds its peers' reported usage to its own. Clients that connect to
/// different nodes within a tenth of a second can therefore exceed a limit by their number.
extension GatewayLoop {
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
        if topology.accessGeneration != messaging.usageReport.generation {
            messaging.usageReport.generation = topology.accessGeneration
            messaging.usageReport.limited = topology.limitedOwners.flatMap { owner in
                owner.limits.filter { $0 != .queues }.map { Usage($0, of: owner) }
            }
        }
        guard !messaging.usageReport.limited.isEmpty || !messaging.usageReport.reported.isEmpty else { return }
        let current = usage.own(messaging.usageReport.limited)
        guard current != messaging.usageReport.reported || now - messaging.usageReport.reportedAt >= Interval.seconds(1)
        else { return }
        messaging.usageReport.reported = current
        messaging.usageReport.reportedAt = now
        for other in topology.nodes.map(\.id).sorted() where other != node.nodeID {
            messaging.post(.usage(current), to: GatewayID(node: other, loop: 0))
        }
    }
}
