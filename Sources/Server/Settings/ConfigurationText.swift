/// The text of a configuration file in whatever encoding an editor saved it.
enum ConfigurationText {
    /// Converts the bytes to UTF-8 without a byte order mark; nil for binary data. Invalid UTF-8 bytes are kept,
    /// because they are harmless in a comment.
    static func utf8(_ bytes: [UInt8]) -> [UInt8]? {
        let text: [UInt8]
        if bytes.starts(with: [0xEF, 0xBB, 0xBF]) {
            text = Array(bytes.dropFirst(3))
        } else if bytes.starts(with: [0xFF, 0xFE, 0, 0]) || bytes.starts(with: [0, 0, 0xFE, 0xFF]) {
            text = Array(String(decoding: codeUnits(bytes, of: UInt32.self, 4, bytes[0] == 0), as: UTF32.self).utf8)
        } else if let isBigEndian = isBigEndianUTF16(bytes) {
            text = Array(String(decoding: codeUnits(bytes, of: UInt16.self, 2, isBigEndian), as: UTF16.self).utf8)
        } else {
            text = bytes
        }
        let bom: [UInt8] = [0xEF, 0xBB, 0xBF]
        return text.contains(0) ? nil : text.starts(with: bom) ? Array(text.dropFirst(bom.count)) : text
    }

    /// Whether the text begins with an Erlang list, ignoring leading comments.
    static func isErlang(_ text: [UInt8]) -> Bool {
        let lines = text.split { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }.lazy
        let contents = lines.compactMap { $0.first { $0 != UInt8(ascii: " ") && $0 != UInt8(ascii: "\t") } }
        return contents.first { $0 != UInt8(ascii: "%") } == UInt8(ascii: "[")
    }

    /// Whether UTF-16 text is big-endian, judged by its byte order mark or first ASCII character; nil if not UTF-16.
    private static func isBigEndianUTF16(_ bytes: [UInt8]) -> Bool? {
        guard bytes.count >= 2, bytes.count.isMultiple(of: 2) else { return nil }
        switch (bytes[0], bytes[1]) {
        case (0xFE, 0xFF), (0, 1...): return true
        case (0xFF, 0xFE), (1..., 0): return false
        default: return nil
        }
    }

    private static func codeUnits<Word: FixedWidthInteger>(
        _ bytes: [UInt8], of: Word.Type, _ size: Int, _ isBigEndian: Bool
    ) -> [Word] {
        stride(from: 0, through: bytes.count - size, by: size).map { start in
            let word = bytes[start..<start + size]
            return (isBigEndian ? Array(word) : word.reversed()).reduce(0) { $0 << 8 | Word($1) }
        }
    }
}
