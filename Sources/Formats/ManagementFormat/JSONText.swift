import Foundation

/// A syntax error in a JSON document. Lines and columns count from 1, and columns count characters.
package struct JSONProblem: Error, Hashable, CustomStringConvertible {
    package var line: Int
    package var column: Int
    package var reason: String

    package var description: String { "line \(line), column \(column): \(reason)" }
}

/// A parser for JSON (RFC 8259). It also refuses a field that has two values.
package struct JSONText {
    /// The maximum nesting depth of objects and arrays.
    static let depthLimit = 64
    private static let notUTF8 = JSONProblem(line: 1, column: 1, reason: "the text is not UTF-8")

    /// The document in UTF-8.
    let bytes: [UInt8]
    let valueLimit: Int
    var position = 0
    var valueCount = 0

    /// Parses a document, and throws at its first syntax error.
    ///
    /// - Parameter valueLimit: bounds the memory, because a small value takes some 35 times the bytes of its text.
    package static func value(in content: String, valueLimit: Int = .max) throws(JSONProblem) -> JSON {
        var text = JSONText(bytes: Array(content.utf8), valueLimit: valueLimit)
        text.skipSpace()
        guard text.next != nil else { throw text.problem("the document is empty") }
        let value = try text.readValue(depth: 0)
        text.skipSpace()
        guard text.next == nil else { throw text.unexpected("expected the end of the document") }
        return value
    }

    /// Parses a document in UTF-8. Foundation drops a byte order mark, as RFC 8259 allows.
    package static func value(inBytes content: some Sequence<UInt8>, valueLimit: Int = .max) throws(JSONProblem) -> JSON
    {
        guard let text = String(bytes: content, encoding: .utf8) else { throw notUTF8 }
        return try value(in: text, valueLimit: valueLimit)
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

    mutating func skipSpace() {
        while let byte = next, byte == 0x20 || byte == 0x09 || byte == 0x0A || byte == 0x0D { position += 1 }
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
        return JSONProblem(line: line, column: column, reason: reason)
    }

    func unexpected(_ reason: String) -> JSONProblem {
        guard next != 0 else { return JSONText.notUTF8 }
        guard next != nil else { return problem("unexpected end of the document: \(reason)") }
        let character = String(decoding: bytes[position..<min(position + 4, bytes.count)], as: UTF8.self).first ?? " "
        return problem("unexpected '\(character)': \(reason)")
    }
}

extension UInt8 {
    var isLetter: Bool { (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(self | 0x20) }
}
