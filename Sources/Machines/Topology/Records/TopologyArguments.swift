import Primitives

/// The arguments of a queue, exchange or binding: named values, sorted by name, no name twice (the first wins, as a
/// lookup in RabbitMQ's field tables does), so that equality does not depend on the order a client wrote them in.
package struct TopologyArguments: Hashable, Sendable {
    package struct Field: Hashable, Sendable {
        /// At most 255 bytes.
        package let name: String
        package let value: TopologyValue

        package static func == (a: Field, b: Field) -> Bool { a.name.hasSameBytes(as: b.name) && a.value == b.value }
    }

    /// Sorted by the bytes of the name.
    package let fields: [Field]

    package init() { fields = [] }

    /// Sorts the fields and keeps the first of each name.
    package init(_ fields: [(String, TopologyValue)]) {
        let sorted = fields.enumerated().sorted { a, b in
            a.element.0.hasSameBytes(as: b.element.0)
                ? a.offset < b.offset : a.element.0.precedesInBytes(b.element.0)
        }
        var unique: [Field] = []
        unique.reserveCapacity(sorted.count)
        for (_, field) in sorted {
            if let last = unique.last, last.name.hasSameBytes(as: field.0) { continue }
            unique.append(Field(name: field.0, value: field.1))
        }
        self.fields = unique
    }

    package var isEmpty: Bool { fields.isEmpty }

    /// Why the arguments cannot be stored in the metadata; nil if they can.
    package var problem: String? {
        fields.allSatisfy { $0.value.isNested(within: TopologyLimit.depth) }
            ? nil : "arguments are nested more than \(TopologyLimit.depth) levels deep"
    }

    /// Returns the arguments with one of them added or replaced, or removed if `value` is nil.
    package func setting(_ name: String, to value: TopologyValue?) -> TopologyArguments {
        var changed = fields.filter { !$0.name.hasSameBytes(as: name) }.map { ($0.name, $0.value) }
        if let value { changed.append((name, value)) }
        return TopologyArguments(changed)
    }

    /// The value of `name`, by binary search.
    package subscript(name: String) -> TopologyValue? {
        let index = fields.indices.partitioningIndex { !fields[$0].name.precedesInBytes(name) }
        return index < fields.count && fields[index].name.hasSameBytes(as: name) ? fields[index].value : nil
    }
}

extension TopologyArguments: ExpressibleByDictionaryLiteral {
    package init(dictionaryLiteral elements: (String, TopologyValue)...) { self.init(elements) }
}

extension TopologyValue {
    fileprivate func isNested(within levels: Int) -> Bool {
        guard levels >= 0 else { return false }
        return switch self {
        case .void, .bool, .int, .double, .timestamp, .string, .bytes: true
        case .list(let values): values.allSatisfy { $0.isNested(within: levels - 1) }
        case .table(let table): table.fields.allSatisfy { $0.value.isNested(within: levels - 1) }
        }
    }
}
