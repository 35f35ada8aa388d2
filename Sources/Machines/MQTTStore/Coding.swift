package import MQTT
package import Primitives

// The field types of the MQTT store's commands, snapshots and frames. Numbers are varints.
extension ByteWriter {
    package mutating func put(_ number: some BinaryInteger) { writeVarint(UInt64(number)) }
    package mutating func put(_ flag: Bool) { write(UInt8(flag ? 1 : 0)) }
    package mutating func put(_ bytes: Bytes) { writeLengthPrefixed(bytes) }
    package mutating func put(_ time: WallTime) { writeVarint(time.milliseconds) }

    /// 0 for nil, and otherwise the number plus one.
    mutating func put(optional number: UInt32?) { writeVarint(number.map { UInt64($0) + 1 } ?? 0) }

    package mutating func put(_ gateway: GatewayID) {
        put(gateway.node.rawValue)
        put(gateway.loop)
    }

    mutating func put(_ subscription: MQTTSubscription) {
        put(subscription.filter)
        write(subscription.options.byte)
        put(subscription.identifier)
    }

    mutating func put(_ subscriptions: [MQTTSubscription]) { put(subscriptions) { $0.put($1) } }

    /// A count, and the elements.
    mutating func put<Element>(_ list: some Collection<Element>, _ element: (inout ByteWriter, Element) -> Void) {
        put(list.count)
        for item in list { element(&self, item) }
    }
}

extension ByteReader {
    /// Reads a number that fits its type and is below 2^62, so that incrementing it cannot overflow.
    package mutating func number<Number: FixedWidthInteger>() throws(DecodingFailure) -> Number {
        let value = try readVarint()
        guard value < 1 << 62, let number = Number(exactly: value) else { throw .invalid("number") }
        return number
    }

    mutating func optionalNumber() throws(DecodingFailure) -> UInt32? {
        let value = try readVarint()
        guard value <= 1 << 32 else { throw .invalid("number") }
        return value == 0 ? nil : UInt32(value - 1)
    }

    package mutating func flag() throws(DecodingFailure) -> Bool {
        let byte = try read(UInt8.self)
        guard byte < 2 else { throw .invalid("flag") }
        return byte == 1
    }

    mutating func time() throws(DecodingFailure) -> WallTime { WallTime(milliseconds: try number()) }

    package mutating func gateway() throws(DecodingFailure) -> GatewayID {
        GatewayID(node: NodeID(try number()), loop: try number())
    }

    /// A copy of a client identifier, a user name or a topic.
    package mutating func name() throws(DecodingFailure) -> Bytes {
        Bytes(copying: try readLengthPrefixed(limit: MQTTText.maxLength))
    }

    package mutating func filter() throws(DecodingFailure) -> Bytes {
        let filter = try name()
        guard filter.withUnsafeBytes({ Topic.problem(inFilter: $0) == nil }) else { throw .invalid("topic filter") }
        return filter
    }

    mutating func topic() throws(DecodingFailure) -> Bytes {
        let topic = try name()
        guard topic.withUnsafeBytes({ Topic.problem(inName: $0) == nil }) else { throw .invalid("topic name") }
        return topic
    }

    mutating func qos() throws(DecodingFailure) -> QoS {
        guard let qos = QoS(rawValue: try read()) else { throw .invalid("QoS") }
        return qos
    }

    /// Reads a message without copying it. `source` must be the bytes that this reader reads.
    package mutating func message(in source: Bytes) throws(DecodingFailure) -> MQTTMessage {
        let message = try MQTTMessage(decoding: try readSlice(of: source))
        guard message.withTopic({ Topic.problem(inName: $0) == nil }) else { throw .invalid("topic name") }
        return message
    }

    mutating func subscriptions() throws(DecodingFailure) -> [MQTTSubscription] {
        try list { reader throws(DecodingFailure) in
            let filter = try reader.filter()
            guard let options = SubscriptionOptions(byte: try reader.read()) else { throw .invalid("options") }
            let identifier: UInt32 = try reader.number()
            guard identifier <= Packet.maxRemainingLength else { throw .invalid("subscription identifier") }
            return MQTTSubscription(filter, options, identifier: identifier)
        }
    }

    /// The number of elements that follow, each of which has at least one byte.
    mutating func count() throws(DecodingFailure) -> Int {
        let count: Int = try number()
        guard count <= remaining else { throw .truncated }
        return count
    }

    mutating func numbers() throws(DecodingFailure) -> [UInt64] {
        try list { reader throws(DecodingFailure) in try reader.number() }
    }

    mutating func list<Element>(
        _ element: (inout ByteReader) throws(DecodingFailure) -> Element
    ) throws(DecodingFailure) -> [Element] {
        var list: [Element] = []
        for _ in 0..<(try count()) { list.append(try element(&self)) }
        return list
    }
}

extension Bytes {
    package func decode<Value>(
        _ decoder: (inout ByteReader) throws(DecodingFailure) -> Value
    ) throws(DecodingFailure) -> Value {
        try withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try decoder(&reader)
        }
    }
}
