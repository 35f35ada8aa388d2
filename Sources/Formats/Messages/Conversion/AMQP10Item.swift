import AMQP
import AMQP10
import Primitives

/// A field of a list section or an entry of a map section of an AMQP 1.0 message.
struct AMQP10Item: MessageItem {
    enum Location: UInt8, CaseIterable {
        case header, properties, applicationProperties, annotations, footer
        /// The map in the annotation `x-opt-headers`.
        case compoundHeaders
    }

    let location: Location
    /// For a list section, the position as a `ubyte`.
    let key: AMQP10Value
    let value: AMQP10Value

    init(_ location: Location, _ key: AMQP10Value, _ value: AMQP10Value) {
        self.location = location
        self.key = key
        self.value = value
    }

    init(header field: HeaderField, _ value: AMQP10Value) { self.init(.header, .ubyte(UInt8(field.rawValue)), value) }

    init(property field: PropertyField, _ value: AMQP10Value) {
        self.init(.properties, .ubyte(UInt8(field.rawValue)), value)
    }

    init(annotation name: String, _ value: AMQP10Value) { self.init(.annotations, .symbol(name), value) }

    var headerField: HeaderField? { location == .header ? position.flatMap { HeaderField(rawValue: $0) } : nil }
    var propertyField: PropertyField? {
        location == .properties ? position.flatMap { PropertyField(rawValue: $0) } : nil
    }
    var annotationName: String? { location == .annotations ? key.text : nil }
    var fieldValue: FieldValue { FieldValue(value) }

    /// The optimizer of Swift 6.3 crashes on a pattern match of `key` that is inlined into a loop.
    fileprivate var position: Int? { key.integer.map { Int($0) } }

    var slot: Bytes {
        Bytes { writer in
            writer.write(location.rawValue)
            writer.writeAMQP10(key)
        }
    }

    func isIdentical(to other: AMQP10Item) -> Bool {
        guard location == other.location, key == other.key else { return false }
        // Also compare encodings, because NaN is not equal to itself.
        return value == other.value || Bytes { $0.writeAMQP10(value) } == Bytes { $0.writeAMQP10(other.value) }
    }

    /// The items of all sections except for the header. A footer that cannot be decoded is left out.
    static func items(of message: AMQP10Message) -> [AMQP10Item] {
        var items: [AMQP10Item] = []
        for field in (0...PropertyField.replyToGroupID.rawValue).compactMap({ PropertyField(rawValue: $0) })
        where message[field] != .null {
            items.append(AMQP10Item(property: field, message[field]))
        }
        items += message.applicationProperties.map { AMQP10Item(.applicationProperties, $0.key, $0.value) }
        var annotations: [AMQP10Item] = []
        for pair in message.annotations {
            if pair.key == .symbol(ConversionName.compoundHeaders), case .map(let pairs) = pair.value, !pairs.isEmpty {
                items += pairs.map { AMQP10Item(.compoundHeaders, $0.key, $0.value) }
            } else {
                annotations.append(AMQP10Item(.annotations, pair.key, pair.value))
            }
        }
        items += annotations
        if var reader = message.footer.map({ ByteReader($0) }), case .map(let pairs)? = try? reader.readAMQP10Value() {
            items += pairs.map { AMQP10Item(.footer, $0.key, $0.value) }
        }
        return withinLimits(items)
    }

    /// Leaves out the items with which a section would have more values than the decoder accepts.
    fileprivate static func withinLimits(_ items: [AMQP10Item]) -> [AMQP10Item] {
        // The reserve is for the section itself, and for the annotations that the broker adds.
        var budgets = Location.allCases.map { _ in AMQP10Value.maximumCount - 1_024 }
        return items.filter { item in
            let index = Int((item.location == .compoundHeaders ? .annotations : item.location).rawValue)
            let weight = item.key.weight() + item.value.weight()
            guard weight <= budgets[index] else { return false }
            budgets[index] -= weight
            return true
        }
    }
}

struct AMQP10Sections {
    private var items: [AMQP10Item.Location: [AMQP10Item]] = [:]

    /// The keys of a map must be unique, so only the first item of a slot is kept.
    init(_ items: [AMQP10Item]) {
        var slots = Set<Bytes>()
        for item in AMQP10Item.withinLimits(items) where slots.insert(item.slot).inserted {
            self.items[item.location, default: []].append(item)
        }
        guard self.items[.compoundHeaders] != nil else { return }
        let table = AMQP10Item(annotation: ConversionName.compoundHeaders, map(.compoundHeaders))
        self.items[.annotations] = (self.items[.annotations] ?? []).filter { $0.key != table.key } + [table]
    }

    /// Appends the sections that precede the body and are not empty.
    func appendHead(to writer: inout ByteWriter) {
        append(.header, .header, list(.header), to: &writer)
        append(.annotations, .messageAnnotations, map(.annotations), to: &writer)
        append(.properties, .properties, list(.properties), to: &writer)
        append(.applicationProperties, .applicationProperties, map(.applicationProperties), to: &writer)
    }

    func appendFooter(to writer: inout ByteWriter) { append(.footer, .footer, map(.footer), to: &writer) }

    private func append(
        _ location: AMQP10Item.Location, _ section: MessageSection, _ value: AMQP10Value, to writer: inout ByteWriter
    ) {
        guard items[location] != nil else { return }
        writer.writeAMQP10Descriptor(section)
        writer.writeAMQP10(value)
    }

    private func map(_ location: AMQP10Item.Location) -> AMQP10Value {
        .map((items[location] ?? []).map { AMQP10Value.Pair($0.key, $0.value) })
    }

    private func list(_ location: AMQP10Item.Location) -> AMQP10Value {
        var values: [AMQP10Value] = []
        for item in items[location] ?? [] {
            guard let position = item.position else { continue }
            while values.count <= position { values.append(.null) }
            values[position] = item.value
        }
        return .list(values)
    }
}

extension AMQP10Value {
    /// The number of values within this one. The elements of an array share one encoded descriptor, but each has to be
    /// compared when the array is encoded, so a descriptor also counts by its length.
    fileprivate func weight(isDescriptor: Bool = false) -> Int {
        switch self {
        case .list(let values), .array(let values): values.reduce(1) { $0 + $1.weight(isDescriptor: isDescriptor) }
        case .map(let pairs):
            pairs.reduce(1) { sum, pair in
                sum + pair.key.weight(isDescriptor: isDescriptor) + pair.value.weight(isDescriptor: isDescriptor)
            }
        case .described(let descriptor, let value):
            1 + descriptor.weight(isDescriptor: true) + value.weight(isDescriptor: isDescriptor)
        case .binary(let bytes) where isDescriptor: 1 + bytes.count / 64
        case .string(let text) where isDescriptor, .symbol(let text) where isDescriptor: 1 + text.utf8.count / 64
        default: 1
        }
    }
}
