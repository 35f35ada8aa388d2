/// Why a query cannot be used. The text completes "expected …".
package struct LDAPQueryError: Error, Hashable {
    package let expected: String
}

/// The part of Erlang's term syntax in which RabbitMQ's LDAP queries are written.
enum ErlangTerm: Hashable {
    case atom(String)
    case string(String)
    case binary(String)
    case tuple([ErlangTerm])
    case list([ErlangTerm])

    /// Parses one term, which a full stop may follow.
    init(_ text: String) throws(LDAPQueryError) {
        var parser = Parser(rest: text.utf8[...])
        self = try parser.term(depth: 0)
        _ = parser.skip(".")
        parser.skipBlanks()
        guard parser.rest.isEmpty else { throw parser.error("the end") }
    }

    private struct Parser {
        static let depthLimit = 64

        var rest: Substring.UTF8View

        func error(_ wanted: String) -> LDAPQueryError {
            let place = rest.isEmpty ? "at the end" : "before '\(String(decoding: rest.prefix(20), as: UTF8.self))'"
            return LDAPQueryError(expected: "an Erlang term, with \(wanted) \(place)")
        }

        mutating func skipBlanks() {
            rest = rest.drop { $0 <= 0x20 }
            while rest.first == UInt8(ascii: "%") { rest = rest.drop { $0 != 0x0A }.drop { $0 <= 0x20 } }
        }

        mutating func skip(_ token: String) -> Bool {
            skipBlanks()
            guard rest.starts(with: token.utf8) else { return false }
            rest = rest.dropFirst(token.utf8.count)
            return true
        }

        mutating func term(depth: Int) throws(LDAPQueryError) -> ErlangTerm {
            guard depth < Parser.depthLimit else { throw error("at most \(Parser.depthLimit) levels") }
            if skip("{") { return .tuple(try elements(until: "}", depth: depth)) }
            if skip("[") { return .list(try elements(until: "]", depth: depth)) }
            if skip("'") { return .atom(try quoted(until: "'")) }
            if skip("\"") { return .string(try string()) }
            if skip("<<") {
                let text = skip("\"") ? try string() : ""
                _ = skip("/utf8")
                guard skip(">>") else { throw error("'>>'") }
                return .binary(text)
            }
            let name = rest.prefix { $0.isASCIIAlphanumeric || $0 == UInt8(ascii: "_") || $0 == UInt8(ascii: "@") }
            guard let first = name.first, first >= UInt8(ascii: "a") else {
                throw error("an atom, a string, a tuple or a list")
            }
            rest = rest.dropFirst(name.count)
            return .atom(String(decoding: name, as: UTF8.self))
        }

        mutating func elements(until end: String, depth: Int) throws(LDAPQueryError) -> [ErlangTerm] {
            if skip(end) { return [] }
            var terms: [ErlangTerm] = []
            repeat { terms.append(try term(depth: depth + 1)) } while skip(",")
            guard skip(end) else { throw error("',' or '\(end)'") }
            return terms
        }

        /// Adjacent strings are one string.
        mutating func string() throws(LDAPQueryError) -> String {
            var text = ""
            repeat { text += try quoted(until: "\"") } while skip("\"")
            return text
        }

        mutating func quoted(until quote: Unicode.Scalar) throws(LDAPQueryError) -> String {
            var bytes: [UInt8] = []
            while var byte = rest.popFirst() {
                if byte == UInt8(ascii: quote) { return String(decoding: bytes, as: UTF8.self) }
                if byte == UInt8(ascii: "\\"), let escaped = rest.popFirst() {
                    // Erlang reads these as control characters. Their author nearly always meant a pattern like `\d`.
                    guard !"bdefvx^01234567".utf8.contains(escaped) else { throw error("a doubled backslash") }
                    let controls: [Unicode.Scalar: UInt8] = ["n": 0x0A, "r": 0x0D, "s": 0x20, "t": 0x09]
                    byte = controls[Unicode.Scalar(escaped)] ?? escaped
                }
                bytes.append(byte)
            }
            throw error("a closing quote")
        }
    }
}
