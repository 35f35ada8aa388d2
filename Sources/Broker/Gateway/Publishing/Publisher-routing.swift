import AMQP
import Messages
import Primitives
import QuorumQueue
import Topology

// Routing of the messages that the route cache does not cover.
extension Publisher {
    /// Scans the encoded properties for a `CC` or `BCC` header. False positives are possible.
    func hasExtraKeys() -> Bool {
        head.withParts { _, _, properties in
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
        var address = head.withAddress { Array($0) }
        let access = channel.access
        let topology = access.topology
        let vhost = access.vhost
        let headers = try headerTable()
        // A shovel or federation link that addresses a queue by name moves a message that is already routed.
        let isMoved = linkRound != nil && head.withParts { exchange, _, _ in exchange.isEmpty }
        let extraKeys = isMoved ? [] : try Publisher.extraKeys(headers)
        // An AMQP 1.0 message is decoded only for an exchange that looks at its headers or properties.
        let isAMQP10 = head.format == .amqp10
        var decodedProperties: BasicProperties?
        func properties() -> BasicProperties? {
            if decodedProperties == nil { decodedProperties = routingProperties(body) }
            return decodedProperties
        }
        let routing = try head.withParts { exchange, key, _ throws(Refusal) in
            try gateway.route(
                to: String(decoding: exchange, as: UTF8.self), in: vhost, key: key, otherKeys: extraKeys,
                checking: access, amqp10: isAMQP10 ? body : nil,
                headers: { isAMQP10 ? properties()?.headers : headers }, properties: properties)
        }
        gateway.flushing.workBudget.charge(routing.work + (head.count + routing.queues.count) / 64)
        var queues = routing.queues
        var isCacheable = routing.isCacheable
        (publish.wait, publish.delayedCopy, publish.unleasedRoute) = (nil, nil, nil)
        if !routing.delayedExchanges.isEmpty, let delay = DelayedPublish(self, routing, extraKeys, properties) {
            isCacheable = false
            switch delay.decide(isLast: isLast) {
            case .notDelayed: break
            case .awaitMetadata: return nil
            case .createDelayQueue: return wait(for: .delayQueue)
            case .delayed(let copy, let targets): (publish.delayedCopy, queues) = (copy, targets)
            }
        }
        if mustAwaitMajority(for: queues) { return wait(for: .majority) }
        let verdict = try gateway.queueAlarms.check(
            queues, reachesBridge: routing.reachesBridge, size: head.count + body.count, from: connection,
            canWait: !connection.limitsPublishersByCredit && !publish.isComplete)
        if verdict == .mustWait { return wait(for: .endOfAlarm) }
        // Leases do not cover queue creation, so this node may not know one of the named queues yet.
        if !extraKeys.isEmpty && !isLast && routing.exchangeName.isEmpty {
            let names = Set(extraKeys + [head.withParts { _, key, _ in Bytes(copying: key) }])
            let mayBeUnknown =
                mode != .unconfirmed || names.contains { String(decoding: $0).hasPrefix(QueueRecord.generatedPrefix) }
            if mayBeUnknown && routing.queues.count < names.count { return nil }
        }
        // A message that will be routed again keeps its `BCC` header.
        let isRouted = !queues.isEmpty || routing.bridgeSubscribers == .present || isLast
        if isRouted, let bccHeader = headers?["BCC"] {
            let bccKeys = bccHeader.keys
            head.removeHeader("BCC", keeping: bccKeys.isEmpty ? nil : ExtraRoutingKeys(hidden: bccKeys))
        }
        if isRouted { for group in routing.historyQueues { gateway.internalPublisher.store(head, body, in: group) } }
        var targets = queues.map { RouteTarget.queue(channel.session(for: $0)) }
        if routing.exchangeName.isEmpty, let requester = requester() { targets.append(requester) }
        if routing.reachesBridge && isRouted { targets.append(.bridge) }
        let generation = gateway.topologyGeneration
        publish.counterIndex = gateway.statistics.exchanges.slot(
            of: routing.exchange, named: routing.exchangeName, vhost: vhost, in: topology, generation: generation)
        if !gateway.lease.isHeld {
            guard mode != .unconfirmed, !targets.isEmpty, !routing.exchangeName.isEmpty else { return targets }
            publish.unleasedRoute = UnleasedRoute(
                routing, vhost: vhost, key: head.withParts { _, key, _ in Bytes(copying: key) }, otherKeys: extraKeys,
                properties: properties, size: head.count + (isAMQP10 ? body.count : 0), by: topology)
        } else if isCacheable && verdict == .unaffected && !connection.isInMinority {
            if routing.ignoresKey { address.removeLast(head.withParts { _, key, _ in key.count + 1 }) }
            routes.insert(
                Route(
                    address: address, ignoresKey: routing.ignoresKey, targets: targets,
                    counterIndex: publish.counterIndex),
                generation: generation)
        }
        return targets
    }

    private func wait(for wait: RoutingWait) -> [RouteTarget]? {
        publish.wait = wait
        return nil
    }

    private func routingProperties(_ body: UnsafeRawBufferPointer) -> BasicProperties? {
        guard head.format == .amqp091 else {
            return head.message(body: body).withUnsafeBytes { (try? MessageView($0))?.routingProperties }
        }
        return try? head.withParts { _, _, raw throws(Refusal) in try BasicProperties(checking: raw) }
    }

    private func headerTable() throws(Refusal) -> FieldTable? {
        guard publish.hasHeaders else { return nil }
        return try head.withParts { _, _, properties throws(Refusal) in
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
        guard let address = head.withParts({ _, key, _ in ReplyAddress(name: key) }),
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
