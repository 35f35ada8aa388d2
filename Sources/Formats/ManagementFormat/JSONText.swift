package import Foundation

/// A syntax error in a JSON document. Lines and columns count from 1, and columns count characters.
package struct JSONProblem: Error, Hashable, CustomStringConvertible {
    package var line: Int
    package var column: Int
    package var reason: String

    package var description: String { "line \(line), column \(column): \(reason)" }
}

/// A parser for JSON (RFC 8259). By default it also accepts what people paste: UTF-16, a byte order mark, comments,
/// trailing commas, and the code fence of a chat or wiki. It always refuses what is ambiguous.
package struct JSONText {
    /// The maximum nesting depth of objects and arrays.
    static let depthLimit = 64

    /// The document in UTF-8, which may be invalid.
    let bytes: [UInt8]
    /// Whether all of `bytes` is valid UTF-8. If not, each string is validated separately.
    let isValid: Bool
    /// Whether only the grammar of RFC 8259 is accepted.
    private(set) var isStrict = false
    var position = 0
    var valueCount = 0
    private(set) var valueLimit = Int.max

    /// Parses a document, and throws at its first syntax error.
    package static func value(in content: Data) throws(JSONProblem) -> JSON { try value(inBytes: Array(content)) }

    /// - Parameter valueLimit: bounds the memory, because a small value takes some 35 times the bytes of its text.
    package static func value(inBytes content: [UInt8], valueLimit: Int = .max) throws(JSONProblem) -> JSON {
        var text = try JSONText(content)
        text.valueLimit = valueLimit
        try text.skipSpace()
        let fence = text.skipOpeningFence()
        try text.skipSpace()
        guard text.next != nil else { throw text.problem("the document is empty") }
        let value = try text.readValue(depth: 0)
        try text.skipSpace()
        if let fence, text.skip(fence) { try text.skipSpace() }
        guard text.next == nil else { throw text.unexpected("expected the end of the document") }
        return value
    }

    /// Reads a document in UTF-8 that follows the grammar of RFC 8259 exactly.
    package static func strictValue(in content: [UInt8]) throws(JSONProblem) -> JSON {
        var text = JSONText(strict: content)
        try text.skipSpace()
        let value = try text.readValue(depth: 0)
        try text.skipSpace()
        guard text.next == nil else { throw text.unexpected("expected the end of the document") }
        return value
    }

    private init(strict content: [UInt8]) {
        bytes = content
        isValid = String(validating: content, as: UTF8.self) != nil
        isStrict = true
    }

    private init(_ content: [UInt8]) throws(JSONProblem) {
        let start = [UInt8](content.prefix(2))
        let isBigEndian = start == [0xFE, 0xFF] || (start.first == 0 && start.count == 2)
        if isBigEndian || start == [0xFF, 0xFE] || start.last == 0 {
            let text = String(data: Data(content), encoding: isBigEndian ? .utf16BigEndian : .utf16LittleEndian)
            guard content.count.isMultiple(of: 2), let text else {
                throw JSONProblem(line: 1, column: 1, reason: "the document is neither UTF-8 nor UTF-16")
            }
            bytes = Array(text.utf8)
        } else {
            bytes = content
        }
        isValid = String(validating: bytes, as: UTF8.self) != nil
        _ = skip("\u{FEFF}")
    }

    var next: UInt8? { position < bytes.count ? bytes[position] : nil }

    /// Consumes the byte if it comes next, and returns whether it did.
    mutating func skip(_ expected: UInt8) -> Bool {
        guard next == expected else { return false }
        position += 1
        return true
    }

    mutating func skip(_ text: String) -> Bool {
        guard bytes[position...].starts(with: text.utf8) else { return false }
        position += text.utf8.count
        return true
    }

    // MARK: White space and comments

    /// Skips white space. Unless the parser is strict, that includes comments and the spaces of word processors.
    mutating func skipSpace() throws(JSONProblem) {
        while let byte = next {
            switch byte {
            case UInt8(ascii: " "), UInt8(ascii: "\t"), UInt8(ascii: "\n"), UInt8(ascii: "\r"): position += 1
            case _ where isStrict: return
            case UInt8(ascii: "#"): skipLine()
            case UInt8(ascii: "/"):
                let start = position
                if skip("//") {
                    skipLine()
                } else if skip("/*") {
                    while !skip("*/") {
                        guard next != nil else { throw problem("unterminated comment", at: start) }
                        position += 1
                    }
                } else {
                    return
                }
            default:
                guard byte > 0x7F, skip("\u{A0}") || skip("\u{FEFF}") || skip("\u{200B}") else { return }
            }
        }
    }

    private mutating func skipLine() {
        while let byte = next, byte != UInt8(ascii: "\n"), byte != UInt8(ascii: "\r") { position += 1 }
    }

    /// Skips the opening code fence of a chat or wiki. Returns the matching closing fence, or nil if there is no fence.
    private mutating func skipOpeningFence() -> String? {
        for fence in ["```", "~~~"] where skip(fence) {
            while let byte = next, byte.isLetter { position += 1 }
            return fence
        }
        if skip("{{{") { return "}}}" }
        for name in ["code", "noformat"] where bytes[position...].starts(with: "{\(name)".utf8) {
            while let byte = next, byte != UInt8(ascii: "}") { position += 1 }
            position = min(position + 1, bytes.count)
            return "{\(name)}"
        }
        return nil
    }

    // MARK: Errors

    /// Describes an error at `position`, which defaults to the current position.
    func problem(_ reason: String, at position: Int? = nil) -> JSONProblem {
        var line = 1
        var column = 1
        var followsReturn = false
        for byte in bytes[..<(position ?? self.position)] {
            if byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r") {
                if !(followsReturn && byte == UInt8(ascii: "\n")) { line += 1 }
                column = 1
            } else if byte & 0xC0 != 0x80 {
                column += 1
            }
            followsReturn = byte == UInt8(ascii: "\r")
        }
        // A byte order mark does not count as a column.
        if line == 1, bytes.starts(with: "\u{FEFF}".utf8), column > 1 { column -= 1 }
        return JSONProblem(line: line, column: column, reason: reason)
    }

    func unexpected(_ reason: String) -> JSONProblem {
        guard next != nil else { return problem("unexpected end of the document: \(reason)") }
        let character = String(decoding: bytes[position..<min(position + 4, bytes.count)], as: UTF8.self).first ?? " "
        return problem("unexpected '\(character)': \(reason)")
    }
}

extension UInt8 {
    var isLetter: Bool { (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(self | 0x20) }
}
