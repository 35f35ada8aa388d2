import AMQP
import Messages
import Primitives
import QuorumQueue
import Topology

/// Finds the targets of a channel's current message, in its route cache or else in the metadata.
final class PublishRouter: PublisherPart {
    private var routes = RouteCache()
    private let message: CurrentPublish
    private var mode: Publisher.Mode { publisher.mode }

    init(_ channel: GatewayChannel, _ message: CurrentPublish) {
        self.message = message
        super.init(channel)
    }

    func forgetRoutes() { routes.removeAll() }

    /// Returns nil if routing has to wait for current metadata, the user's login backend or a `RoutingWait`.
    @inline(__always)
    func targets(_ body: UnsafeRawBufferPointer, age: RequestArrival?) throws(Refusal) -> [RouteTarget]? {
        let generation = gateway.topologyGeneration
        let cachedIndex = message.head.withAddress { routes.find($0, generation: generation) }
        let targets: [RouteTarget]
        if let cachedIndex, !message.state.hasHeaders || !hasExtraKeys() {
            targets = routes[cachedIndex].targets
            message.count(at: routes[cachedIndex].counterIndex)
        } else {
            do throws(Refusal) {
                guard let resolved = try resolve(body, isLast: !mustVerifyUnroutable(age)) else { return nil }
                targets = resolved
            } catch {
                if case .forbidden = error, channel.access.isUndecided { return nil }
                if connection.canRedeclare(after: error) { return nil }
                guard case .notFound = error, !gateway.freshness.covers(age ?? gateway.currentArrival) else {
                    throw error
                }
                return nil
            }
        }
        if targets.isEmpty && mustVerifyUnroutable(age) { return nil }
        return targets
    }

    /// Whether an unroutable message needs a metadata check: the client expects an answer, and the replica may lag.
    private func mustVerifyUnroutable(_ age: RequestArrival?) -> Bool {
        (mode != .unconfirmed || message.state.mandatory || mayBeForServerNamedQueue)
            && !gateway.freshness.covers(age ?? gateway.currentArrival) && !gateway.planted(.oldMetadataTrusted)
    }

    /// The declaration of such a queue does not wait for the other nodes, so a reply may arrive before it.
    var mayBeForServerNamedQueue: Bool {
        message.head.withParts { exchange, key, _ in
            exchange.isEmpty
                && (key.starts(with: QueueRecord.generatedPrefix.utf8) || message.state.hasHeaders && hasExtraKeys())
        }
    }

    /// A client that expects no confirm does not resend, and a client that uses credit has already been stopped.
    private func mustAwaitMajority(for queues: [GroupID]) -> Bool {
        guard connection.isInMinority, mode == .confirming, publisher.confirms.expectsConfirms,
            message.linkRound == nil,
            !connection.limitsPublishersByCredit, !message.state.isComplete
        else { return false }
        // A worker may acknowledge its job before its result is confirmed. Refusing the result would then lose both.
        guard connection.channels.values.allSatisfy({ $0.traffic.deliveries.delivered == 0 }) else { return false }
        return queues.contains { gateway.node.topology.queue(group: $0)?.isTransient == false }
    }

    /// Scans the encoded properties for a `CC` or `BCC` header. False positives are possible.
    private func hasExtraKeys() -> Bool {
        message.head.withParts { _, _, properties in
            guard properties.count > 6 else { return false }
            for index in 0..<properties.count - 3 where properties[index + 1] == UInt8(ascii: "C") {
                if properties[index] == 2 && properties[index + 2] == UInt8(ascii: "C") { return true }
            }
            for index in 0..<properties.count - 4 where properties[index + 1] == UInt8(ascii: "B") {
                if properties[index] == 3 && properties[index + 2] == UInt8(ascii: "C")
                    && properties[index + 3] == UInt8(ascii: "C")
                {
                    return true
                }
            }
            return false
        }
    }

    /// Routes the current message through the topology, with the permissions of the channel's user.
    /// - Parameter isLast: the message is not routed again, even if it has no target.
    /// - Returns: nil if the message has to wait for the end of an alarm, a majority or the metadata.
    func resolve(_ body: UnsafeRawBufferPointer, isLast: Bool) throws(Refusal) -> [RouteTarget]? {
        var address = message.head.withAddress { Array($0) }
        let access = channel.access
        let topology = access.topology
        let vhost = access.vhost
        let headers = try headerTable()
        // A shovel or federation link that addresses a queue by name moves a message that is already routed.
        let isMoved = message.linkRound != nil && message.head.withParts { exchange, _, _ in exchange.isEmpty }
        let extraKeys = isMoved ? [] : try Self.extraKeys(headers)
        // An AMQP 1.0 message is decoded only for an exchange that looks at its headers or properties.
        let isAMQP10 = message.head.format == .amqp10
        var decodedProperties: BasicProperties?
        func properties() -> BasicProperties? {
            if decodedProperties == nil { decodedProperties = routingProperties(body) }
            return decodedProperties
        }
        let routing = try message.head.withParts { exchange, key, _ throws(Refusal) in
            try gateway.route(
                to: String(decoding: exchange, as: UTF8.self), in: vhost, key: key, otherKeys: extraKeys,
                checking: access, amqp10: isAMQP10 ? body : nil,
                headers: { isAMQP10 ? properties()?.headers : headers }, properties: properties)
        }
        gateway.flushing.workBudget.charge(routing.work + (message.head.count + routing.queues.count) / 64)
        var queues = routing.queues
        var isCacheable = routing.isCacheable
        message.forgetRoute()
        if !routing.delayedExchanges.isEmpty, let route = delayedRoute(routing, extraKeys, properties) {
            isCacheable = false
            let delay = DelayedPublish(
                gateway: gateway, vhost: vhost, state: message.state, routing: routing, route: route)
            switch delay.decide(isLast: isLast) {
            case .notDelayed: break
            case .awaitMetadata: return nil
            case .createDelayQueue: return wait(for: .delayQueue)
            case .delayed(let copy, let targets):
                message.delay(as: copy)
                queues = targets
            }
        }
        if mustAwaitMajority(for: queues) { return wait(for: .majority) }
        let verdict = try gateway.queueAlarms.check(
            queues, reachesBridge: routing.reachesBridge, size: message.head.count + body.count, from: connection,
            canWait: !connection.limitsPublishersByCredit && !message.state.isComplete)
        if verdict == .mustWait { return wait(for: .endOfAlarm) }
        // Leases do not cover queue creation, so this node may not know one of the named queues yet.
        if !extraKeys.isEmpty && !isLast && routing.exchangeName.isEmpty {
            let names = Set(extraKeys + [message.head.withParts { _, key, _ in Bytes(copying: key) }])
            let mayBeUnknown =
                mode != .unconfirmed || names.contains { String(decoding: $0).hasPrefix(QueueRecord.generatedPrefix) }
            if mayBeUnknown && routing.queues.count < names.count { return nil }
        }
        // A message that will be routed again keeps its `BCC` header.
        let isRouted = !queues.isEmpty || routing.bridgeSubscribers == .present || isLast
        if isRouted, let bccHeader = headers?["BCC"] { message.hide(bcc: bccHeader.keys) }
        if isRouted {
            for group in routing.historyQueues { gateway.internalPublisher.store(message.head, body, in: group) }
        }
        var targets = queues.map { RouteTarget.queue(channel.session(for: $0)) }
        if routing.exchangeName.isEmpty, let requester = requester() { targets.append(requester) }
        if routing.reachesBridge && isRouted { targets.append(.bridge) }
        let generation = gateway.topologyGeneration
        let counterIndex = gateway.statistics.exchanges.slot(
            of: routing.exchange, named: routing.exchangeName, vhost: vhost, in: topology, generation: generation)
        message.count(at: counterIndex)
        if !gateway.lease.isHeld {
            guard mode != .unconfirmed, !targets.isEmpty, !routing.exchangeName.isEmpty else { return targets }
            message.routeWithoutLease(
                UnleasedRoute(
                    routing, vhost: vhost, key: message.head.withParts { _, key, _ in Bytes(copying: key) },
                    otherKeys: extraKeys,
                    properties: properties, size: message.head.count + (isAMQP10 ? body.count : 0), by: topology))
        } else if isCacheable && verdict == .unaffected && !connection.isInMinority {
            if routing.ignoresKey { address.removeLast(message.head.withParts { _, key, _ in key.count + 1 }) }
            routes.insert(
                Route(
                    address: address, ignoresKey: routing.ignoresKey, targets: targets,
                    counterIndex: counterIndex),
                generation: generation)
        }
        return targets
    }

    /// Returns nil if the message is delayed for no queue.
    private func delayedRoute(_ routing: Routing, _ extraKeys: [Bytes], _ properties: () -> BasicProperties?)
        -> DelayedRoute?
    {
        let id = message.state.options.isLinked ? nil : message.state.options.publishingID
        return DelayedRoute(routing, id: id, on: gateway) { exchange, decisions in
            gateway.routeInternally(
                to: exchange, in: connection.vhost, key: message.head.withParts { _, key, _ in Bytes(copying: key) },
                otherKeys: extraKeys, keeping: decisions, properties: { properties() ?? BasicProperties() })
        }
    }

    private func wait(for wait: RoutingWait) -> [RouteTarget]? {
        message.wait(for: wait)
        return nil
    }

    private func routingProperties(_ body: UnsafeRawBufferPointer) -> BasicProperties? {
        guard message.head.format == .amqp091 else {
            return message.head.message(body: body).withUnsafeBytes { (try? MessageView($0))?.routingProperties }
        }
        return try? message.head.withParts { _, _, raw throws(Refusal) in try BasicProperties(checking: raw) }
    }

    private func headerTable() throws(Refusal) -> FieldTable? {
        guard message.state.hasHeaders else { return nil }
        return try message.head.withParts { _, _, properties throws(Refusal) in
            try PropertyScan(checking: properties).checkedHeaders(in: properties)
        }
    }

    /// Sender-selected distribution: more routing keys in the headers `CC` and `BCC`.
    private static func extraKeys(_ headers: FieldTable?) throws(Refusal) -> [Bytes] {
        guard let headers else { return [] }
        var keys: [Bytes] = []
        for name in ["CC", "BCC"] {
            guard let value = headers[name] else { continue }
            guard case .array = value else {
                throw .invalid("invalid message: unsupported '\(name)' header type \(value.typeName)")
            }
            keys.append(contentsOf: value.keys)
        }
        return keys
    }

    /// The direct reply-to address in the message's routing key, if it has one.
    private func requester() -> RouteTarget? {
        guard let address = message.head.withParts({ _, key, _ in ReplyAddress(name: key) }),
            gateway.replies.isMember(address.node)
        else { return nil }
        return .requester(address)
    }
}

extension BasicProperties {
    /// The value of a property that a consistent hash exchange can hash.
    subscript(property: HashedProperty) -> TopologyValue? {
        switch property {
        case .correlationID: self[bytes: .correlationID].map { TopologyValue(.longString($0)) }
        case .messageID: self[bytes: .messageID].map { TopologyValue(.longString($0)) }
        case .timestamp: timestamp.map { .timestamp($0) }
        }
    }
}
