import CPCRE2

/// An immutable, compiled regular expression. As in RabbitMQ (`rabbit_re.erl`), it uses PCRE, matches the bytes of a
/// name, and limits the work per match.
final class CompiledPattern: @unchecked Sendable {
    /// The number of steps after which a match fails, as in RabbitMQ. It bounds catastrophic backtracking.
    private static let matchLimit: UInt32 = 50_000

    private let code: OpaquePointer

    init?(_ text: String, ignoringCase: Bool = false) {
        let text = CompiledPattern.addingZeroMinimums(text)
        let options = ignoringCase ? PCRE2_CASELESS : 0
        guard
            let code = CompiledPattern.compile(text, options)
                ?? CompiledPattern.compile(CompiledPattern.withHexadecimalEscapes(text), options | PCRE2_UTF)
        else { return nil }
        self.code = code
    }

    /// The first release stored patterns in the syntax of Swift's Regex, where `\u00fc` and `\u{fc}` are characters.
    private static func withHexadecimalEscapes(_ text: String) -> String {
        var rest = text.unicodeScalars[...]
        var result = ""
        while let scalar = rest.popFirst() {
            result.unicodeScalars.append(scalar)
            guard scalar == "\\", let escaped = rest.popFirst() else { continue }
            let digits = rest.prefix(escaped == "u" ? 4 : escaped == "U" ? 8 : 0)
            if escaped == "u" && rest.first == "{" {
                result += "x"
            } else if digits.count >= 4, digits.allSatisfy(\.properties.isASCIIHexDigit) {
                result += "x{\(String(String.UnicodeScalarView(digits)))}"
                rest = rest.dropFirst(digits.count)
            } else {
                result.unicodeScalars.append(escaped)
            }
        }
        return result
    }

    private static func compile(_ text: String, _ options: UInt32) -> OpaquePointer? {
        var text = text
        return text.withUTF8 { bytes in
            var error: Int32 = 0
            var offset = 0
            return pcre2_compile_8(bytes.baseAddress, bytes.count, options, &error, &offset, nil)
        }
    }

    /// Writes the quantifier `{,n}` as `{0,n}`. Before 10.43 PCRE2 takes it for literal text.
    private static func addingZeroMinimums(_ text: String) -> String {
        guard text.contains("{,") else { return text }
        var rest = Substring(text).utf8
        var result: [UInt8] = []
        // The closing delimiters of the open quotations and character classes, innermost last.
        var closingDelimiters: [String] = []
        func copy(_ count: Int) {
            result += rest.prefix(count)
            rest = rest.dropFirst(count)
        }
        func copyIfNext(_ words: String...) -> Bool {
            guard let word = words.first(where: { rest.starts(with: $0.utf8) }) else { return false }
            copy(word.utf8.count)
            return true
        }
        while let first = rest.first {
            if let closing = closingDelimiters.last, copyIfNext(closing) {
                closingDelimiters.removeLast()
            } else if closingDelimiters.last == "\\E" {
                copy(1)
            } else if copyIfNext("\\Q") {
                closingDelimiters.append("\\E")
            } else if closingDelimiters.last == "]" && copyIfNext("[:") {
                closingDelimiters.append(":]")
            } else if closingDelimiters.isEmpty && copyIfNext("[^]", "[]", "[") {
                closingDelimiters.append("]")
            } else if closingDelimiters.isEmpty && rest.starts(with: "{,".utf8) {
                let digits = rest.dropFirst(2).prefix { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }.count
                let isQuantifier = digits > 0 && rest.dropFirst(2 + digits).first == UInt8(ascii: "}")
                copy(1)
                if isQuantifier { result.append(UInt8(ascii: "0")) }
            } else {
                copy(first == UInt8(ascii: "\\") ? 2 : 1)
            }
        }
        return String(decoding: result, as: UTF8.self)
    }

    deinit { pcre2_code_free_8(code) }

    func isFound(in name: String) -> Bool {
        guard let context = pcre2_match_context_create_8(nil), let data = pcre2_match_data_create_8(1, nil) else {
            return false
        }
        defer {
            pcre2_match_data_free_8(data)
            pcre2_match_context_free_8(context)
        }
        pcre2_set_match_limit_8(context, CompiledPattern.matchLimit)
        pcre2_set_depth_limit_8(context, CompiledPattern.matchLimit)
        var name = name
        return name.withUTF8 { bytes in
            pcre2_match_8(code, bytes.baseAddress, bytes.count, 0, 0, data, context) >= 0
        }
    }
}
