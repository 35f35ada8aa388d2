/// A URL of the form `scheme://user:password@host:port/path?query`, split into its parts.
///
/// The type has no description, so that the password is not printed by accident.
package struct LoginURL: Hashable, Sendable {
    /// In lower case; nil if the text has none.
    package var scheme: String?
    /// Percent-decoded, like `password`.
    package var user: String?
    package var password: String?
    /// The host and the optional port.
    package var authority: String
    /// Without its first slash.
    package var path: String
    package var query: String

    /// Nil if the text has no host or an invalid percent-encoding.
    package init?(_ text: some StringProtocol) {
        var rest = Substring(text)
        if let mark = rest.firstRange(of: "://") {
            scheme = rest[..<mark.lowerBound].lowercased()
            rest = rest[mark.upperBound...]
        }
        // Splitting at the last `@` keeps a password with unencoded punctuation out of the host, which is printed.
        if let at = rest.lastIndex(of: "@") {
            let parts = rest[..<at].split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            let decoded = parts.compactMap(LoginURL.decode)
            guard decoded.count == parts.count else { return nil }
            (user, password) = (decoded.first, decoded.dropFirst().first)
            rest = rest[rest.index(after: at)...]
        }
        let location = rest.prefix { $0 != "?" }
        query = String(rest.dropFirst(location.count + 1))
        authority = String(location.prefix { $0 != "/" })
        path = String(location.dropFirst(authority.count + 1))
        guard !authority.isEmpty else { return nil }
    }

    /// Reads URLs that are separated by commas. Nil if any of them is invalid.
    package static func list(_ text: String) -> [LoginURL]? {
        let parts = text.split(separator: ",", omittingEmptySubsequences: false)
        let urls = parts.compactMap { LoginURL($0) }
        // With a scheme in every part, a comma in a password cannot turn its first half into a host.
        return urls.count == parts.count && (urls.count == 1 || urls.allSatisfy { $0.scheme != nil }) ? urls : nil
    }

    private static func decode(_ text: Substring) -> String? {
        var bytes: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte)
                continue
            }
            let digits = String(decoding: rest.prefix(2), as: UTF8.self)
            guard digits.count == 2, digits.allSatisfy(\.isHexDigit), let value = UInt8(digits, radix: 16) else {
                return nil
            }
            bytes.append(value)
            rest = rest.dropFirst(2)
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}

extension String {
    /// The text without the logins and queries of the URLs in it. Errors of a broker may quote a shovel's URI.
    package var withoutCredentials: String {
        split(separator: " ", omittingEmptySubsequences: false).map { word in
            guard let mark = word.firstRange(of: "://") else { return String(word) }
            let rest = word[mark.upperBound...]
            let location = rest.lastIndex(of: "@").map { rest[rest.index(after: $0)...] } ?? rest
            return String(word[..<mark.upperBound]) + String(location.prefix { $0 != "?" })
        }.joined(separator: " ")
    }
}
