import AMQP
import Logging
import Primitives
import Topology

/// The route of a message that arrived while its event loop had no lease. A binding may have returned before that,
/// although the loop did not know it yet.
final class UnleasedRoute {
    /// The memory that the route takes, in bytes.
    let size: Int
    fileprivate let applied: LogIndex
    private let routing: Routing
    private let key: Bytes
    private let otherKeys: [Bytes]
    private let properties: BasicProperties

    init(
        _ routing: Routing, key: Bytes, otherKeys: [Bytes], properties: BasicProperties, size: Int,
        by topology: Topology
    ) {
        (self.routing, self.key, self.otherKeys, self.properties) = (routing, key, otherKeys, properties)
        (self.size, applied) = (size + 512 + 8 * routing.matches.count, topology.lastApplied)
    }

    /// Whether the other nodes have gone on without this one, and the message now reaches a further replicated queue.
    /// The loop must have a lease again.
    func hasMissedQueue(in vhost: String, on broker: GatewayLoop) -> Bool {
        guard broker.lease.status.skippedThrough > applied, !broker.planted(.confirmsStaleRoutes) else { return false }
        let current = broker.routeInternally(
            to: routing.exchangeName, in: vhost, key: key, otherKeys: otherKeys, keeping: routing.decisions
        ) { properties }
        return broker.planted(.refusesForAnyRoute)
            || Set(current?.matches ?? []).subtracting(routing.matches).contains {
                broker.node.topology.queue(group: $0)?.isTransient == false
            }
    }
}

/// Holds the confirms of messages with an `UnleasedRoute` back until the loop has a lease again, and then refuses
/// those that have missed a queue. The queues that the loop knew store the messages in either case.
struct MissedRoutes {
    private static let byteLimit = 16 << 20
    /// Further messages are stored, but refused.
    private static let runLimit = 65_536

    private struct Run {
        weak var channel: GatewayChannel?
        var tags: ClosedRange<UInt64>
        /// Nil beyond the `byteLimit`. Such messages are refused if the node was skipped at all.
        let route: UnleasedRoute?
        let applied: LogIndex
    }

    private var runs: [Run] = []
    private var bytes = 0

    mutating func hold(_ tag: UInt64, of publisher: Publisher, _ route: UnleasedRoute) {
        let hasRoom = bytes + route.size <= MissedRoutes.byteLimit
        if !hasRoom, let last = runs.last, last.route == nil, last.channel === publisher.channel,
            last.tags.upperBound + 1 == tag
        {
            runs[runs.count - 1].tags = last.tags.lowerBound...tag
        } else if runs.count < MissedRoutes.runLimit {
            runs.append(
                Run(channel: publisher.channel, tags: tag...tag, route: hasRoom ? route : nil, applied: route.applied))
            if hasRoom { bytes += route.size }
        } else {
            return publisher.ledger.refuse(tag, .unavailable)
        }
        publisher.ledger.addTarget(to: tag)
    }

    func release(on broker: GatewayLoop) {
        var refusals: [UInt64: (channel: GatewayChannel, count: Int)] = [:]
        for run in runs {
            guard let channel = run.channel, !channel.hasEnded else { continue }
            if run.route?.hasMissedQueue(in: channel.connection.vhost, on: broker)
                ?? (broker.lease.status.skippedThrough > run.applied)
            {
                refusals[channel.serial, default: (channel, 0)].count += run.tags.count
                channel.publisher.refuse(run.tags, .staleRoute)
            } else {
                withExtendedLifetime(channel) { channel.publisher.confirm(run.tags, isStored: false) }
            }
        }
        for (channel, count) in refusals.values {
            channel.connection.log("refused \(count) messages: \(PublishOutcome.Reason.staleRoute)", level: .warning)
        }
    }
}
