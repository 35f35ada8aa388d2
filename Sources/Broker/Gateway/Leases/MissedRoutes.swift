import Logging
import Primitives

/// Delays the confirms of messages that were routed without a metadata lease (`UnleasedRoute`). When the lease is back,
/// it refuses those that missed a target queue. The known target queues store the messages in either case.
struct MissedRoutes {
    private static let byteLimit = 16 << 20
    /// Beyond this many runs, messages are still stored, but their publishes are refused.
    private static let runLimit = 262_144

    private struct Run {
        weak var channel: GatewayChannel?
        var tags: ClosedRange<UInt64>
        /// Nil beyond the `byteLimit`. Such messages are refused if their exchange reaches any new route.
        let route: UnleasedRoute?
        let origin: UnleasedRoute.Origin
    }

    private var runs: [Run] = []
    private var sharedRoutes: [UnleasedRoute.Address: UnleasedRoute] = [:]
    /// Interns the origins, so that runs share their storage.
    private var origins: Set<UnleasedRoute.Origin> = []
    private var bytes = 0

    mutating func delayConfirm(_ tag: UInt64, of publisher: PublishConfirms, _ route: UnleasedRoute) {
        // Near the limit, routes are not kept, so that the messages of one channel and exchange merge into one run.
        let retainedRoute = runs.count < MissedRoutes.runLimit / 2 ? retainRoute(route) : nil
        if let last = runs.last, last.route === retainedRoute, last.channel === publisher.channel,
            last.origin == route.address.origin, last.tags.upperBound + 1 == tag
        {
            runs[runs.count - 1].tags = last.tags.lowerBound...tag
        } else if runs.count < MissedRoutes.runLimit {
            let origin = origins.insert(route.address.origin).memberAfterInsert
            runs.append(Run(channel: publisher.channel, tags: tag...tag, route: retainedRoute, origin: origin))
        } else {
            return publisher.markRefused(tag, .unavailable)
        }
        publisher.addTarget(to: tag)
    }

    private mutating func retainRoute(_ route: UnleasedRoute) -> UnleasedRoute? {
        if route.canBeShared, let existing = sharedRoutes[route.address] { return existing }
        guard bytes + route.size <= MissedRoutes.byteLimit else { return nil }
        bytes += route.size
        if route.canBeShared { sharedRoutes[route.address] = route }
        return route
    }

    func release(on gateway: GatewayLoop) {
        var refusals: [UInt64: (channel: GatewayChannel, count: Int)] = [:]
        for run in runs {
            guard let channel = run.channel, !channel.hasEnded else { continue }
            invariant(
                !channel.publisher.confirms.ledger.isAnswered(run.tags.lowerBound),
                "a message that was routed without a lease is not confirmed before its route is checked")
            if run.route?.hasMissedTarget(on: gateway) ?? gateway.lease.mayHaveMissedRoute(from: run.origin) {
                refusals[channel.serial, default: (channel, 0)].count += run.tags.count
                channel.publisher.confirms.refuse(run.tags, .staleRoute)
            } else {
                withExtendedLifetime(channel) { channel.publisher.confirms.confirm(run.tags, isStored: false) }
            }
        }
        for (channel, count) in refusals.values {
            channel.connection.log("refused \(count) messages: \(PublishOutcome.Reason.staleRoute)", level: .warning)
        }
    }
}

extension UnleasedRoute {
    /// Whether the message has to be refused. The loop must have a lease again.
    func hasMissedTarget(on gateway: GatewayLoop) -> Bool {
        guard gateway.lease.mayHaveMissedRoute(from: address.origin) else { return false }
        if cachedHasMissedTarget == nil {
            let (exchange, vhost) = (String(decoding: address.origin.exchange), String(decoding: address.origin.vhost))
            cachedHasMissedTarget =
                gateway.planted(.unrelatedRouteRefused)
                || !isUnchanged {
                    gateway.routeInternally(to: exchange, in: vhost, key: address.key, otherKeys: $0, properties: $1)
                }
        }
        return cachedHasMissedTarget == true
    }
}
