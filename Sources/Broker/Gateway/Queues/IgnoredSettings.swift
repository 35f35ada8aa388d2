import Logging
import Primitives
package import Topology

/// Finds the settings that an operator may expect to apply to a queue, and that do not.
package struct IgnoredSettings {
    /// The most warnings that an event loop logs.
    private static let logLimit = 100

    private var logged: Set<String> = []

    package static func of(_ queue: QueueRecord, in topology: Topology, _ configuration: BrokerConfiguration)
        -> [String]
    {
        var warnings: [String] = []
        for kind in [PolicyKind.user, .operator] {
            guard let (applied, ignored) = topology.competingPolicies(kind, of: queue) else { continue }
            warnings.append(
                "policy '\(ignored.name)' for quorum queues does not apply, because a queue without a type prefers "
                    + "policy '\(applied.name)' for classic queues")
        }
        let timeout = configuration.acknowledgementTimeout
        if timeout.isConfigured, timeout.value != .zero, queue.type != .stream,
            !topology.followsConsumerTimeout(queue), topology.effectiveArguments(of: queue)["consumer-timeout"] == nil
        {
            warnings.append(
                "consumer_timeout applies only to quorum queues; the policy key consumer-timeout applies to all")
        }
        return warnings
    }

    mutating func log(_ warnings: [String], of queue: QueueRecord, to logger: Logger) {
        for sentence in warnings where logged.count < IgnoredSettings.logLimit && logged.insert(sentence).inserted {
            logger.warning("\(sentence)", metadata: ["queue": "\(queue.name)", "vhost": "\(queue.vhost)"])
        }
    }
}
