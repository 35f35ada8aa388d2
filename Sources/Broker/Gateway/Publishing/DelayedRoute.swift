package import AMQP
package import Messages
package import Primitives
package import QuorumQueue
package import Topology

/// The data needed to route a message in the delay queue again when it is due. It is stored in a header of that copy.
///
/// Queues that are bound at publish time get the message immediately and delay it themselves, so it can be listed,
/// replaced and purged there. The copy in the delay queue is for queues that are bound later, and for streams.
package struct DelayedRoute {
    private static let header: StaticString = "x-warren-delayed-route"
    /// A placeholder for the MQTT subscribers in `receivers`.
    private static let bridge: UInt64 = 0

    let exchanges: [String]
    /// The hashes (`queueHash(of:byIdentity:)`) of the queues that already have the message.
    private var receivers: Set<UInt64> = []
    /// The IDs of the receivers that can be deleted automatically: node-local queues, and queues that expire.
    private var temporaryQueueIDs: Set<UInt64> = []
    /// The exchanges' earlier choices. Choosing again would duplicate the message, unless the chosen queue is gone.
    private var decisions: [RouteDecision] = []
    /// Lets a later target recognize the message if its publisher has sent it there again.
    package private(set) var publishingID: PublishingID?

    /// The streams that get only the copy, because they cannot delay a message. This is not stored.
    private(set) var streams: [GroupID] = []

    /// Nil if every delayed-message exchange on the route leads to permanent queues only.
    ///
    /// - Parameter route: routes the message from an exchange, with the decisions made so far.
    package init?(
        _ routing: Routing, id: PublishingID?, on gateway: GatewayContext, route: (String, [RouteDecision]) -> Routing?
    ) {
        let topology = gateway.node.topology
        exchanges = routing.delayedExchanges
        publishingID = id
        let queues = routing.queues.compactMap { topology.queue(group: $0) }
        if queues.contains(where: { $0.type == .stream }) && !gateway.planted(.streamNotDelayed) {
            let downstream = Set(exchanges.flatMap { route($0, routing.decisions)?.queues ?? [] })
            streams = queues.filter { $0.type == .stream && downstream.contains($0.group) }.map(\.group)
        }
        for queue in queues where !streams.contains(queue.group) {
            let isTemporary =
                queue.isTransient || queue.autoDelete
                || topology.maySet("x-expires", of: queue) && gateway.effectiveArguments(of: queue)["expires"] != nil
            receivers.insert(
                DelayedRoute.queueHash(of: queue, byIdentity: isTemporary || !gateway.planted(.queueMarkedByName)))
            if isTemporary { temporaryQueueIDs.insert(queue.id) }
        }
        if routing.bridgeSubscribers == .present { receivers.insert(DelayedRoute.bridge) }
        let downstreamExchanges = exchanges.filter { !$0.hasSameBytes(as: routing.exchangeName) }
        guard
            receivers.isEmpty || !temporaryQueueIDs.isEmpty || !streams.isEmpty || routing.hasUsedAlternate
                || downstreamExchanges.contains(where: { route($0, [])?.queues.isEmpty == true })
        else { return nil }
        decisions = routing.decisions
    }

    /// Hashes a queue's name. `byIdentity` distinguishes it from a later queue of that name. Backups use the name.
    private static func queueHash(of queue: QueueRecord, byIdentity: Bool) -> UInt64 {
        let seed = byIdentity ? queue.createdAt.milliseconds << 20 ^ queue.id : 0
        return Bytes(queue.name).withUnsafeBytes { JobKey(hashing: $0, seed: seed).low }
    }

    private func hasReceived(_ group: GroupID, in topology: Topology) -> Bool {
        guard let queue = topology.queue(group: group) else { return false }
        return [false, true].contains { receivers.contains(DelayedRoute.queueHash(of: queue, byIdentity: $0)) }
    }

    /// The current targets of the exchanges that do not have the message yet.
    package func remainder(in topology: Topology, route: (String, [RouteDecision]) -> Routing?) -> (
        queues: [GroupID], reachesBridge: Bool, hasKnownTarget: Bool, countsAsRouted: Bool
    ) {
        var (visited, queues, reachesBridge, hasKnownTarget) = (Set<Bytes>(), Set<GroupID>(), false, false)
        let keptDecisions = decisions.filter {
            guard case .queue(let group) = $0.destination, temporaryQueueIDs.contains(group.rawValue) else {
                return true
            }
            return hasReceived(group, in: topology)
        }
        for exchange in exchanges where !visited.contains(Bytes(exchange)) {
            guard let routing = route(exchange, keptDecisions) else { continue }
            visited.formUnion(routing.delayedExchanges.map { Bytes($0) })
            if !routing.queues.isEmpty || routing.bridgeSubscribers == .present { hasKnownTarget = true }
            queues.formUnion(routing.queues.filter { !hasReceived($0, in: topology) })
            if routing.reachesBridge && !receivers.contains(DelayedRoute.bridge) { reachesBridge = true }
        }
        return (queues.sorted(), reachesBridge, hasKnownTarget, hasKnownTarget || !keptDecisions.isEmpty)
    }

    /// Converts copies for a backup. The durable queues that have a message are restored with it, and can then be
    /// recognized only by their names.
    package static func saved(_ copies: [Bytes], of vhost: String, in topology: Topology) -> [Bytes] {
        let durableQueues = topology.queues(vhost: vhost).filter { !$0.isTransient }
        let queuesByHash = Dictionary(durableQueues.map { (queueHash(of: $0, byIdentity: true), $0) }) { first, _ in
            first
        }
        return copies.map { copy in
            copy.withUnsafeBytes { buffer in
                guard let view = try? MessageView(buffer), let scan = try? PropertyScan(view.properties),
                    var route = view.decodedProperties.flatMap(DelayedRoute.init(in:))
                else { return copy }
                for queue in route.receivers.compactMap({ queuesByHash[$0] }) {
                    route.receivers.insert(queueHash(of: queue, byIdentity: false))
                    route.temporaryQueueIDs.remove(queue.id)
                }
                return head(of: view, scan, with: route.encoded()).message(body: view.body)
            }
        }
    }
}

// The header has a version (u8, 1) and four lists with varint counts: the length-prefixed exchange names, the marks
// (u64), the temporary queues (varint), and the decisions. A decision is an exchange name, followed by a queue (varint)
// or by 0 and a destination exchange's name. A publishing ID may follow (u64, varint).
extension DelayedRoute {
    func encoded() -> Bytes {
        var writer = ByteWriter()
        writer.write(1 as UInt8)
        writer.writeVarint(UInt64(exchanges.count))
        for name in exchanges { writer.writeLengthPrefixed(name) }
        writer.writeVarint(UInt64(receivers.count))
        for queueHash in receivers.sorted() { writer.write(queueHash) }
        writer.writeVarint(UInt64(temporaryQueueIDs.count))
        for id in temporaryQueueIDs.sorted() { writer.writeVarint(id) }
        writer.writeVarint(UInt64(decisions.count))
        for decision in decisions {
            writer.writeLengthPrefixed(decision.exchange)
            switch decision.destination {
            case .queue(let group): writer.writeVarint(group.rawValue)
            case .exchange(let name):
                writer.writeVarint(0)
                writer.writeLengthPrefixed(name)
            }
        }
        if let publishingID {
            writer.write(publishingID.publisher)
            writer.writeVarint(publishingID.number)
        }
        return writer.take()
    }

    private init(decoding bytes: UnsafeRawBufferPointer) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        guard try reader.read(UInt8.self) == 1 else { throw .invalid("version of a delayed route") }
        var names: [String] = []
        for _ in 0..<(try reader.readVarint()) { names.append(try reader.readString()) }
        exchanges = names
        for _ in 0..<(try reader.readVarint()) { receivers.insert(try reader.read()) }
        for _ in 0..<(try reader.readVarint()) { temporaryQueueIDs.insert(try reader.readVarint()) }
        for _ in 0..<(try reader.readVarint()) {
            let (exchange, queue) = (try reader.readString(), try reader.readVarint())
            decisions.append(
                RouteDecision(
                    exchange: exchange,
                    destination: queue == 0 ? .exchange(try reader.readString()) : .queue(GroupID(queue))))
        }
        if !reader.isAtEnd {
            publishingID = PublishingID(publisher: try reader.read(), number: try reader.readVarint())
        }
    }

    /// Nil if the header is missing or unreadable.
    package init?(in properties: BasicProperties) {
        guard case .bytes(let bytes)? = properties.headers?[DelayedRoute.header.description],
            let route = bytes.withUnsafeBytes({ try? DelayedRoute(decoding: $0) })
        else { return nil }
        self = route
    }

    /// Returns a message's head with the route header set to `route`, or removed if `route` is nil.
    package static func head(of view: MessageView, _ scan: PropertyScan, with route: Bytes?) -> EnvelopeHead {
        var properties = ByteWriter()
        if let route {
            var table = FieldTable()
            table[header.description] = .bytes(route)
            scan.write(view.properties, setting: EncodedHeaders(table), keepsExpiration: true, into: &properties)
        } else {
            scan.write(view.properties, removingHeaders: CollectionOfOne(header), into: &properties)
        }
        var head = EnvelopeHead()
        head.begin(
            exchange: view.exchange, routingKey: view.routingKey, extraRoutingKeys: view.extraRoutingKeys,
            format: view.format)
        properties.withUnsafeBytes { head.finish(properties: $0) }
        return head
    }
}
