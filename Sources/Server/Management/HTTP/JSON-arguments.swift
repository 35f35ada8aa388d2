package import AMQP
import Gateway
import ManagementFormat
import Primitives
package import Topology

extension JSON {
    /// Converts arguments to RabbitMQ's JSON. Binary values become strings, even if they are not valid UTF-8.
    package init(_ arguments: TopologyArguments) {
        self = .object(Dictionary(arguments.fields.map { ($0.name, JSON($0.value)) }) { first, _ in first })
    }

    package init(_ value: TopologyValue) {
        switch value {
        case .void: self = .null
        case .bool(let value): self = .bool(value)
        case .int(let value): self = .integer(value)
        case .double(let bits): self = .number(Double(bitPattern: bits))
        case .timestamp(let seconds): self = .integer(Int64(clamping: seconds))
        case .string(let text): self = .string(text)
        case .bytes(let bytes): self = .string(String(decoding: bytes))
        case .list(let values): self = .array(values.map { JSON($0) })
        case .table(let table): self = JSON(table)
        }
    }

    /// A client's properties as RabbitMQ shows them.
    package init(_ table: FieldTable) {
        self = .object(Dictionary(table.fields.map { ($0.name, JSON($0.value)) }) { first, _ in first })
    }

    package init(_ value: FieldValue) {
        switch value {
        case .bool(let value): self = .bool(value)
        case .int8, .uint8, .int16, .uint16, .int32, .uint32, .int64: self = .integer(value.integer ?? 0)
        case .float(let value): self = .number(Double(value))
        case .double(let value): self = .number(value)
        case .decimal(let scale, let value): self = .number(JSON.decimal(value, scale: scale))
        case .string(let text): self = .string(text)
        case .illFormedString(let bytes), .bytes(let bytes): self = .string(String(decoding: bytes))
        case .array(let values): self = .array(values.map { JSON($0) })
        case .timestamp(let seconds): self = .integer(Int64(clamping: seconds))
        case .table(let table): self = JSON(table)
        case .void: self = .null
        }
    }

    private static func decimal(_ value: UInt32, scale: UInt8) -> Double {
        // Dividing only once avoids accumulating rounding errors.
        Double(value) / (0..<scale).reduce(1.0) { power, _ in power * 10 }
    }

    /// Converts a JSON object to a field table sorted by name; nil for other values. As in RabbitMQ, null and `[]` also
    /// mean an empty table, because PHP and Erlang encode it that way.
    package var fieldTable: FieldTable? {
        if self == .null || self == [] { return FieldTable() }
        guard case .object(let members) = self else { return nil }
        return FieldTable(members.sorted { $0.key < $1.key }.map { FieldTable.Field($0.key, $0.value.fieldValue) })
    }

    /// Whether all object keys fit AMQP's 255 bytes. Encoding would truncate longer ones.
    var hasValidKeyLengths: Bool {
        switch self {
        case .object(let members): members.allSatisfy { $0.key.utf8.count <= 255 && $0.value.hasValidKeyLengths }
        case .array(let elements): elements.allSatisfy(\.hasValidKeyLengths)
        default: true
        }
    }

    var topologyValue: TopologyValue { TopologyValue(fieldValue) }

    private var fieldValue: FieldValue {
        switch self {
        case .null: .void
        case .bool(let value): .bool(value)
        case .integer(let value): .int64(value)
        case .unsigned(let value): .double(Double(value))
        case .number(let value): .double(value)
        case .string(let text): .string(text)
        case .array(let elements): .array(elements.map(\.fieldValue))
        case .object: .table(fieldTable ?? FieldTable())
        }
    }
}
