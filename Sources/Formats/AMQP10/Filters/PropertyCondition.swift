/// One entry of a property filter: a field, and what its value has to be.
struct PropertyCondition: Sendable {
    private enum Test {
        case any
        case equal(FilterValue)
        case prefix([UInt8])
        case suffix([UInt8])
    }

    private let field: FilterField
    private let test: Test

    init(property name: String, reference: AMQP10Value) throws(InvalidFilter) {
        guard let property = FilterField.findProperty(name) else {
            throw InvalidFilter("the property filter names the unknown property \(name.quotedExcerpt)")
        }
        guard PropertyCondition.canHold(property, reference) else {
            throw InvalidFilter("the filter's value for \(name.quotedExcerpt) has a type that the property cannot have")
        }
        field = .property(property)
        test = try PropertyCondition.test(for: reference, name: name)
    }

    init(applicationProperty name: String, reference: AMQP10Value) throws(InvalidFilter) {
        field = .applicationProperty(name)
        test = try PropertyCondition.test(for: reference, name: name)
    }

    func holds(for message: AMQP10Message) -> Bool {
        guard let value = field.value(in: message).map({ FilterValue($0) }) else { return false }
        switch test {
        case .any: return true
        case .equal(let reference): return value.equals(reference)
        case .prefix(let bytes): return value.withBytes { $0.starts(with: bytes) } ?? false
        case .suffix(let bytes): return value.withBytes { $0.suffix(bytes.count).elementsEqual(bytes) } ?? false
        }
    }

    /// Clients in dynamically typed languages do not choose the exact type, so any type of the same kind will do.
    private static func canHold(_ property: PropertyField, _ reference: AMQP10Value) -> Bool {
        let isID = property == .messageID || property == .correlationID
        let isNumber = property == .absoluteExpiryTime || property == .creationTime || property == .groupSequence
        switch FilterValue(reference) {
        case .integer: return isID || isNumber
        case .text, .binary: return !isNumber
        case .boolean, .real, .unknown: return reference == .null
        }
    }

    private static func test(for reference: AMQP10Value, name: String) throws(InvalidFilter) -> Test {
        if reference == .null { return .any }
        // Only a string can begin with a modifier; a symbol is always literal.
        guard case .string(let text) = reference, text.utf8.starts(with: "&".utf8) else {
            let value = FilterValue(reference)
            guard !value.isUnknown else {
                throw InvalidFilter("the filter's value for \(name.quotedExcerpt) cannot be compared")
            }
            return .equal(value)
        }
        let bytes = text.utf8
        if bytes.starts(with: "&p:".utf8) { return .prefix(Array(bytes.dropFirst(3))) }
        if bytes.starts(with: "&s:".utf8) { return .suffix(Array(bytes.dropFirst(3))) }
        if bytes.starts(with: "&&".utf8) { return .equal(.text(String(decoding: bytes.dropFirst(), as: UTF8.self))) }
        throw InvalidFilter("the filter's value for \(name.quotedExcerpt) begins with &, but not with &p:, &s: or &&")
    }
}
