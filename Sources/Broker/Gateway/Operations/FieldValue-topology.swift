package import AMQP
package import Primitives
package import Topology

extension FieldTable {
    package init(_ arguments: TopologyArguments) {
        self.init(arguments.fields.map { Field($0.name, FieldValue($0.value)) })
    }
}

extension FieldValue {
    /// The stored value as an AMQP field. Integers become 64 bits wide, as RabbitMQ converts those of JSON.
    package init(_ value: TopologyValue) {
        switch value {
        case .void: self = .void
        case .bool(let value): self = .bool(value)
        case .int(let value): self = .int64(value)
        case .double(let bits): self = .double(Double(bitPattern: bits))
        case .timestamp(let seconds): self = .timestamp(seconds)
        case .string(let text): self = .string(text)
        case .bytes(let bytes): self = .bytes(bytes)
        case .list(let values): self = .array(values.map { FieldValue($0) })
        case .table(let table): self = .table(FieldTable(table))
        }
    }
}

extension FieldValue {
    /// The routing keys that a header `CC` or `BCC` names.
    package var keys: [Bytes] {
        guard case .array(let values) = self else { return [] }
        return values.compactMap(\.longString)
    }

    package func isDeath(in queue: String) -> Bool {
        table?["queue"]?.text?.utf8.elementsEqual(queue.utf8) ?? false
    }
}
