import Primitives
import Topology

/// Limits the deduplication keys that a node remembers during a memory alarm. Consumers cannot free that memory, so it
/// could keep the alarm raised even with empty queues.
package enum DeduplicationKeyLimiter {
    private static let keySize: UInt64 = 100

    /// Returns the most keys that each queue may keep, so that all together take a quarter of the memory limit. Only
    /// the largest queues exceed it.
    package static func ceiling(of counts: [Int], memoryLimit: UInt64) -> Int {
        var remainingKeys = Int(clamping: memoryLimit / 4 / keySize)
        for (index, count) in counts.sorted().enumerated() {
            let quota = remainingKeys / (counts.count - index)
            guard count <= quota else { return quota }
            remainingKeys -= count
        }
        return .max
    }

    /// Runs one round. Only a leader can forget keys, so the other nodes are sent the ceiling too.
    static func run(on gateway: GatewayContext) {
        gateway.node.countKeys { [weak gateway] counts in
            guard let gateway, !counts.isEmpty else { return }
            let node = gateway.node
            let ceiling = ceiling(of: counts, memoryLimit: gateway.configuration.resourceLimits.memory)
            node.forgetKeys(above: ceiling, for: node.nodeID, logger: gateway.logger)
            guard !gateway.planted(.keyCeilingNotSent) else { return }
            for other in node.topology.nodes.map(\.id).sorted() where other != node.nodeID {
                gateway.messaging.post(.keyCeiling(ceiling), to: GatewayID(node: other, loop: 0))
            }
        }
    }
}
