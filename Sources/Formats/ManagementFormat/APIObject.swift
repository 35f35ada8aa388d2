/// An object of the HTTP API that the server encodes and the command line decodes.
///
/// Decoding never fails, because the node may run any release. An optional field that is missing or null is nil. Any
/// other missing string, flag or list is empty or false. A missing number is never read as 0, so declare it optional.
package protocol APIObject: Codable, Sendable {
    init()
}

extension APIObject {
    package init(json: JSON) { self = (try? json.decode(Self.self)) ?? Self() }
}

extension JSON {
    /// Reads a missing string, flag or list as ``APIObject`` does, and throws if a required number is missing.
    package func decode<Value: Decodable>(_: Value.Type, named name: String = "") throws -> Value {
        if Value.self == JSON.self, let value = self as? Value { return value }
        if Value.self == String.self, let value = text as? Value { return value }
        if Value.self == Bool.self, let value = (bool == true) as? Value { return value }
        if let list = Value.self as? any DecodableList.Type, let value = try list.init(json: self) as? Value {
            return value
        }
        guard let number = Value.self as? any BinaryInteger.Type else { return try Value(from: Object(json: self)) }
        if let integer, let value = number.init(exactly: integer) as? Value { return value }
        throw Unreadable(description: "the number '\(name)' is missing")
    }
}

private struct Unreadable: Error, CustomStringConvertible { var description = "a value cannot be read" }

private protocol DecodableList { init(json: JSON) throws }

extension Array: DecodableList where Element: Decodable {
    fileprivate init(json: JSON) throws {
        let isSkippable = Element.self == ListenerView.self
        self = try (json.array ?? []).compactMap {
            isSkippable ? try? $0.decode(Element.self) : try $0.decode(Element.self)
        }
    }
}

private struct Object: Decoder {
    let json: JSON
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key>(keyedBy: Key.Type) -> KeyedDecodingContainer<Key> { .init(Fields<Key>(json: json)) }
    func unkeyedContainer() throws -> any UnkeyedDecodingContainer { throw Unreadable() }
    func singleValueContainer() throws -> any SingleValueDecodingContainer { throw Unreadable() }
}

private struct Fields<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let json: JSON
    var codingPath: [any CodingKey] { [] }
    var allKeys: [Key] { if case .object(let all) = json { all.keys.compactMap(Key.init(stringValue:)) } else { [] } }

    private func value(_ key: Key) -> JSON { json[key.stringValue] ?? .null }
    func contains(_ key: Key) -> Bool { json[key.stringValue] != nil }
    func decodeNil(forKey key: Key) -> Bool { value(key) == .null }
    func decode<T: Decodable>(_ type: T.Type, forKey key: Key) throws -> T {
        try value(key).decode(type, named: key.stringValue)
    }
    // A value that is not a number in range is unknown, and does not make the other fields unreadable.
    func decodeIfPresent(_ type: Int.Type, forKey key: Key) -> Int? { try? decode(type, forKey: key) }
    func decodeIfPresent(_ type: Int64.Type, forKey key: Key) -> Int64? { try? decode(type, forKey: key) }
    func decodeIfPresent(_ type: UInt16.Type, forKey key: Key) -> UInt16? { try? decode(type, forKey: key) }
    func decodeIfPresent(_ type: UInt64.Type, forKey key: Key) -> UInt64? { try? decode(type, forKey: key) }

    func nestedContainer<K>(keyedBy: K.Type, forKey: Key) throws -> KeyedDecodingContainer<K> { throw Unreadable() }
    func nestedUnkeyedContainer(forKey: Key) throws -> any UnkeyedDecodingContainer { throw Unreadable() }
    func superDecoder() throws -> any Decoder { throw Unreadable() }
    func superDecoder(forKey: Key) throws -> any Decoder { throw Unreadable() }
}
