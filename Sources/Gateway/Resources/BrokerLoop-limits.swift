import Primitives
import QuorumQueue
import Topology

struct UsageReport {
    /// What has a limit, as of an access generation of the topology.
    fileprivate var limited: [Usage] = []
    fileprivate var generation: UInt64?
    /// What the other nodes were told, and when.
    fileprivate var told: [Usage: Int] = [:]
    fileprivate var toldAt = Instant.zero
}

/// Limits of users and virtual hosts. A node counts what it has, and the others what it tells them: when several
/// clients come to several nodes within a tenth of a second, a limit may be passed by as many.
extension BrokerLoop {
    /// Counts a connection that opens.
    ///
    /// - Throws: when its user or virtual host has as many as they may.
    func admit(_ name: String, to vhost: String) throws(Refusal) {
        let topology = node.topology
        let host = Usage(.connections, of: .virtualHost(vhost))
        let hostLimit = topology.limits(of: host.owner).most(.connections)
        guard usage.enter(host, most: hostLimit) else {
            throw .notAllowed(
                "access to vhost '\(vhost)' refused for user '\(name)': connection limit "
                    + "(\(hostLimit ?? 0)) is reached")
        }
        let user = Usage(.connections, of: .user(name))
        let userLimit = topology.limits(of: user.owner).most(.connections)
        guard usage.enter(user, most: userLimit) else {
            usage.leave(host)
            throw .notAllowed(
                "connection refused for user '\(name)': user connection limit (\(userLimit ?? 0)) is "
                    + "reached")
        }
    }

    /// Counts a channel that opens.
    ///
    /// - Throws: when the user has as many as may be.
    func admitChannel(of user: String) throws(Refusal) {
        let limit = node.topology.limits(of: .user(user)).most(.channels)
        guard usage.enter(Usage(.channels, of: .user(user)), most: limit) else {
            throw .notAllowed(
                "number of channels opened for user '\(user)' has reached the maximum allowed user limit of "
                    + "\(limit ?? 0)")
        }
    }

    /// Tells the other nodes what this one has of everything that is limited, when it has changed and once a second.
    func tellUsage() {
        let topology = node.topology
        if topology.accessGeneration != mail.usageReport.generation {
            mail.usageReport.generation = topology.accessGeneration
            mail.usageReport.limited = topology.limitedOwners.flatMap { owner in
                owner.limits.filter { $0 != .queues }.map { Usage($0, of: owner) }
            }
        }
        guard !mail.usageReport.limited.isEmpty || !mail.usageReport.told.isEmpty else { return }
        let current = usage.own(mail.usageReport.limited)
        guard current != mail.usageReport.told || now - mail.usageReport.toldAt >= Interval.seconds(1) else { return }
        mail.usageReport.told = current
        mail.usageReport.toldAt = now
        for other in topology.nodes.map(\.id).sorted() where other != node.nodeID {
            post(.usage(current), to: GatewayID(node: other, shard: 0))
        }
    }
}
