import AMQP
import Primitives
import Topology

// Where a message goes that the route cache does not know.
extension Publisher {
    /// Whether the header table may hold `CC` or `BCC`: a look at the bytes, which may say yes for no reason.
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

    /// Routes through the topology, checking the exchange and the right to write to it.
    /// - Parameter isLast: the message is not routed again, wherever it goes.
    func resolve(_ body: UnsafeRawBufferPointer, isLast: Bool) throws(Refusal) -> [RouteTarget] {
        let address = head.withAddress { Array($0) }
        let access = channel.access
        let (topology, vhost) = (access.topology, access.vhost)
        let names = topology.plainName(
            exchange: head.withParts { exchange, _, _ in String(decoding: exchange, as: UTF8.self) }, vhost: vhost)
        let headers = try headerTable()
        let extraKeys = try Publisher.extraKeys(headers)
        try access.check(.write, exchange: names)
        // Found anew each time: a snapshot that takes the topology's place makes new handles before it is told of.
        guard let host = topology.virtualHostRef(vhost),
            let exchange = head.withParts({ name, _, _ in topology.exchangeRef(name, in: host) })
                ?? Bytes(names).withUnsafeBytes({ topology.exchangeRef($0, in: host) })
        else { throw .missing(.exchange(names, vhost: vhost)) }
        let record = topology.exchange(names, vhost: vhost)
        if record?.isInternal ?? false {
            throw .reserved("cannot publish to internal exchange '\(names)' in vhost '\(vhost)'")
        }
        if record?.routingType == .topic {
            let keys = [head.withParts { _, key, _ in Bytes(copying: key) }] + extraKeys
            for key in keys { try access.check(.write, key: String(decoding: key), of: record) }
        }
        var buffer = broker.borrowRouteBuffer()
        defer { broker.returnRouteBuffer(buffer) }
        buffer.otherKeys = extraKeys
        let groups = head.withParts { _, key, _ in
            _ = topology.route(
                exchange, in: host, key: key, into: &buffer, headers: { headers?[$0].map { TopologyValue($0) } },
                properties: { self.property($0) })
            guard buffer.targets.isEmpty && names.isEmpty else { return buffer.targets }
            return topology.queueTarget(forLineEndsIn: key, in: host).map { [$0] } ?? []
        }
        broker.flushing.turn.charge(TurnBudget.routing + buffer.work + (head.count + buffer.targets.count) / 64)
        let isCacheable = !buffer.dependsOnHeaders && extraKeys.isEmpty
        // What is to be routed again keeps its keys.
        let isRouted = !groups.isEmpty || isLast
        if isRouted, let copies = headers?["BCC"] {
            let hidden = topology.isEnabled(.deadLettersBeforeDeletion) ? copies.keys : []
            try head.removeHeader("BCC", keeping: hidden.isEmpty ? nil : FurtherKeys(hidden: hidden))
        }
        if isRouted { for group in buffer.histories { broker.notices.store(head, body, in: group) } }
        var targets = groups.map { RouteTarget.queue(channel.session(for: $0)) }
        if names.isEmpty, let requester = requester() { targets.append(requester) }
        let generation = broker.topologyGeneration
        publish.tally = broker.statistics.exchanges.place(
            of: exchange, named: names, vhost: vhost, in: topology, generation: generation)
        if isCacheable {
            routes.insert(Route(address: address, targets: targets, tally: publish.tally), generation: generation)
        }
        return targets
    }

    /// A property of the message as an exchange hashes it.
    private func property(_ property: HashedProperty) -> TopologyValue? {
        guard let all = try? head.withParts({ _, _, raw throws(Refusal) in try BasicProperties(checking: raw) })
        else { return nil }
        return all[property]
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

    /// The requester that the default exchange finds under the message's routing key.
    private func requester() -> RouteTarget? {
        guard let address = head.withParts({ _, key, _ in ReplyAddress(name: key) }), broker.isMember(address.node)
        else { return nil }
        return .requester(address)
    }
}

extension BrokerLoop {
    /// The loop's buffer for routing, to be given back after use. A new buffer would have to clear a mark for every
    /// node of a topic exchange.
    func borrowRouteBuffer() -> RouteBuffer {
        var buffer = flushing.spareRouteBuffer.take() ?? RouteBuffer(at: node.nodeID)
        buffer.reseed(randomNumber())
        buffer.otherKeys = []
        return buffer
    }

    func returnRouteBuffer(_ buffer: RouteBuffer) { flushing.spareRouteBuffer = buffer }
}

extension BasicProperties {
    /// What a consistent hash exchange may look at.
    subscript(property: HashedProperty) -> TopologyValue? {
        switch property {
        case .correlationID: self[bytes: .correlationID].map { TopologyValue(.longString($0)) }
        case .messageID: self[bytes: .messageID].map { TopologyValue(.longString($0)) }
        case .timestamp: timestamp.map { .timestamp($0) }
        }
    }
}
