import Primitives
import Topology

/// The named exchanges that a channel has published to.
struct UsedExchanges {
    private static let limit = 16

    private(set) var names: [String] = []
    /// Whether there are more than `names` lists.
    private(set) var isIncomplete = false
    /// Identifies the last exchange more cheaply than its name does.
    private var last: (tally: Int, generation: UInt64) = (0, 0)

    /// - Parameter tally: the exchange's index in `ExchangeTallies` in this topology generation.
    mutating func insert(_ name: String, tally: Int, generation: UInt64) {
        guard tally != last.tally || generation != last.generation else { return }
        last = (tally, generation)
        guard !name.isEmpty, !isIncomplete, !names.contains(where: { $0.hasSameBytes(as: name) }) else { return }
        if names.count < UsedExchanges.limit { names.append(name) } else { isIncomplete = true }
    }
}

/// Refuses the messages that an event loop may have routed without a route that it learns of while it has no lease.
///
/// The route may have been acknowledged before those messages arrived, and the next lease tells whether that is so.
/// They are unconfirmed until then, because no command goes to a replicated queue without a lease, and because of
/// `HeldConfirms`.
struct MissedRoutes {
    private struct Origin: Hashable {
        let vhost: Bytes
        let exchange: Bytes
    }

    /// The exchanges that each origin reaches. They are cached because a returning node applies many changes in a row.
    private var reached: [Origin: Set<Bytes>] = [:]
    /// The serial numbers of the channels with such messages.
    private var channels: Set<UInt64> = []
    /// `LeaseStatus.skippedThrough` before the first of the routes.
    private var skippedBefore: LogIndex?

    mutating func noteChannels(thatMayMiss route: NewRoute, on broker: GatewayLoop) {
        let topology = broker.node.topology
        skippedBefore = skippedBefore ?? broker.lease.status.skippedThrough
        channels = channels.filter { broker.channels[$0] != nil }
        for channel in broker.channels.values {
            let publisher = channel.publisher
            let used = publisher.usedExchanges
            let vhost = channel.connection.vhost
            guard !used.names.isEmpty, publisher.unconfirmed > 0 || !publisher.held.messages.isEmpty,
                route.vhost?.hasSameBytes(as: vhost) ?? true
            else { continue }
            if let source = route.exchange, !used.isIncomplete,
                !used.names.contains(where: { exchanges(from: $0, vhost: vhost, in: topology).contains(Bytes(source)) })
            {
                continue
            }
            // A commit sends its acknowledgements with its messages, and could not take them back.
            if publisher.mode == .transactional { refuse(publisher) } else { channels.insert(channel.serial) }
            publisher.usedExchanges = UsedExchanges()
        }
        guard let source = route.exchange.map({ Bytes($0) }) else { return reached = [:] }
        reached = reached.filter { !$0.value.contains(source) }
    }

    /// Call this when the loop has a lease again, before it sends any command.
    func refusePublishesIfSkipped(on broker: GatewayLoop) {
        guard let skippedBefore, broker.lease.status.skippedThrough > skippedBefore else { return }
        for publisher in channels.compactMap({ broker.channels[$0]?.publisher }) { refuse(publisher) }
    }

    private func refuse(_ publisher: Publisher) {
        publisher.ledger.refuseIncomplete(.staleRoute)
        publisher.held.hasStaleRoutes = !publisher.held.messages.isEmpty
    }

    private mutating func exchanges(from name: String, vhost: String, in topology: Topology) -> Set<Bytes> {
        let origin = Origin(vhost: Bytes(vhost), exchange: Bytes(name))
        if let known = reached[origin] { return known }
        let found = Set(topology.reachableExchanges(from: name, vhost: vhost).keys)
        reached[origin] = found
        return found
    }
}
