import AMQP
import AMQP10
import Messages
import Primitives

/// An AMQP 0-9-1 message.
struct BasicMessage {
    var properties = BasicProperties()
    var body = Bytes("body")

    /// An envelope with these properties and this body.
    func envelope(format: MessageFormat = .amqp091) -> Bytes {
        var head = EnvelopeHead()
        Bytes("e").withUnsafeBytes { name in head.begin(exchange: name, routingKey: name, format: format) }
        properties.encoded().withUnsafeBytes { head.finish(properties: $0) }
        return body.withUnsafeBytes { head.message(body: $0) }
    }

    func converted() throws -> SectionList {
        var writer = ByteWriter()
        try envelope().withUnsafeBytes { buffer throws in
            MessageConversion.appendAMQP10(of: try MessageView(buffer), to: &writer)
        }
        return try SectionList(decoding: writer.take())
    }

    /// The encoding, with the headers sorted by name.
    var normalized: [[UInt8]] {
        var sorted = properties
        sorted.headers?.fields.sort { $0.name < $1.name }
        return [sorted.encoded().toArray(), body.toArray()]
    }
}

/// An AMQP 1.0 message.
struct SectionList {
    var sections: [(section: MessageSection, value: AMQP10Value)]

    init(_ sections: [(section: MessageSection, value: AMQP10Value)]) { self.sections = sections }

    init(decoding bytes: Bytes) throws {
        sections = try bytes.withUnsafeBytes { buffer throws in
            var (reader, sections) = (ByteReader(buffer), [(section: MessageSection, value: AMQP10Value)]())
            while !reader.isAtEnd {
                try reader.skip(2)
                guard let section = MessageSection(rawValue: try reader.read(UInt8.self)) else {
                    throw DecodingFailure.invalid("section")
                }
                sections.append((section, try reader.readAMQP10Value()))
            }
            return sections
        }
    }

    var encoded: Bytes {
        var writer = ByteWriter()
        for (section, value) in sections {
            writer.writeAMQP10Descriptor(section)
            writer.writeAMQP10(value)
        }
        return writer.take()
    }

    subscript(section: MessageSection, position: Int) -> AMQP10Value {
        guard case .list(let items)? = sections.first(where: { $0.section == section })?.value else { return .null }
        return position < items.count ? items[position] : .null
    }

    subscript(section: MessageSection, name: String) -> AMQP10Value? {
        guard case .map(let pairs)? = sections.first(where: { $0.section == section })?.value else { return nil }
        return pairs.first { $0.key.text == name }?.value
    }

    /// Stores the message and converts it. By default, the broker properties hold the message's TTL and user.
    func converted(brokerProperties: BasicProperties? = nil) throws -> BasicMessage {
        var defaultProperties = BasicProperties()
        if case .uint(let ttl) = self[.header, HeaderField.ttl.rawValue] { defaultProperties.expiration = String(ttl) }
        if case .binary(let user) = self[.properties, PropertyField.userID.rawValue] {
            defaultProperties[bytes: .userID] = user
        }
        let envelope = BasicMessage(properties: brokerProperties ?? defaultProperties, body: encoded).envelope(
            format: .amqp10)
        return try envelope.withUnsafeBytes { buffer throws in
            let converted = try MessageView(buffer).withAMQP091 { view in
                view.decodedProperties.map { BasicMessage(properties: $0, body: Bytes(copying: view.body)) }
            }
            guard let converted else { throw DecodingFailure.invalid("properties") }
            return converted
        }
    }

    /// The encoding of each section, without the route, trailing nulls, empty sections and the order of a map.
    var normalized: [[UInt8]] {
        func bytes(_ value: AMQP10Value) -> [UInt8] { SectionList([(.value, value)]).encoded.toArray() }
        return sections.compactMap { section, value in
            var value = value
            if section == .header || section == .properties, case .list(var items) = value {
                while items.last == .null { items.removeLast() }
                guard !items.isEmpty else { return nil }
                value = .list(items)
            } else if section != .value, case .map(var pairs) = value {
                if section == .messageAnnotations {
                    pairs.removeAll { $0.key.text == "x-exchange" || $0.key.text == "x-routing-key" }
                }
                guard !pairs.isEmpty else { return nil }
                value = .map(pairs.sorted { bytes($0.key).lexicographicallyPrecedes(bytes($1.key)) })
            }
            return [section.rawValue] + bytes(value)
        }
    }
}

/// Generates messages whose names and values often trigger the special cases of the conversion.
struct MessageGenerator {
    private static let names = [
        "a", "b", "é", "", "x-a", "x-b", "CC", "x-cc", "x-death", "x-opt-deaths", "x-basic-type", "x-exchange",
        "x-message-id", "x-opt-headers", "x-opt-amqp-subject", "x-opt-amqp-group-sequence", "timestamp_in_ms",
        "x-opt-rabbitmq-received-time",
    ]
    private static let texts = [
        "", "text", "é\0", "7", "007", "amqp-1.0", "/queues/q", "/queues/%41", "/exchanges/e/k",
        "urn:uuid:00112233-4455-6677-8899-aabbccddeeff", "urn:uuid:00112233-4455-6677-8899-AABBCCDDEEFF",
    ]
    private static let long = String(repeating: "x-long", count: 50)

    var random: SeededRandom

    private mutating func pick<Value>(_ values: [Value]) -> Value {
        values[Int(random.next(below: UInt64(values.count)))]
    }

    private mutating func randomList<Value>(_ limit: UInt64, _ make: (inout Self) -> Value) -> [Value] {
        (0..<random.next(below: limit + 1)).map { _ in make(&self) }
    }

    private mutating func bytes() -> Bytes { random.oneIn(4) ? Bytes([0xFF, 0]) : Bytes(pick(Self.texts)) }

    private mutating func number() -> UInt64 { random.oneIn(8) ? .max : random.next() >> random.next(below: 64) }

    // MARK: AMQP 0-9-1

    mutating func basicMessage() throws -> BasicMessage {
        var message = BasicMessage()
        let flags: [PropertyFlags] = [
            .contentType, .contentEncoding, .correlationID, .replyTo, .messageID, .type, .userID, .appID, .clusterID,
        ]
        for flag in flags where random.oneIn(4) { message.properties[bytes: flag] = bytes() }
        message.properties.deliveryMode = pick([nil, nil, 1, 1, 2, 2, 0, 3])
        message.properties.priority = pick([nil, 0, 4, 255])
        message.properties.expiration = pick([nil, nil, "0", "60000", "007", "4294967295"])
        message.properties.timestamp = random.oneIn(2) ? number() : nil
        if !random.oneIn(4) { message.properties.headers = try table(depth: 2) }
        message.body = random.oneIn(2) ? bytes() : SectionList(body()).encoded
        if random.oneIn(8) { message.properties.type = "amqp-1.0" }
        return message
    }

    private mutating func table(depth: Int) throws -> FieldTable {
        var fields: [FieldTable.Field] = []
        for _ in 0..<random.next(below: 5) {
            var field = FieldTable.Field(pick(Self.names + ["x-opt-basic-properties"]), .void)
            if random.oneIn(20) {
                // Only the decoder makes a name that is not UTF-8.
                field = try Bytes([0, 0, 0, 3, 1, 0xFF, 0x56]).withUnsafeBytes { buffer throws in
                    var reader = ByteReader(buffer)
                    return try reader.readFieldTable().fields[0]
                }
            }
            field.value = try fieldValue(depth: depth)
            fields.append(field)
        }
        return FieldTable(fields)
    }

    private mutating func fieldValue(depth: Int) throws -> FieldValue {
        if depth > 0 && random.oneIn(8) { return .table(try table(depth: depth - 1)) }
        if depth > 0 && random.oneIn(8) {
            return .array(try (0..<random.next(below: 3)).map { _ in try fieldValue(depth: depth - 1) })
        }
        let (bits, raw) = (number(), bytes())
        let word = UInt32(truncatingIfNeeded: bits)
        return pick([
            .void, .bool(bits & 1 == 0), .int8(Int8(truncatingIfNeeded: bits)), .uint8(UInt8(truncatingIfNeeded: bits)),
            .int16(Int16(truncatingIfNeeded: bits)), .uint16(UInt16(truncatingIfNeeded: bits)), .uint32(word),
            .int32(Int32(bitPattern: word)), .int64(Int64(bitPattern: bits)), .float(Float(bitPattern: word)),
            .double(Double(bitPattern: bits)), .decimal(scale: UInt8(truncatingIfNeeded: bits), value: word),
            .timestamp(bits), .bytes(raw), .longString(raw), .longString(raw), .array([.table(Self.death)]),
        ])
    }

    static let death: FieldTable = [
        "count": .int64(2), "reason": "expired", "queue": "q", "time": .timestamp(9), "exchange": "e",
        "routing-keys": .array(["k"]), "original-expiration": "50",
    ]

    // MARK: AMQP 1.0

    mutating func sectionList() -> SectionList {
        let header: [AMQP10Value] = [.boolean(random.oneIn(2)), pick([.null, .ubyte(4)]), pick([.null, .uint(0)])]
        var properties: [AMQP10Value] = (0...PropertyField.replyToGroupID.rawValue).map { _ in
            random.oneIn(2) ? .null : random.oneIn(2) ? .string(pick(Self.texts)) : value(depth: 0)
        }
        properties[PropertyField.userID.rawValue] = random.oneIn(2) ? .null : .binary(bytes())
        let head: [(section: MessageSection, value: AMQP10Value)] = [
            (.header, .list(header)), (.messageAnnotations, map(key: AMQP10Value.symbol, depth: 2)),
            (.properties, .list(properties)), (.applicationProperties, map(key: AMQP10Value.string, depth: 1)),
        ]
        let footer = random.oneIn(4) ? map(key: AMQP10Value.symbol, depth: 1) : .map([])
        return SectionList(head + body() + [(.footer, footer)])
    }

    private mutating func body() -> [(section: MessageSection, value: AMQP10Value)] {
        switch random.next(below: 5) {
        case 0: randomList(3) { (.data, .binary($0.bytes())) }
        case 1: randomList(2) { (.sequence, .list([$0.value(depth: 1)])) }
        case 2: [(.value, value(depth: 2))]
        case 3: [(.value, random.oneIn(2) ? .string(pick(Self.texts)) : .binary(bytes()))]
        default: [(.data, .binary(SectionList([(.value, .int(1))]).encoded))]
        }
    }

    private mutating func map(key: (String) -> AMQP10Value, depth: Int) -> AMQP10Value {
        var seen = Set<AMQP10Value>()
        let names = Self.names + [Self.long, "x-opt-amqp-sections", "x-opt-amqp-body"]
        let keys = randomList(4) { $0.random.oneIn(20) ? .ulong(1) : key($0.pick(names)) }
        return .map(keys.filter { seen.insert($0).inserted }.map { AMQP10Value.Pair($0, value(depth: depth)) })
    }

    private mutating func value(depth: Int) -> AMQP10Value {
        if depth > 0 && random.oneIn(3) {
            let inner = value(depth: depth - 1)
            // One entry, because the order within `x-opt-headers` is not kept.
            let map = AMQP10Value.map([AMQP10Value.Pair(pick([.string("a"), .symbol("b"), .int(1)]), inner)])
            return pick([
                .list([inner, .null]), .array([inner, inner]), map, .described(descriptor: .ulong(9), inner),
            ])
        }
        let (bits, raw, text) = (number(), bytes(), pick(Self.texts + [Self.long]))
        let (word, bits128) = (UInt32(truncatingIfNeeded: bits), AMQP10Value.Bits128(high: bits, low: 1))
        return pick([
            .null, .boolean(true), .ubyte(UInt8(truncatingIfNeeded: bits)), .ushort(UInt16(truncatingIfNeeded: bits)),
            .uint(word), .ulong(bits), .byte(Int8(truncatingIfNeeded: bits)), .short(Int16(truncatingIfNeeded: bits)),
            .int(Int32(bitPattern: word)), .long(Int64(bitPattern: bits)), .float(Float(bitPattern: word)),
            .double(Double(bitPattern: bits)), .decimal32(word), .decimal64(bits), .decimal128(bits128), .char(0xE9),
            .timestamp(Int64(bitPattern: bits)), .timestamp(5_000), .uuid(bits128), .binary(raw), .string(text),
            .symbol(text), .list([]), .map([]),
        ])
    }
}
