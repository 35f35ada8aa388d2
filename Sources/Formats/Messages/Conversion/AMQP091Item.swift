import AMQP
import Primitives

struct AMQP091Item: MessageItem {
    private static let stringProperties: [PropertyFlags] = [
        .contentType, .contentEncoding, .correlationID, .replyTo, .expiration, .messageID, .type, .userID, .appID,
        .clusterID,
    ]

    /// `.headers` for a header.
    let property: PropertyFlags
    /// A property is stored as a field with an empty name. A string property's value is a long string.
    let field: FieldTable.Field

    init(_ property: PropertyFlags, _ value: FieldValue) {
        self.property = property
        field = FieldTable.Field("", value)
    }

    init(header: FieldTable.Field) {
        property = .headers
        field = header
    }

    init(header name: String, _ value: FieldValue) { self.init(header: FieldTable.Field(name, value)) }

    /// Nil for more than 255 bytes.
    init?(_ property: PropertyFlags, text: Bytes?) {
        guard let text, text.count <= 255 else { return nil }
        self.init(property, .longString(text))
    }

    var fieldValue: FieldValue { field.value }

    var slot: Bytes {
        Bytes { writer in
            writer.write(property.rawValue)
            writer.writeFieldTable(FieldTable([nameOnly]))
        }
    }

    /// Whether the header's name is UTF-8. A field keeps the bytes of any other name beside the repaired text.
    var hasTextName: Bool { nameOnly == FieldTable.Field(field.name, .void) }

    private var nameOnly: FieldTable.Field {
        var copy = field
        copy.value = .void
        return copy
    }

    func isIdentical(to other: AMQP091Item) -> Bool {
        // Also compare encodings, because NaN is not equal to itself.
        property == other.property && (field == other.field || encoded == other.encoded)
    }

    private var encoded: Bytes { Bytes { $0.writeFieldTable(FieldTable([field])) } }

    /// The properties, followed by the headers.
    static func items(of properties: BasicProperties) -> [AMQP091Item] {
        let flags = properties.flags
        var items = stringProperties.filter { flags.contains($0) }.compactMap {
            AMQP091Item($0, text: properties[bytes: $0])
        }
        if let mode = properties.deliveryMode { items.append(AMQP091Item(.deliveryMode, .uint8(mode))) }
        if let priority = properties.priority { items.append(AMQP091Item(.priority, .uint8(priority))) }
        if let seconds = properties.timestamp { items.append(AMQP091Item(.timestamp, .timestamp(seconds))) }
        return items + (properties.headers?.fields ?? []).map { AMQP091Item(header: $0) }
    }
}

extension BasicProperties {
    init(_ items: [AMQP091Item]) {
        self.init()
        var fields: [FieldTable.Field] = []
        for item in items {
            switch (item.property, item.fieldValue) {
            case (.headers, _): fields.append(item.field)
            case (.deliveryMode, .uint8(let mode)): deliveryMode = mode
            case (.priority, .uint8(let number)): priority = number
            case (.timestamp, .timestamp(let seconds)): timestamp = seconds
            default: self[bytes: item.property] = item.fieldValue.longString
            }
        }
        if !fields.isEmpty { headers = FieldTable(fields) }
    }

    /// Replaces all headers of this name.
    mutating func setHeader(_ name: String, _ value: FieldValue) {
        if headers == nil { headers = FieldTable() }
        headers?[name] = nil
        headers?[name] = value
    }
}
