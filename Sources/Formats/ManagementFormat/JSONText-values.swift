extension JSONText {
    /// - Parameter depth: the number of objects and arrays that enclose the value.
    mutating func readValue(depth: Int) throws(JSONProblem) -> JSON {
        valueCount += 1
        guard valueCount <= valueLimit else {
            throw problem("the document has more than \(valueLimit) values; send it in parts")
        }
        switch next {
        case UInt8(ascii: "{"): return try readObject(depth: depth + 1)
        case UInt8(ascii: "["): return try readArray(depth: depth + 1)
        case UInt8(ascii: "\""): return .string(try readString())
        case let byte? where byte.isInNumber && !byte.isLetter: return try readNumber()
        case let byte? where byte.isLetter: return try readWord()
        default: throw unexpected("expected a value")
        }
    }

    private mutating func readWord() throws(JSONProblem) -> JSON {
        if skip("true") { return .bool(true) }
        if skip("false") { return .bool(false) }
        if skip("null") { return .null }
        let word = String(decoding: bytes[position...].prefix(32).prefix(while: \.isLetter), as: UTF8.self)
        throw problem("'\(word)' is not a JSON value")
    }

    private mutating func readNumber() throws(JSONProblem) -> JSON {
        let start = position
        while let byte = next, byte.isInNumber { position += 1 }
        let text = String(decoding: bytes[start..<position], as: UTF8.self)
        let digits = text.drop { $0 == "-" }
        // Swift also reads "007", "+1", ".5" and "1.e3".
        let isPlain =
            (!digits.hasPrefix("0") || digits.dropFirst().first.map { ".eE".contains($0) } ?? true)
            && digits.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { $0.first?.isNumber == true }
        if isPlain, let number = Int64(text) { return .integer(number) }
        guard isPlain, let last = text.last, last.isNumber, let number = Double(text), number.isFinite else {
            throw problem("'\(text.prefix(32))' is not a JSON number", at: start)
        }
        return .number(number)
    }

    private mutating func readArray(depth: Int) throws(JSONProblem) -> JSON {
        var elements: [JSON] = []
        try readElements(until: UInt8(ascii: "]"), depth: depth) { (text) throws(JSONProblem) in
            elements.append(try text.readValue(depth: depth))
        }
        return .array(elements)
    }

    private mutating func readObject(depth: Int) throws(JSONProblem) -> JSON {
        var members: [String: JSON] = [:]
        try readElements(until: UInt8(ascii: "}"), depth: depth) { (text) throws(JSONProblem) in
            let start = text.position
            guard text.next == UInt8(ascii: "\"") else {
                throw text.unexpected("expected a field name in double quotes")
            }
            let name = try text.readString()
            text.skipSpace()
            guard text.skip(UInt8(ascii: ":")) else {
                throw text.unexpected("expected a colon after '\(name.prefix(64))'")
            }
            text.skipSpace()
            let value = try text.readValue(depth: depth)
            if let other = members.updateValue(value, forKey: name), other != value {
                throw text.problem("duplicate field '\(name.prefix(64))' with a different value", at: start)
            }
        }
        return .object(members)
    }

    /// Reads the elements between brackets.
    private mutating func readElements(
        until end: UInt8, depth: Int, _ read: (inout JSONText) throws(JSONProblem) -> Void
    ) throws(JSONProblem) {
        guard depth <= JSONText.depthLimit else {
            throw problem("objects and lists are nested more than \(JSONText.depthLimit) levels deep")
        }
        position += 1
        skipSpace()
        while !skip(end) {
            try read(&self)
            skipSpace()
            if skip(UInt8(ascii: ",")) {
                skipSpace()
                if next == end { throw unexpected("expected another element after the comma") }
            } else if next != end {
                throw unexpected("expected a comma or '\(Character(Unicode.Scalar(end)))'")
            }
        }
    }

    // MARK: Strings

    /// Skips the ASCII characters that need no escape. The pointer keeps this fast in an unoptimized build.
    package static func endOfPlainText(in bytes: [UInt8], from start: Int) -> Int {
        bytes.withUnsafeBufferPointer { buffer in
            guard let base = buffer.baseAddress else { return start }
            let count = buffer.count
            var index = start
            while index < count {
                let byte = base[index]
                if byte < 0x20 || byte >= 0x7F || byte == 0x22 || byte == 0x5C { break }
                index += 1
            }
            return index
        }
    }

    private mutating func readString() throws(JSONProblem) -> String {
        let start = position
        position += 1
        var text = ""
        var part = position
        while let byte = next {
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"):
                let plain = String(decoding: bytes[part..<position], as: UTF8.self)
                position += 1
                if byte == UInt8(ascii: "\"") { return text.isEmpty ? plain : text + plain }
                text += plain
                text.unicodeScalars.append(try readEscape())
                part = position
            case 0..<0x20: throw problem("a line break or control character in a string must be escaped")
            default: position = JSONText.endOfPlainText(in: bytes, from: position + 1)
            }
        }
        throw problem("unterminated string", at: start)
    }

    private mutating func readEscape() throws(JSONProblem) -> Unicode.Scalar {
        let start = position - 1
        let escaped = next
        position += 1
        switch escaped {
        case UInt8(ascii: "\""): return "\""
        case UInt8(ascii: "\\"): return "\\"
        case UInt8(ascii: "/"): return "/"
        case UInt8(ascii: "b"): return "\u{8}"
        case UInt8(ascii: "f"): return "\u{C}"
        case UInt8(ascii: "n"): return "\n"
        case UInt8(ascii: "r"): return "\r"
        case UInt8(ascii: "t"): return "\t"
        case UInt8(ascii: "u"):
            if let first = readUnit() {
                if let scalar = Unicode.Scalar(first) { return scalar }
                if UTF16.isLeadSurrogate(first), skip("\\u"), let second = readUnit(), UTF16.isTrailSurrogate(second) {
                    return UTF16.decode(UTF16.EncodedScalar([first, second]))
                }
            }
        default: break
        }
        throw problem("invalid escape sequence", at: start)
    }

    /// Reads a UTF-16 code unit, written as four hexadecimal digits.
    private mutating func readUnit() -> UInt16? {
        let digits = bytes[position...].prefix(4)
        guard digits.count == 4, digits.allSatisfy({ Character(Unicode.Scalar($0)).isHexDigit }) else { return nil }
        position += 4
        return UInt16(String(decoding: digits, as: UTF8.self), radix: 16)
    }
}

extension UInt8 {
    fileprivate var isInNumber: Bool {
        switch self {
        case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "+"), UInt8(ascii: "."),
            UInt8(ascii: "e"), UInt8(ascii: "E"):
            true
        default: false
        }
    }
}
