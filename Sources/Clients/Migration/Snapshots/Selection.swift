import Topology

/// The virtual hosts and queues that a migration covers.
package struct Selection: Sendable {
    /// Empty for all.
    let vhosts: [String]
    private let pattern: PermissionPattern?

    /// Nil if `queues` is not a regular expression.
    package init?(vhosts: [String], queues: String?) {
        guard PermissionPattern.isValid(queues ?? "") else { return nil }
        self.vhosts = vhosts
        pattern = queues.flatMap { $0.isEmpty ? nil : PermissionPattern($0) }
    }

    var hasAllQueues: Bool { pattern == nil }

    package func contains(vhost: String) -> Bool { vhosts.isEmpty || vhosts.contains { $0.hasSameBytes(as: vhost) } }

    package func contains(_ queue: QueueName) -> Bool {
        contains(vhost: queue.vhost) && pattern?.matches(queue.name) ?? true
    }
}
