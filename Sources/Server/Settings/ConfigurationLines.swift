import Gateway

/// Splits a configuration file into lines and parses them with the grammar of RabbitMQ's `rabbitmq.conf`.
///
/// An unquoted value ends at the end of the line or at a `#`. A value that opens with one or three single quotes
/// extends to the matching quotes, and may contain anything else, including line breaks.
struct ConfigurationLines {
    private let text: [UInt8]
    private let name: String
    private var position = 0
    private var lineNumber = 0

    /// - Parameter name: the file's name, for error messages.
    init(_ text: String, name: String) {
        self.text = Array(text.utf8)
        self.name = name
    }

    private static let quote = UInt8(ascii: "'")
    private static let hash = UInt8(ascii: "#")

    /// Returns the next line's byte range without its terminator (LF, CR LF or CR); nil at the end of the file.
    mutating func next() -> Range<Int>? {
        guard position < text.count else { return nil }
        let line = position..<end(from: position)
        move(to: line.upperBound)
        return line
    }

    private mutating func move(to offset: Int) {
        while position < text.count {
            let end = end(from: position)
            let isCRLF = end + 1 < text.count && text[end] == UInt8(ascii: "\r") && text[end + 1] == UInt8(ascii: "\n")
            position = min(end + (isCRLF ? 2 : 1), text.count)
            lineNumber += 1
            if end >= offset { return }
        }
    }

    private func end(from start: Int) -> Int {
        text[start...].firstIndex { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") } ?? text.count
    }

    /// Parses a line. Returns nil for a blank line or a comment, and throws for any other line that is not a setting.
    mutating func entry(_ line: Range<Int>) throws(ConfigurationError) -> ConfigurationFile.Entry? {
        let origin = "\(name):\(lineNumber)"
        // Concatenated files can have a byte order mark at the start of any line.
        let start = text[line].starts(with: [0xEF, 0xBB, 0xBF]) ? line.lowerBound + 3 : line.lowerBound
        let comment = text[start..<line.upperBound].firstIndex(of: ConfigurationLines.hash) ?? line.upperBound
        let content = String(decoding: text[start..<comment], as: UTF8.self).trimmed
        if content.isEmpty { return nil }
        guard let equals = text[start..<line.upperBound].firstIndex(of: UInt8(ascii: "=")), equals < comment else {
            if let path = includePath(content) { return .include(path, origin: origin) }
            throw ConfigurationError(
                "\(origin): expected 'key = value', found '\(ConfigurationFile.beginning(of: content))'")
        }
        let key = String(decoding: text[start..<equals], as: UTF8.self).trimmed
        guard !key.isEmpty else { throw ConfigurationError("\(origin): a key is missing before '='") }
        let value = value(from: equals + 1, to: line.upperBound)
        let loose = ConfigurationLines.loose(String(decoding: text[equals + 1..<line.upperBound], as: UTF8.self))
        var setting = Setting(key: ConfigurationFile.unescaped(key), value: value.text ?? loose, origin: origin)
        setting.isFromFile = true
        // A multi-line value in triple quotes is deliberate, so it needs no warning.
        let isTripleQuoted = text[equals + 1..<line.upperBound].drop { $0 <= 0x20 }.starts(with: "'''".utf8)
        if setting.value != loose && !(isTripleQuoted && value.end > line.upperBound) {
            let difference: LooseReading.Difference =
                value.end > line.upperBound ? .lines : setting.value.first == "\"" ? .quotes : .hash
            setting.loose = LooseReading(value: loose, difference: difference)
        }
        if value.end > line.upperBound { move(to: value.end) }
        return .setting(setting)
    }

    private func includePath(_ content: String) -> String? {
        let word = "include"
        guard content.hasPrefix(word), content.dropFirst(word.count).first?.isWhitespace == true else { return nil }
        return content.dropFirst(word.count).trimmed
    }

    /// Returns a value and its end offset. The text is nil if more follows the closing quote, which RabbitMQ rejects.
    private func value(from start: Int, to lineEnd: Int) -> (text: String?, end: Int) {
        let first = text[start..<lineEnd].firstIndex { !ConfigurationLines.isBlank($0) } ?? lineEnd
        let quotes = text[first..<lineEnd].prefix { $0 == ConfigurationLines.quote }.count
        for count in [3, 1] where quotes >= count {
            guard let close = closingQuoteOffset(count, from: first + count), isRestBlank(close + count) else {
                continue
            }
            let content = String(decoding: text[first + count..<close], as: UTF8.self)
            guard count == 3 else { return (content, close + count) }
            return (ConfigurationLines.trimTripleQuoted(content), close + count)
        }
        let end = text[first..<lineEnd].firstIndex(of: ConfigurationLines.hash) ?? lineEnd
        let closesEarly = quotes > 0 && text[(first + 1)..<lineEnd].contains(ConfigurationLines.quote)
        return (closesEarly ? nil : String(decoding: text[first..<end], as: UTF8.self).trimmed, end)
    }

    /// Returns the offset of the next run of `count` single quotes.
    private func closingQuoteOffset(_ count: Int, from start: Int) -> Int? {
        var offset = start
        while offset + count <= text.count {
            guard let next = text[offset...].firstIndex(of: ConfigurationLines.quote) else { return nil }
            if text[next...].prefix(count).count(where: { $0 == ConfigurationLines.quote }) == count { return next }
            offset = next + 1
        }
        return nil
    }

    private func isRestBlank(_ offset: Int) -> Bool {
        guard let next = text[offset...].first(where: { !ConfigurationLines.isBlank($0) }) else { return true }
        return [UInt8(ascii: "\n"), UInt8(ascii: "\r"), ConfigurationLines.hash].contains(next)
    }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") }

    /// Strips leading and trailing line breaks and single quotes from a triple-quoted value.
    private static func trimTripleQuoted(_ content: String) -> String {
        var slice = content[...]
        while let first = slice.first, first.isNewline || first == "'" { slice = slice.dropFirst() }
        while let last = slice.last, last.isNewline || last == "'" { slice = slice.dropLast() }
        return String(slice)
    }

    /// Parses a value leniently: double quotes also delimit it, and an unquoted value ends at `#` only after a space.
    private static func loose(_ rest: String) -> String {
        let value = rest.trimmed
        if let quote = value.first, quote == "'" || quote == "\"", value.count >= 2 {
            let inside = value.dropFirst()
            if let end = inside.firstIndex(of: quote), inside[inside.index(after: end)...].trimmed.first == "#" {
                return String(inside[..<end])
            }
            if value.last == quote { return String(inside.dropLast()) }
        }
        guard let comment = value.firstRange(of: " #") else { return value }
        return value[..<comment.lowerBound].trimmed
    }
}
