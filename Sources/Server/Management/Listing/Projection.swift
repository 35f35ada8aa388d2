/// Encodes only some fields of a value, so that sorting a list or selecting its columns need not encode all of it.
struct Projection<Value: Encodable>: Encodable {
    let value: Value
    let members: Set<String>

    func encode(to encoder: any Encoder) throws { try value.encode(to: MemberFilter(base: encoder, members: members)) }
}

/// Filters the top-level keys. Some fields outside `members` may still be encoded.
private struct MemberFilter: Encoder {
    let base: any Encoder
    let members: Set<String>

    var codingPath: [any CodingKey] { base.codingPath }
    var userInfo: [CodingUserInfoKey: Any] { base.userInfo }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        KeyedEncodingContainer(Members(base: base.container(keyedBy: type), members: members))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer { base.unkeyedContainer() }
    func singleValueContainer() -> any SingleValueEncodingContainer { base.singleValueContainer() }
}

private struct Members<Key: CodingKey>: KeyedEncodingContainerProtocol {
    var base: KeyedEncodingContainer<Key>
    let members: Set<String>

    var codingPath: [any CodingKey] { base.codingPath }

    mutating func encode(_ value: some Encodable, forKey key: Key) throws {
        if members.contains(key.stringValue) { try base.encode(value, forKey: key) }
    }

    mutating func encodeNil(forKey key: Key) throws { try base.encodeNil(forKey: key) }
    mutating func superEncoder() -> any Encoder { base.superEncoder() }
    mutating func superEncoder(forKey key: Key) -> any Encoder { base.superEncoder(forKey: key) }

    mutating func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
        base.nestedUnkeyedContainer(forKey: key)
    }

    mutating func nestedContainer<Nested>(keyedBy type: Nested.Type, forKey key: Key) -> KeyedEncodingContainer<Nested>
    {
        base.nestedContainer(keyedBy: type, forKey: key)
    }
}
