extension JSON {
    /// Encodes a value as `JSONEncoder` would, except for Foundation's types, and many times as fast. Whole numbers
    /// become integers.
    ///
    /// - Parameter members: if the value is an object, the only members that need to be encoded; nil for all.
    package init<Value: Encodable>(of value: Value, members: Set<String>? = nil) throws {
        // Comparing the types first is much faster than a cast that fails.
        func exactly<Plain>(_: Plain.Type) -> Plain? { Value.self == Plain.self ? value as? Plain : nil }
        if let json = exactly(JSON.self) {
            self = json.withWholeNumbers
        } else if let text = exactly(String.self) {
            self = .string(text)
        } else if let number = exactly(Int.self) {
            self = .integer(Int64(number))
        } else if let flag = exactly(Bool.self) {
            self = .bool(flag)
        } else if let number = exactly(Double.self) {
            self = JSON.number(number).withWholeNumbers
        } else {
            let builder = JSONBuilder(wanted: members)
            try value.encode(to: builder)
            self = builder.value
        }
    }
}

/// The encoder of one value.
private final class JSONBuilder: Encoder, SingleValueEncodingContainer {
    let wanted: Set<String>?
    /// Gives a nested container's value to its parent, once the container is released.
    private let store: ((JSON) -> Void)?
    private var single: JSON?
    var elements: [JSON]?
    var members: [String: JSON] = [:]

    init(wanted: Set<String>? = nil, store: ((JSON) -> Void)? = nil) {
        self.wanted = wanted
        self.store = store
    }

    deinit { store?(value) }

    var value: JSON { single ?? elements.map { .array($0) } ?? .object(members) }
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key>(keyedBy: Key.Type) -> KeyedEncodingContainer<Key> { .init(Members(builder: self)) }
    func singleValueContainer() -> any SingleValueEncodingContainer { self }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        if elements == nil { elements = [] }
        return Elements(builder: self)
    }

    func encodeNil() { single = .null }
    func encode(_ value: some Encodable) throws { single = try JSON(of: value, members: wanted) }
    func encode(_ value: Float) { single = JSON.number(Double(value)).withWholeNumbers }
    func encode(_ value: UInt64) { single = Int64(exactly: value).map { .integer($0) } ?? .unsigned(value) }
    func encode(_ value: UInt) { encode(UInt64(value)) }
    func encode(_ value: UInt32) { encode(UInt64(value)) }
    func encode(_ value: UInt16) { encode(UInt64(value)) }
    func encode(_ value: UInt8) { encode(UInt64(value)) }
    func encode(_ value: Int64) { single = .integer(value) }
    func encode(_ value: Int32) { encode(Int64(value)) }
    func encode(_ value: Int16) { encode(Int64(value)) }
    func encode(_ value: Int8) { encode(Int64(value)) }
}

private struct Members<Key: CodingKey>: KeyedEncodingContainerProtocol {
    let builder: JSONBuilder
    var codingPath: [any CodingKey] { [] }

    func encode(_ value: some Encodable, forKey key: Key) throws {
        let name = key.stringValue
        if builder.wanted?.contains(name) ?? true { builder.members[name] = try JSON(of: value) }
    }

    func encodeNil(forKey key: Key) { builder.members[key.stringValue] = .null }
    func superEncoder() -> any Encoder { JSONBuilder { builder.members["super"] = $0 } }
    func superEncoder(forKey key: Key) -> any Encoder { JSONBuilder { builder.members[key.stringValue] = $0 } }

    func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
        superEncoder(forKey: key).unkeyedContainer()
    }

    func nestedContainer<Nested>(keyedBy type: Nested.Type, forKey key: Key) -> KeyedEncodingContainer<Nested> {
        superEncoder(forKey: key).container(keyedBy: type)
    }
}

private struct Elements: UnkeyedEncodingContainer {
    let builder: JSONBuilder
    var codingPath: [any CodingKey] { [] }
    var count: Int { builder.elements?.count ?? 0 }

    func encode(_ value: some Encodable) throws { builder.elements?.append(try JSON(of: value)) }
    func encodeNil() { builder.elements?.append(.null) }
    func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { superEncoder().unkeyedContainer() }

    func nestedContainer<Nested>(keyedBy type: Nested.Type) -> KeyedEncodingContainer<Nested> {
        superEncoder().container(keyedBy: type)
    }

    func superEncoder() -> any Encoder {
        let index = count
        encodeNil()
        return JSONBuilder { builder.elements?[index] = $0 }
    }
}
