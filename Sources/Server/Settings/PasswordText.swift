/// Reads a password, or another single value, from a file or from standard input.
package enum PasswordText {
    /// Returns the text without a byte order mark and final line breaks, or nil if the bytes are not text.
    package static func value(_ bytes: [UInt8]) -> String? {
        guard var text = ConfigurationText.utf8(bytes).flatMap({ String(validating: $0, as: UTF8.self) }) else {
            return nil
        }
        while text.last?.isNewline == true { text.removeLast() }
        return text
    }

    /// Surrounding spaces are usually an accident, but they are kept because a password may have them.
    package static func warning(for value: String) -> String? {
        guard value.first?.isWhitespace == true || value.last?.isWhitespace == true else { return nil }
        return "the white space at the beginning or end is part of the value"
    }
}
