package import Primitives

package struct MQTTSubscription: Hashable, Sendable {
    /// As the client sent it, including `$share/NAME/`.
    package var filter: Bytes
    package var options: SubscriptionOptions
    /// The subscription identifier; 0 for none.
    package var identifier: UInt32

    package init(_ filter: Bytes, _ options: SubscriptionOptions, identifier: UInt32 = 0) {
        self.filter = filter
        self.options = options
        self.identifier = identifier
    }

    package var isShared: Bool { Topic.isShared(filter) }
}

/// A SUBSCRIBE or UNSUBSCRIBE packet. The subscriptions of an UNSUBSCRIBE packet have only their filters.
package struct Subscribe: Hashable, Sendable {
    package static let maxFilters = 10_000

    package let packetID: UInt16
    package private(set) var subscriptions: [MQTTSubscription] = []

    package init(_ packet: Packet, _ version: MQTTVersion) throws(MQTTError) {
        var reader = try packet.reader(version)
        let hasOptions = packet.type == .subscribe
        packetID = try reader.uint16()
        let properties = try reader.properties(
            version, allowing: hasOptions ? [.userProperty, .subscriptionID] : [.userProperty],
            misplaced: .malformedPacket)
        guard packetID != 0 else { throw .malformed("the packet identifier is 0") }
        let identifier = properties[.subscriptionID]?.integer ?? 0
        repeat {
            guard subscriptions.count < Subscribe.maxFilters else {
                throw MQTTError(.quotaExceeded, "a packet must not have more than \(Subscribe.maxFilters) filters")
            }
            let filter = try reader.name("topic filter")
            if let problem = Topic.problem(inFilter: filter) { throw .malformed(problem) }
            let byte = hasOptions ? try reader.byte() : 0
            guard let options = SubscriptionOptions(byte: byte), version == .v5 || byte < 4 else {
                throw .malformed("a subscription has the invalid options \(byte)")
            }
            let subscription = MQTTSubscription(Bytes(copying: filter), options, identifier: identifier)
            guard !options.noLocal || !subscription.isShared else {
                throw .violation("a shared subscription must not have the No Local option")
            }
            subscriptions.append(subscription)
        } while !reader.isAtEnd
    }

    /// Adds the options that a bridge cannot request before MQTT 5.0: No Local prevents message loops, and Retain As
    /// Published lets the bridge replicate retained messages.
    package mutating func addBridgeOptions() {
        for index in subscriptions.indices {
            subscriptions[index].options.noLocal = !subscriptions[index].isShared
            subscriptions[index].options.retainAsPublished = true
        }
    }
}

package struct Suback: Hashable, Sendable {
    package let packetID: UInt16
    /// One for each filter: the granted QoS, or an error.
    package let codes: [ReasonCode]

    package init(_ packet: Packet, _ version: MQTTVersion) throws(MQTTError) {
        var reader = try packet.reader()
        packetID = try reader.packetID()
        _ = try reader.properties(version, allowing: .acknowledgement)
        codes = try reader.bytes(reader.remaining).map { ReasonCode($0) }
    }
}
