package struct ErlangSyntaxError: Error {
    /// Completes "expected …".
    package let expected: String
    package let line: Int
    /// The text that follows the error. In a file, it may contain a password.
    let excerpt: String
}

struct ErlangParser {
    private static let depthLimit = 64
    private static let escapes: [Unicode.Scalar: UInt8] = [
        "b": 0x08, "d": 0x7F, "e": 0x1B, "f": 0x0C, "n": 0x0A, "r": 0x0D, "s": 0x20, "t": 0x09, "v": 0x0B,
    ]

    private let text: [UInt8]
    private let allowsControlEscapes: Bool
    private var rest: ArraySlice<UInt8>

    init(_ text: [UInt8], allowsControlEscapes: Bool) {
        self.text = text
        self.allowsControlEscapes = allowsControlEscapes
        rest = text[...]
    }

    mutating func document() throws(ErlangSyntaxError) -> ErlangTerm {
        let term = try term(depth: 0)
        _ = skip(".")
        skipBlanks()
        guard rest.isEmpty else { throw error("the end") }
        return term
    }

    private func error(_ expected: String) -> ErlangSyntaxError {
        let parsedText = String(decoding: text.dropLast(rest.count), as: UTF8.self)
        return ErlangSyntaxError(
            expected: expected, line: parsedText.count(where: \.isNewline) + 1,
            excerpt: String(decoding: rest.prefix(20), as: UTF8.self))
    }

    private mutating func skipBlanks() {
        while let byte = rest.first {
            if byte <= 0x20 {
                rest.removeFirst()
            } else if rest.starts(with: "\u{A0}".utf8) {
                rest.removeFirst(2)
            } else if byte == UInt8(ascii: "%") {
                rest = rest.drop { $0 != 0x0A && $0 != 0x0D }
            } else {
                return
            }
        }
    }

    private mutating func skip(_ token: String) -> Bool {
        skipBlanks()
        guard rest.starts(with: token.utf8) else { return false }
        rest.removeFirst(token.utf8.count)
        return true
    }

    private mutating func take(atMost limit: Int = .max, while predicate: (UInt8) -> Bool) -> String {
        let bytes = rest.prefix(min(limit, rest.count)).prefix(while: predicate)
        rest.removeFirst(bytes.count)
        return String(decoding: bytes, as: UTF8.self)
    }

    private mutating func word(with punctuation: String) -> String {
        take { $0.isASCIIAlphanumeric || punctuation.utf8.contains($0) }
    }

    private mutating func term(depth: Int) throws(ErlangSyntaxError) -> ErlangTerm {
        guard depth < ErlangParser.depthLimit else { throw error("at most \(ErlangParser.depthLimit) levels") }
        if skip("{") { return .tuple(try elements(until: "}", depth: depth)) }
        if skip("[") { return .list(try elements(until: "]", depth: depth)) }
        if skip("#{") { return .list(try associations(depth: depth)) }
        if skip("'") { return .atom(try quoted(until: "'")) }
        if skip("\"") { return .string(try string()) }
        if skip("<<") { return try binary() }
        if skip("$") {
            if rest.popFirst() == UInt8(ascii: "\\") { _ = try escape() }
            return .opaque
        }
        if skip("fun ") {
            skipBlanks()
            guard word(with: "_@:/'.").contains("/") else { throw error("module:function/arity") }
            return .opaque
        }
        switch Unicode.Scalar(rest.first ?? 0) {
        case "a"..."z": return .atom(word(with: "_@"))
        case "0"..."9", "-", "+": return .number(word(with: "_#.+-").filter { $0 != "_" })
        default: throw error("an atom, a string, a tuple or a list")
        }
    }

    private mutating func elements(until end: String, depth: Int) throws(ErlangSyntaxError) -> [ErlangTerm] {
        if skip(end) { return [] }
        var terms: [ErlangTerm] = []
        repeat { terms.append(try term(depth: depth + 1)) } while skip(",")
        guard skip(end) else { throw error("',' or '\(end)'") }
        return terms
    }

    private mutating func associations(depth: Int) throws(ErlangSyntaxError) -> [ErlangTerm] {
        if skip("}") { return [] }
        var pairs: [ErlangTerm] = []
        repeat {
            let key = try term(depth: depth + 2)
            guard skip("=>") else { throw error("'=>'") }
            pairs.append(.tuple([key, try term(depth: depth + 2)]))
        } while skip(",")
        guard skip("}") else { throw error("',' or '}'") }
        return pairs
    }

    private mutating func binary() throws(ErlangSyntaxError) -> ErlangTerm {
        if skip(">>") { return .binary("") }
        var content = ""
        var isText = true
        repeat {
            if skip("\"") {
                content += try string()
                _ = skip("/utf8")
            } else {
                guard !word(with: "#:/").isEmpty else { throw error("a string") }
                isText = false
            }
        } while skip(",")
        guard skip(">>") else { throw error("'>>'") }
        return isText ? .binary(content) : .opaque
    }

    /// Adjacent strings are one string.
    private mutating func string() throws(ErlangSyntaxError) -> String {
        var content = ""
        repeat { content += try quoted(until: "\"") } while skip("\"")
        return content
    }

    private mutating func quoted(until quote: Unicode.Scalar) throws(ErlangSyntaxError) -> String {
        var bytes: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: quote) {
                guard let content = String(validating: bytes, as: UTF8.self) else { throw error("text in UTF-8") }
                return content
            }
            if byte == UInt8(ascii: "\\") { bytes += try escape() } else { bytes.append(byte) }
        }
        throw error("a closing quote")
    }

    private mutating func escape() throws(ErlangSyntaxError) -> [UInt8] {
        guard let first = rest.first else { throw error("a closing quote") }
        guard allowsControlEscapes || !"bdefvx^01234567".utf8.contains(first) else {
            throw error("a doubled backslash")
        }
        let octal = take(atMost: 3) { "01234567".utf8.contains($0) }
        if !octal.isEmpty { return try character(UInt32(octal, radix: 8)) }
        rest.removeFirst()
        switch Unicode.Scalar(first) {
        case "^": return try character(rest.popFirst().map { UInt32($0 & 0x1F) })
        case "x":
            guard skip("{") else { return try character(UInt32(take(atMost: 2) { _ in true }, radix: 16)) }
            let code = UInt32(word(with: ""), radix: 16)
            return try character(skip("}") ? code : nil)
        case let letter: return [ErlangParser.escapes[letter] ?? first]
        }
    }

    private func character(_ code: UInt32?) throws(ErlangSyntaxError) -> [UInt8] {
        guard let code, let scalar = Unicode.Scalar(code) else { throw error("a character code") }
        return Array(String(scalar).utf8)
    }
}
