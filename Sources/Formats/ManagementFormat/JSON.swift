package enum JSON: Hashable, Sendable {
    case null
    case bool(Bool)
    case integer(Int64)
    /// A whole number above `Int64.max`, such as a seed. It is only encoded: parsing it gives a `number`.
    case unsigned(UInt64)
    case number(Double)
    case string(String)
    case array([JSON])
    case object([String: JSON])

    package subscript(_ key: String) -> JSON? { if case .object(let members) = self { members[key] } else { nil } }

    package var string: String? { if case .string(let text) = self { text } else { nil } }

    package var integer: Int64? {
        switch self {
        case .integer(let value): value
        case .number(let value): Int64(exactly: value)
        default: nil
        }
    }

    package var double: Double? {
        switch self {
        case .integer(let value): Double(value)
        case .unsigned(let value): Double(value)
        case .number(let value): value.isFinite ? value : nil
        default: nil
        }
    }

    /// The value with each whole `number` converted to an `integer`, so that 1.0 and 1 compare equal.
    package var withWholeNumbers: JSON {
        switch self {
        case .number: integer.map { .integer($0) } ?? self
        case .array(let elements): .array(elements.map(\.withWholeNumbers))
        case .object(let members): .object(members.mapValues(\.withWholeNumbers))
        default: self
        }
    }

    package var array: [JSON]? { if case .array(let elements) = self { elements } else { nil } }

    package var bool: Bool? { if case .bool(let value) = self { value } else { nil } }

    /// The value for display: strings without quotes, arrays joined by commas, and null as an empty string.
    package var text: String {
        switch self {
        case .null: ""
        case .string(let text): text
        case .array(let elements): elements.map(\.text).joined(separator: ", ")
        default: description
        }
    }
}

extension JSON: Decodable {
    package init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if container.decodeNil() {
            self = .null
        } else if let value = try? container.decode(Bool.self) {
            self = .bool(value)
        } else if let value = try? container.decode(Int64.self) {
            self = .integer(value)
        } else if let value = try? container.decode(Double.self) {
            self = .number(value)
        } else if let value = try? container.decode(String.self) {
            self = .string(value)
        } else if let value = try? container.decode([JSON].self) {
            self = .array(value)
        } else {
            self = .object(try container.decode([String: JSON].self))
        }
    }
}

extension JSON: Encodable {
    package func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .null: try container.encodeNil()
        case .bool(let value): try container.encode(value)
        case .integer(let value): try container.encode(value)
        case .unsigned(let value): try container.encode(value)
        case .number(let value): try value.isFinite ? container.encode(value) : container.encodeNil()
        case .string(let text): try container.encode(text)
        case .array(let elements): try container.encode(elements)
        case .object(let members): try container.encode(members)
        }
    }
}

extension JSON: CustomStringConvertible {
    /// The JSON text (RFC 8259), with the members of objects sorted by name.
    package var description: String { String(decoding: utf8, as: UTF8.self) }

    /// The bytes of `description`.
    package var utf8: [UInt8] {
        var text: [UInt8] = []
        write(to: &text)
        return text
    }

    private func write(to text: inout [UInt8]) {
        switch self {
        case .null: text += "null".utf8
        case .bool(let value): text += value.description.utf8
        case .integer(let value): text += value.description.utf8
        case .unsigned(let value): text += value.description.utf8
        case .number(let value): text += (value.isFinite ? value.description : "null").utf8
        case .string(let value): JSON.quote(value, to: &text)
        case .array(let elements):
            text.append(UInt8(ascii: "["))
            for (index, element) in elements.enumerated() {
                if index > 0 { text.append(UInt8(ascii: ",")) }
                element.write(to: &text)
            }
            text.append(UInt8(ascii: "]"))
        case .object(let members):
            text.append(UInt8(ascii: "{"))
            for (index, member) in members.sorted(by: { $0.key < $1.key }).enumerated() {
                if index > 0 { text.append(UInt8(ascii: ",")) }
                JSON.quote(member.key, to: &text)
                text.append(UInt8(ascii: ":"))
                member.value.write(to: &text)
            }
            text.append(UInt8(ascii: "}"))
        }
    }

    private static func quote(_ value: String, to text: inout [UInt8]) {
        text.append(UInt8(ascii: "\""))
        let start = text.count
        text += value.utf8
        if JSONText.endOfPlainText(in: text, from: start) < text.count {
            text.removeSubrange(start...)
            for scalar in value.unicodeScalars { escape(scalar, to: &text) }
        }
        text.append(UInt8(ascii: "\""))
    }

    private static func escape(_ scalar: Unicode.Scalar, to text: inout [UInt8]) {
        switch scalar {
        case "\"", "\\": text += [UInt8(ascii: "\\"), UInt8(ascii: scalar)]
        case "\n": text += #"\n"#.utf8
        case "\r": text += #"\r"#.utf8
        case "\t": text += #"\t"#.utf8
        // JSON allows DEL and the C1 controls, but a terminal would act on them.
        case "\0"..<" ", "\u{7F}"..<"\u{A0}":
            text += ((scalar.value < 0x10 ? #"\u000"# : #"\u00"#) + String(scalar.value, radix: 16)).utf8
        default: UTF8.encode(scalar) { text.append($0) }
        }
    }
}

extension JSON: ExpressibleByStringLiteral, ExpressibleByBooleanLiteral, ExpressibleByDictionaryLiteral,
    ExpressibleByArrayLiteral
{
    package init(stringLiteral value: String) { self = .string(value) }
    package init(booleanLiteral value: Bool) { self = .bool(value) }
    /// Creates an object. If a name repeats, the last value is kept.
    package init(dictionaryLiteral elements: (String, JSON)...) {
        self = .object(Dictionary(elements) { _, last in last })
    }
    package init(arrayLiteral elements: JSON...) { self = .array(elements) }
}
