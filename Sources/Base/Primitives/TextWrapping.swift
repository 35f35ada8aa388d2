extension String {
    /// Breaks the text at white space into lines of at most `width` characters, each starting with `indent` spaces.
    /// A word that fits on no line gets a line of its own, unless `splitsLongWords` is set.
    package func wrapped(to width: Int, indent: Int = 0, splitsLongWords: Bool = false) -> String {
        let available = Swift.max(width - indent, 1)
        var lines: [String] = []
        for var word in split(whereSeparator: \.isWhitespace) {
            if let last = lines.last, last.count + 1 + word.count <= available {
                lines[lines.count - 1] += " " + word
                continue
            }
            while splitsLongWords && word.count > available {
                lines.append(String(word.prefix(available)))
                word = word.dropFirst(available)
            }
            lines.append(String(word))
        }
        return lines.map { String(repeating: " ", count: indent) + $0 }.joined(separator: "\n")
    }
}
