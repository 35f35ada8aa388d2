/// Reads a password, or another single value, from a file or from standard input.
package enum PasswordText {
    /// Returns the text without its final line breaks.
    package static func value(_ content: String) -> String {
        var text = content
        while text.last?.isNewline == true { text.removeLast() }
        return text
    }

    /// Surrounding spaces are usually an accident, but they are kept because a password may have them.
    package static func warning(for value: String) -> String? {
        guard value.first?.isWhitespace == true || value.last?.isWhitespace == true else { return nil }
        return "the white space at the beginning or end is part of the value"
    }
}
