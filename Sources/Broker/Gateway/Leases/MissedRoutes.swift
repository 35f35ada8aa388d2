import AMQP
import Logging
import Primitives
import Topology

/// The route of a message that arrived while its event loop had no lease. A binding may have returned before that,
/// although the loop did not know it yet.
final class UnleasedRoute {
    fileprivate struct Address: Hashable {
        let vhost: Bytes
        let exchange: Bytes
        let key: Bytes
        let applied: LogIndex
    }

    /// The memory that the route takes, in bytes.
    let size: Int
    fileprivate let address: Address
    /// Nil if the address alone decides the route, so that messages can share it.
    fileprivate let message: (otherKeys: [Bytes], properties: BasicProperties)?
    private let queues: Set<GroupID>
    private let delayedExchanges: Set<String>
    private let decisions: [RouteDecision]
    private let reachesBridgedExchange: Bool
    private var verdict: Bool?

    init(
        _ routing: Routing, vhost: String, key: Bytes, otherKeys: [Bytes], properties: () -> BasicProperties?,
        size: Int, by topology: Topology
    ) {
        address = Address(
            vhost: Bytes(vhost), exchange: Bytes(routing.exchangeName), key: key, applied: topology.lastApplied)
        message = routing.isCacheable ? nil : (otherKeys, properties() ?? BasicProperties())
        (queues, delayedExchanges) = (Set(routing.matches + routing.histories), Set(routing.delayedExchanges))
        (decisions, reachesBridgedExchange) = (routing.decisions, routing.reachesBridgedExchange)
        self.size = (routing.isCacheable ? key.count : size) + 512 + 16 * queues.count
    }

    /// Whether the other nodes have gone on without this one, and the message now has a further target. The loop must
    /// have a lease again.
    func hasMissedTarget(on broker: GatewayLoop) -> Bool {
        guard broker.lease.status.skippedThrough > address.applied, !broker.planted(.confirmsStaleRoutes) else {
            return false
        }
        if verdict == nil { verdict = broker.planted(.refusesForAnyRoute) || hasFurtherTarget(on: broker) }
        return verdict == true
    }

    private func hasFurtherTarget(on broker: GatewayLoop) -> Bool {
        let (vhost, exchange) = (String(decoding: address.vhost), String(decoding: address.exchange))
        let current = broker.routeInternally(
            to: exchange, in: vhost, key: address.key, otherKeys: message?.otherKeys ?? [], keeping: decisions
        ) { message?.properties ?? BasicProperties() }
        guard let current else { return false }
        // A route that has come to depend on headers cannot be judged without them.
        if message == nil && current.dependsOnHeaders || current.reachesBridge && !reachesBridgedExchange {
            return true
        }
        let topology = broker.node.topology
        return !delayedExchanges.isSuperset(of: current.delayedExchanges)
            || (current.matches + current.histories).contains { group in
                guard !queues.contains(group), let queue = topology.queue(group: group) else { return false }
                // A binding to a node-local queue waits for no lease, but one to an exchange in front of it does.
                return !queue.isTransient
                    || !topology.bindings(destination: .queue(queue.name), vhost: vhost).contains {
                        $0.source == exchange
                    }
            }
    }
}

/// Holds the confirms of messages with an `UnleasedRoute` back until the loop has a lease again, and then refuses
/// those that have missed a target. The queues that the loop knew store the messages in either case.
struct MissedRoutes {
    private static let byteLimit = 16 << 20
    /// Further messages are stored, but refused.
    private static let runLimit = 262_144

    private struct Run {
        weak var channel: GatewayChannel?
        var tags: ClosedRange<UInt64>
        /// Nil beyond the `byteLimit`. Such messages are refused if the node was skipped at all.
        let route: UnleasedRoute?
        let applied: LogIndex
    }

    private var runs: [Run] = []
    private var shared: [UnleasedRoute.Address: UnleasedRoute] = [:]
    private var bytes = 0

    mutating func hold(_ tag: UInt64, of publisher: Publisher, _ route: UnleasedRoute) {
        let kept = keep(route)
        if let last = runs.last, last.route === kept, last.channel === publisher.channel,
            last.tags.upperBound + 1 == tag
        {
            runs[runs.count - 1].tags = last.tags.lowerBound...tag
        } else if runs.count < MissedRoutes.runLimit {
            runs.append(Run(channel: publisher.channel, tags: tag...tag, route: kept, applied: route.address.applied))
        } else {
            return publisher.ledger.refuse(tag, .unavailable)
        }
        publisher.ledger.addTarget(to: tag)
    }

    private mutating func keep(_ route: UnleasedRoute) -> UnleasedRoute? {
        if route.message == nil, let known = shared[route.address] { return known }
        guard bytes + route.size <= MissedRoutes.byteLimit else { return nil }
        bytes += route.size
        if route.message == nil { shared[route.address] = route }
        return route
    }

    func release(on broker: GatewayLoop) {
        var refusals: [UInt64: (channel: GatewayChannel, count: Int)] = [:]
        for run in runs {
            guard let channel = run.channel, !channel.hasEnded else { continue }
            if run.route?.hasMissedTarget(on: broker) ?? (broker.lease.status.skippedThrough > run.applied) {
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
