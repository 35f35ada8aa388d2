import AMQP
import Gateway
import Primitives
import Topology

/// Reads the keys of a definition with their types checked.
///
/// A key whose value is null counts as absent. Numbers and booleans may be text, as forms and some tools send them.
struct DefinitionFields {
    private let table: TopologyArguments

    /// - Parameter subject: what the value is, for error messages.
    /// - Throws: if the value is not a table or has a key that is not among `keys`.
    init(_ value: TopologyValue, of subject: String, keys: Set<String>) throws(InvalidDefinition) {
        guard let table = value.asTable else { throw InvalidDefinition("\(subject) must be an object") }
        if let unknownKey = table.fields.first(where: { !keys.contains($0.name) })?.name {
            // A misplaced quote can turn a URI into a key.
            let isSafeToShow = unknownKey.utf8.count <= 64 && unknownKey.isAlphanumeric(or: "-_.")
            throw InvalidDefinition("\(subject) has an unknown key" + (isSafeToShow ? " '\(unknownKey)'" : ""))
        }
        self.table = table
    }

    subscript(key: String) -> TopologyValue? { table[key].flatMap { $0 == .void ? nil : $0 } }

    /// Whether a key is absent, or has the empty value that a form sends for an unused field.
    func isBlank(_ key: String) -> Bool {
        self[key].map { $0 == .string("") || $0.asTable?.fields.isEmpty == true } ?? true
    }

    /// The name under which a renamed key is present. The current name wins.
    func key(_ current: String, formerly old: String) -> String {
        self[current] == nil && self[old] != nil ? old : current
    }

    func uris(_ key: String, isAMQP10: Bool = false) throws(InvalidDefinition) -> [LinkURI] {
        guard let value = self[key] else { throw InvalidDefinition("'\(key)' is required") }
        return try LinkURI.list(value, key: key, isAMQP10: isAMQP10)
    }

    /// Text that fits into an AMQP short string.
    func name(_ key: String) throws(InvalidDefinition) -> String? {
        switch self[key] {
        case nil: return nil
        case .string(let text)? where text.utf8.count <= 255: return text
        default: throw InvalidDefinition("'\(key)' must be a string of at most 255 bytes")
        }
    }

    func choice(_ key: String, among choices: [String]) throws(InvalidDefinition) -> String? {
        switch self[key] {
        case nil: return nil
        case .string(let text)? where choices.contains(text): return text
        default: throw InvalidDefinition("'\(key)' must be one of \(choices.joined(separator: ", "))")
        }
    }

    func flag(_ key: String) throws(InvalidDefinition) -> Bool? {
        switch self[key] {
        case nil: return nil
        case .bool(let value)?: return value
        case .string("true")?: return true
        case .string("false")?: return false
        default: throw InvalidDefinition("'\(key)' must be true or false")
        }
    }

    /// A whole number that is not negative.
    func count(_ key: String) throws(InvalidDefinition) -> UInt64? {
        guard let value = self[key] else { return nil }
        guard let count = value.asCount else { throw InvalidDefinition("'\(key)' must be a whole number, 0 or more") }
        return count
    }

    /// A number of seconds that may have a fraction. It is rounded up to milliseconds and limited to 100 years.
    func seconds(_ key: String) throws(InvalidDefinition) -> Interval? {
        let seconds: Double? =
            switch self[key] {
            case .int(let value)?: Double(value)
            case .double(let bits)?: Double(bitPattern: bits)
            case .string(let text)?: Double(text)
            default: nil
            }
        guard let seconds, seconds >= 0 else {
            if self[key] == nil { return nil }
            throw InvalidDefinition("'\(key)' must be a number of seconds, 0 or more")
        }
        return .milliseconds(UInt64((min(seconds, 100 * 365 * 86_400) * 1_000).rounded(.up)))
    }

    /// An AMQP table, which is empty if the key is absent.
    func arguments(_ key: String) throws(InvalidDefinition) -> FieldTable {
        guard let value = self[key] else { return FieldTable() }
        guard let table = value.asTable, value.keysFitShortStrings else {
            throw InvalidDefinition("'\(key)' must be an object whose keys have at most 255 bytes")
        }
        return FieldTable(table)
    }
}

extension TopologyValue {
    /// The value as a whole number that is not negative, also if it is text or has a floating-point type.
    var asCount: UInt64? {
        switch self {
        case .int(let value): UInt64(exactly: value)
        case .double(let bits): UInt64(exactly: Double(bitPattern: bits))
        case .string(let text): UInt64(text)
        default: nil
        }
    }

    /// Erlang and PHP write an empty object as an empty list.
    var asTable: TopologyArguments? {
        if case .table(let table) = self { return table }
        return self == .list([]) ? TopologyArguments() : nil
    }

    fileprivate var keysFitShortStrings: Bool {
        switch self {
        case .table(let table): table.fields.allSatisfy { $0.name.utf8.count <= 255 && $0.value.keysFitShortStrings }
        case .list(let values): values.allSatisfy(\.keysFitShortStrings)
        default: true
        }
    }
}
