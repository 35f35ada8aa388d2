/// A term in Erlang's syntax, in which RabbitMQ's LDAP queries and its `advanced.config` are written.
package enum ErlangTerm: Hashable, Sendable {
    case atom(String)
    case number(String)
    case string(String)
    case binary(String)
    case tuple([ErlangTerm])
    /// A map is read as a list of pairs.
    case list([ErlangTerm])
    /// A function, a character or a binary of numbers. No setting has such a value.
    case opaque

    /// Parses one term, which a full stop may follow.
    ///
    /// - Parameter allowsControlEscapes: false to refuse escapes such as `\d`, which Erlang reads as a control
    ///   character although its author nearly always meant a regular expression.
    package init(parsing text: [UInt8], allowsControlEscapes: Bool = true) throws(ErlangSyntaxError) {
        var parser = ErlangParser(text, allowsControlEscapes: allowsControlEscapes)
        self = try parser.document()
    }

    /// The content of an atom, a number, a string or a binary.
    package var text: String? {
        switch self {
        case .atom(let text), .number(let text), .string(let text), .binary(let text): text
        case .tuple, .list, .opaque: nil
        }
    }

    package var pair: (name: String, value: ErlangTerm)? {
        guard case .tuple(let parts) = self, parts.count == 2, let name = parts[0].text else { return nil }
        return (name, parts[1])
    }

    package var elements: [ErlangTerm]? {
        if case .list(let elements) = self { elements } else { nil }
    }

    /// The elements of a list that consists of pairs.
    package var properties: [(name: String, value: ErlangTerm)]? {
        let pairs = elements?.compactMap(\.pair)
        return pairs?.count == elements?.count ? pairs : nil
    }

    /// A text that parses as this term.
    package var source: String {
        switch self {
        case .atom(let name): ErlangTerm.quoted(name, with: "'")
        case .number(let digits): digits
        case .string(let text): ErlangTerm.quoted(text, with: "\"")
        case .binary(let text): "<<\(ErlangTerm.quoted(text, with: "\""))>>"
        case .tuple(let parts): "{\(parts.map(\.source).joined(separator: ", "))}"
        case .list(let parts): "[\(parts.map(\.source).joined(separator: ", "))]"
        case .opaque: "<<0>>"
        }
    }

    private static func quoted(_ text: String, with quote: Unicode.Scalar) -> String {
        let escaped = text.unicodeScalars.map { $0 == quote || $0 == "\\" ? "\\\($0)" : "\($0)" }
        return "\(quote)\(escaped.joined())\(quote)"
    }
}
