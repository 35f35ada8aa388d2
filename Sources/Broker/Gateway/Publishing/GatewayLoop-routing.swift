package import AMQP
import AMQP10
package import Primitives
package import Topology

extension GatewayLoop {
    /// Resolves an exchange and routes a message through it, by this loop's replica of the metadata.
    ///
    /// - Parameters:
    ///   - otherKeys: routing keys in addition to `key`, from the headers `CC` and `BCC`.
    ///   - access: the client whose permissions are checked. Nil when the broker itself publishes, which may also use
    ///     internal exchanges.
    ///   - isBridged: set by the bridge itself, which knows whether it has subscribers for the message.
    ///   - headers: the message's headers; called only for exchanges that route by headers.
    ///   - properties: the message's properties; called only for selectors, and for exchanges that hash one.
    ///   - amqp10: the message's sections, if it has that format. Selectors then read them instead of `properties`.
    /// - Throws: when the exchange does not exist, or `access` may not publish to it with these keys.
    func route(
        to exchangeName: String, in vhost: String, key: UnsafeRawBufferPointer, otherKeys: [Bytes] = [],
        checking access: Access?, isBridged: Bool? = nil, amqp10: UnsafeRawBufferPointer? = nil,
        keeping decisions: [RouteDecision] = [],
        headers: () -> FieldTable?, properties: () -> BasicProperties?
    ) throws(Refusal) -> Routing {
        let topology = node.topology
        var name = topology.normalizedName(exchange: exchangeName, vhost: vhost)
        try access?.check(.write, exchange: name)
        // The bridge delivers by topic even if its exchange is missing or has another type.
        if isBridged != nil { try access?.check(.write, topic: String(decoding: key, as: UTF8.self), of: name) }
        // References are not kept between calls, because installing a metadata snapshot replaces them.
        guard let vhostRef = topology.virtualHostRef(vhost),
            let exchange = name.withUTF8({ topology.exchangeRef(UnsafeRawBufferPointer($0), in: vhostRef) })
        else { throw .missing(.exchange(name, vhost: vhost)) }
        var isFanout = false
        if let access, let record = topology.exchange(name, vhost: vhost) {
            guard !record.isInternal else {
                throw .reserved("cannot publish to internal exchange '\(name)' in vhost '\(vhost)'")
            }
            isFanout = record.routingType == .fanout && !access.hasTopics(record)
            if isBridged == nil && access.hasTopics(record) {
                try access.check(.write, key: String(decoding: key, as: UTF8.self), of: record)
                for key in otherKeys { try access.check(.write, key: String(decoding: key), of: record) }
            }
        }
        // The buffer is reused, because a new one would have to clear a mark for every node of a topic exchange.
        var buffer = flushing.spareRouteBuffer.take() ?? RouteBuffer(at: node.nodeID)
        defer { flushing.spareRouteBuffer = buffer }
        buffer.reseed(randomNumber())
        buffer.otherKeys = otherKeys
        buffer.earlierDecisions = decisions
        buffer.bridgedExchange = nil
        buffer.isBridged = isBridged ?? false
        if isBridged != nil || bridge?.isActive(in: vhost) == true {
            var mqttExchange = configuration.mqtt.exchange
            buffer.bridgedExchange = mqttExchange.withUTF8 {
                topology.exchangeRef(UnsafeRawBufferPointer($0), in: vhostRef)
            }
        }
        func route() {
            _ = topology.route(
                exchange, in: vhostRef, key: key, into: &buffer, headers: { headers()?[$0].map { TopologyValue($0) } },
                headerNames: { headers()?.fields.map(\.name) ?? [] },
                properties: { properties()?[$0] })
        }
        route()
        let asksBridge = isBridged == nil && buffer.reachedBridgedExchange
        let subscribers =
            (asksBridge ? bridge?.subscribers(for: key, headers: { headers()?[$0] }, in: vhost) : nil) ?? .absent
        if subscribers == .present {
            buffer.isBridged = true
            if buffer.dependsOnBridge { route() }
        }
        var queues = buffer.targets
        if queues.isEmpty, name.isEmpty, let queue = topology.queueTarget(forLineEndsIn: key, in: vhostRef) {
            queues = [queue]
        }
        // A message that is addressed to a subscription's queue by its name is not filtered.
        let isFiltered = !name.isEmpty && metadataWork.filters.hasFilter(queues, self)
        var work = PublishWorkBudget.routing + buffer.work
        if isFiltered {
            work += metadataWork.filters.apply(
                to: &queues, from: access?.connection.map { ($0.owner, $0.containerID) }, logger: logger
            ) {
                amqp10.map { SelectorFields(sections: $0) } ?? SelectorFields(properties() ?? BasicProperties())
            }
        }
        // Nonzero work means that the message passed through another exchange, which may route by the key.
        let ignoresKey = isFanout && buffer.work == 0
        return Routing(
            exchange: exchange, exchangeName: name, queues: queues, matches: buffer.targets,
            historyQueues: buffer.historyQueues,
            delayedExchanges: buffer.delayedExchanges, decisions: buffer.decisions,
            hasUsedAlternate: buffer.hasUsedAlternate,
            bridgeSubscribers: subscribers, reachesBridgedExchange: asksBridge,
            dependsOnHeaders: buffer.dependsOnHeaders,
            isCacheable: !buffer.dependsOnHeaders && otherKeys.isEmpty && !asksBridge && !buffer.dependsOnBridge
                && !isFiltered, ignoresKey: ignoresKey, work: work)
    }

    /// Routes a message that the broker itself publishes.
    ///
    /// - Parameter properties: called only for selectors, and for exchanges that look at headers or properties.
    /// - Returns: nil when the exchange does not exist.
    package func routeInternally(
        to exchange: String, in vhost: String, key: Bytes, otherKeys: [Bytes] = [],
        keeping decisions: [RouteDecision] = [],
        properties: () -> BasicProperties
    ) -> Routing? {
        key.withUnsafeBytes { key in
            try? route(
                to: exchange, in: vhost, key: key, otherKeys: otherKeys, checking: nil, keeping: decisions,
                headers: { properties().headers }, properties: properties)
        }
    }
}
