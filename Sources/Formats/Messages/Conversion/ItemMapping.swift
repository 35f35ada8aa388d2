import AMQP
import AMQP10
import Primitives

/// The headers and annotations that have a meaning in a conversion.
enum ConversionName {
    /// A header with encoded AMQP 1.0 sections, which hold the originals of what AMQP 0-9-1 cannot represent.
    static let sections = "x-opt-amqp-sections"
    /// A header that tells which sections the body had. See `BodyLayout`.
    static let body = "x-opt-amqp-body"
    /// An annotation with encoded AMQP 0-9-1 properties, which hold the originals of what AMQP 1.0 cannot represent.
    static let properties = "x-opt-basic-properties"
    /// An annotation for a message that had no delivery mode.
    static let noDeliveryMode = "x-opt-no-delivery-mode"
    /// An annotation with a map of the headers whose values application properties cannot have.
    static let compoundHeaders = "x-opt-headers"
    static let exchange = "x-exchange"
    static let routingKey = "x-routing-key"
    static let type = "x-basic-type"

    /// The annotations that a conversion to AMQP 1.0 adds, and a conversion to AMQP 0-9-1 removes.
    static func isAddedAnnotation(_ name: String?) -> Bool {
        name == exchange || name == routingKey || name == properties || name == noDeliveryMode
    }

    /// The headers that a conversion to AMQP 0-9-1 adds, and a conversion to AMQP 1.0 removes.
    static func isAddedHeader(_ name: String) -> Bool { name == sections || name == body }
}

/// RabbitMQ's mapping between single items of AMQP 0-9-1 and AMQP 1.0, with headers for the properties that it drops.
struct ItemMapping {
    /// The properties of AMQP 1.0 that have no counterpart.
    static let extraHeaders: [(field: PropertyField, name: String)] = [
        (.to, "x-opt-amqp-to"), (.subject, "x-opt-amqp-subject"),
        (.absoluteExpiryTime, "x-opt-amqp-absolute-expiry-time"), (.groupSequence, "x-opt-amqp-group-sequence"),
        (.replyToGroupID, "x-opt-amqp-reply-to-group-id"),
    ]

    /// Whether the property `type` is needed to mark an encoded body. The annotation `x-basic-type` is then a header.
    var isTypeTaken: Bool

    // MARK: To AMQP 0-9-1

    func amqp091(_ item: AMQP10Item) -> AMQP091Item? {
        if let field = item.propertyField { return Self.amqp091(field, item.value) }
        switch (item.headerField, item.value) {
        case (.durable?, .boolean(let isDurable)): return AMQP091Item(.deliveryMode, .uint8(isDurable ? 2 : 1))
        case (.priority?, .ubyte(let priority)): return AMQP091Item(.priority, .uint8(priority))
        case (.ttl?, .uint(let ttl)): return AMQP091Item(.expiration, .string(String(ttl)))
        default: break
        }
        guard item.location != .footer, let name = item.key.text, name.utf8.count <= 255,
            !ConversionName.isAddedHeader(name)
        else { return nil }
        guard item.location == .annotations else { return AMQP091Item(header: name, item.fieldValue) }
        switch name {
        case ConversionName.type where !isTypeTaken: return AMQP091Item(.type, text: item.value.textOrBinary)
        case "x-cc": return AMQP091Item(header: "CC", item.fieldValue)
        case Deaths.annotation:
            if let deaths = Deaths.headerValue(of: item.value) { return AMQP091Item(header: Deaths.header, deaths) }
        case "x-opt-rabbitmq-received-time":
            if case .timestamp(let time) = item.value { return AMQP091Item(header: "timestamp_in_ms", .int64(time)) }
        default: break
        }
        return name.utf8.starts(with: "x-".utf8) ? AMQP091Item(header: name, item.fieldValue) : nil
    }

    private static func amqp091(_ field: PropertyField, _ value: AMQP10Value) -> AMQP091Item? {
        switch (field, value) {
        case (.messageID, _): identifier(value, .messageID, orHeader: "x-message-id")
        case (.correlationID, _): identifier(value, .correlationID, orHeader: "x-correlation-id")
        case (.userID, _): AMQP091Item(.userID, text: value.textOrBinary)
        case (.contentType, _): AMQP091Item(.contentType, text: value.textOrBinary)
        case (.contentEncoding, _): AMQP091Item(.contentEncoding, text: value.textOrBinary)
        case (.groupID, _): AMQP091Item(.appID, text: value.textOrBinary)
        case (.replyTo, _): AMQP091Item(.replyTo, text: value.text.map { ReplyAddress.queueName(of: $0) })
        case (.creationTime, .timestamp): AMQP091Item(.timestamp, FieldValue(value))
        case (.absoluteExpiryTime, .timestamp(let milliseconds)): extraHeader(field, .int64(milliseconds))
        default: extraHeader(field, FieldValue(value))
        }
    }

    private static func extraHeader(_ field: PropertyField, _ value: FieldValue) -> AMQP091Item? {
        extraHeaders.first { $0.field == field }.map { AMQP091Item(header: $0.name, value) }
    }

    /// An ID that does not fit a short string becomes a header.
    private static func identifier(_ id: AMQP10Value, _ property: PropertyFlags, orHeader name: String) -> AMQP091Item {
        switch id {
        case .ulong(let number): AMQP091Item(property, .string(String(number)))
        case .uuid(let bits): AMQP091Item(property, .string(bits.urn))
        case .string(let text) where text.utf8.count <= 255: AMQP091Item(property, .string(text))
        default: AMQP091Item(header: name, FieldValue(id))
        }
    }

    // MARK: To AMQP 1.0

    func amqp10(_ item: AMQP091Item) -> AMQP10Item? {
        let value = item.fieldValue
        switch item.property {
        case .headers: return item.hasTextName ? Self.amqp10(header: item.field.name, value) : nil
        case .deliveryMode: return AMQP10Item(header: .durable, .boolean(value.integer == 2))
        case .priority: return AMQP10Item(header: .priority, AMQP10Value(value))
        case .expiration: return value.text.flatMap { UInt32($0) }.map { AMQP10Item(header: .ttl, .uint($0)) }
        case .messageID: return AMQP10Item(property: .messageID, Self.identifier(value))
        case .correlationID: return AMQP10Item(property: .correlationID, Self.identifier(value))
        case .userID: return value.longString.map { AMQP10Item(property: .userID, .binary($0)) }
        case .contentType: return value.text.map { AMQP10Item(property: .contentType, .symbol($0)) }
        case .contentEncoding: return value.text.map { AMQP10Item(property: .contentEncoding, .symbol($0)) }
        case .appID: return value.text.map { AMQP10Item(property: .groupID, .string($0)) }
        case .timestamp: return AMQP10Item(property: .creationTime, AMQP10Value(value))
        case .type: return AMQP10Item(annotation: ConversionName.type, AMQP10Value(value))
        case .replyTo:
            let address = value.longString?.withUnsafeBytes { name in
                ReplyAddress.withAddress(ofQueue: name) { String(decoding: $0, as: UTF8.self) }
            }
            return address.map { AMQP10Item(property: .replyTo, .string($0)) }
        default: return nil
        }
    }

    private static func identifier(_ text: FieldValue) -> AMQP10Value {
        let uuid = text.longString?.withUnsafeBytes { AMQP10Value.Bits128(urn: $0) }
        return uuid.map { .uuid($0) } ?? AMQP10Value(text)
    }

    private static func amqp10(header name: String, _ value: FieldValue) -> AMQP10Item? {
        // The section and the map of `x-opt-headers` take two levels.
        let depth = value.depth
        guard !ConversionName.isAddedAnnotation(name), name != ConversionName.compoundHeaders,
            depth <= AMQP10Value.maximumDepth - 2
        else { return nil }
        if let field = extraHeaders.first(where: { $0.name == name })?.field, let value = property(field, value) {
            return AMQP10Item(property: field, value)
        }
        if name == Deaths.header, let deaths = Deaths.annotationValue(of: value) {
            return AMQP10Item(annotation: Deaths.annotation, deaths)
        }
        if name == "CC" { return AMQP10Item(annotation: "x-cc", AMQP10Value(value)) }
        if name.utf8.starts(with: "x-".utf8) { return AMQP10Item(annotation: name, AMQP10Value(value)) }
        return AMQP10Item(depth == 0 ? .applicationProperties : .compoundHeaders, .string(name), AMQP10Value(value))
    }

    /// The value of one of `extraHeaders`; nil if it has the wrong type. STOMP and MQTT clients send numbers as text.
    private static func property(_ field: PropertyField, _ value: FieldValue) -> AMQP10Value? {
        let number = value.integer ?? value.text.flatMap { Int64($0) }
        switch field {
        case .absoluteExpiryTime: return number.map { .timestamp($0) }
        case .groupSequence: return number.flatMap { UInt32(exactly: $0) }.map { .uint($0) }
        default: return value.text.map { .string($0) }
        }
    }
}

extension AMQP10Value {
    var textOrBinary: Bytes? {
        if case .binary(let bytes) = self { return bytes }
        return text.map { Bytes($0) }
    }
}

extension FieldValue {
    /// The nesting depth of tables and arrays; 0 for a simple value.
    fileprivate var depth: Int {
        switch self {
        case .array(let values): 1 + values.reduce(0) { max($0, $1.depth) }
        case .table(let table): 1 + table.fields.reduce(0) { max($0, $1.value.depth) }
        default: 0
        }
    }
}
