package import AMQP
package import Topology

extension TopologyArguments {
    package init(_ table: FieldTable) { self.init(table.fields.map { ($0.name, TopologyValue($0.value)) }) }
}

extension TopologyValue {
    /// Converts an AMQP field to the normalized form that routing and equivalence checks use.
    package init(_ field: FieldValue) {
        switch field {
        case .bool(let value): self = .bool(value)
        case .int8, .uint8, .int16, .uint16, .int32, .uint32, .int64: self = .int(field.integer ?? 0)
        case .float(let value): self = .double(bits: Double(value).bitPattern)
        case .double(let value): self = .double(bits: value.bitPattern)
        case .decimal(let scale, let value): self = .list([.int(Int64(scale)), .int(Int64(value))])
        case .string(let text): self = .string(text)
        case .illFormedString(let bytes), .bytes(let bytes): self = .bytes(bytes)
        case .array(let values): self = .list(values.map { TopologyValue($0) })
        case .timestamp(let value): self = .timestamp(value)
        case .table(let table): self = .table(TopologyArguments(table))
        case .void: self = .void
        }
    }
}
