/// A pattern for keys, in which `*` matches any text.
struct KeyPattern: ExpressibleByStringLiteral, Hashable, Sendable {
    let text: String

    init(_ text: String) { self.text = text }
    init(stringLiteral text: String) { self.text = text }

    var isPlain: Bool { !text.contains("*") }

    func matches(_ key: String) -> Bool {
        guard !isPlain else { return key == text }
        let parts = text.split(separator: "*", omittingEmptySubsequences: false)
        guard let first = parts.first, let last = parts.last, key.hasPrefix(first), key.hasSuffix(last),
            key.count >= first.count + last.count
        else { return false }
        var rest = key.dropFirst(first.count).dropLast(last.count)
        for part in parts.dropFirst().dropLast() where !part.isEmpty {
            guard let range = rest.firstRange(of: part) else { return false }
            rest = rest[range.upperBound...]
        }
        return true
    }
}
