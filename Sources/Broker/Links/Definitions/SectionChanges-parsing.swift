import AMQP10
import Primitives
import Topology

extension SectionChanges {
    private static let propertyNames: [(String, PropertyField)] = [
        ("message_id", .messageID), ("user_id", .userID), ("to", .to), ("subject", .subject), ("reply_to", .replyTo),
        ("correlation_id", .correlationID), ("content_type", .contentType), ("content_encoding", .contentEncoding),
        ("absolute_expiry_time", .absoluteExpiryTime), ("creation_time", .creationTime), ("group_id", .groupID),
        ("group_sequence", .groupSequence), ("reply_to_group_id", .replyToGroupID),
    ]

    /// Reads the keys of a shovel's definition that change messages for an AMQP 1.0 target.
    init(_ shovel: DefinitionFields) throws(InvalidDefinition) {
        self.init()
        annotations = try Self.pairs(shovel, key: "dest-message-annotations", name: AMQP10Value.symbol)
        // A broker must refuse an annotation outside the namespace for extensions.
        guard annotations.allSatisfy({ $0.key.text?.hasPrefix("x-") == true }) else {
            throw InvalidDefinition("the keys of 'dest-message-annotations' must begin with x-")
        }
        applicationProperties = try Self.pairs(shovel, key: "dest-application-properties", name: AMQP10Value.string)
        guard let value = shovel["dest-properties"] else { return }
        let fields = try DefinitionFields(value, of: "'dest-properties'", keys: Set(Self.propertyNames.map(\.0)))
        for (name, field) in Self.propertyNames {
            switch field {
            case .absoluteExpiryTime, .creationTime:
                properties[field] = try fields.count(name).map { .timestamp(Int64(clamping: $0)) }
            case .groupSequence: properties[field] = try fields.count(name).map { .uint(UInt32(clamping: $0)) }
            case .userID: properties[field] = try fields.name(name).map { .binary(Bytes($0)) }
            case .contentType, .contentEncoding: properties[field] = try fields.name(name).map { .symbol($0) }
            default: properties[field] = try fields.name(name).map { .string($0) }
            }
        }
    }

    private static func pairs(
        _ shovel: DefinitionFields, key: String, name: (String) -> AMQP10Value
    ) throws(InvalidDefinition) -> [AMQP10Value.Pair] {
        guard let value = shovel[key] else { return [] }
        let invalidValueError = InvalidDefinition(
            "'\(key)' must be an object whose values are strings, numbers or booleans")
        guard let table = value.asTable else { throw invalidValueError }
        var pairs: [AMQP10Value.Pair] = []
        for field in table.fields {
            let value: AMQP10Value
            switch field.value {
            case .string(let text): value = .string(text)
            case .int(let number): value = .long(number)
            case .double(let bits) where !Double(bitPattern: bits).isNaN: value = .double(Double(bitPattern: bits))
            case .bool(let flag): value = .boolean(flag)
            default: throw invalidValueError
            }
            pairs.append(AMQP10Value.Pair(name(field.name), value))
        }
        return pairs
    }
}
