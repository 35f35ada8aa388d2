import Primitives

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
        // Splitting at the last `@` keeps a password with unencoded punctuation out of the host, which is printed.
        let uri = URI(Substring(text), loginEndsBefore: "")
        guard !uri.authority.isEmpty, (uri.login ?? "").utf8.percentDecoded() != nil else { return nil }
        scheme = uri.scheme
        user = uri.user?.utf8.percentDecoded().map { String(decoding: $0, as: UTF8.self) }
        password = uri.password?.utf8.percentDecoded().map { String(decoding: $0, as: UTF8.self) }
        authority = String(uri.authority)
        path = String(uri.path ?? "")
        query = String(uri.query ?? "")
    }

    /// Reads URLs that are separated by commas. Nil if any of them is invalid.
    package static func list(_ text: String) -> [LoginURL]? {
        let parts = text.split(separator: ",", omittingEmptySubsequences: false)
        let urls = parts.compactMap { LoginURL($0) }
        // Require a scheme in every part, so that a comma in a password cannot turn its first half into a host.
        return urls.count == parts.count && (urls.count == 1 || urls.allSatisfy { $0.scheme != nil }) ? urls : nil
    }
}

extension String {
    /// The text without the logins and queries of the URLs in it. Errors of a broker may quote a shovel's URI.
    package var withoutCredentials: String {
        split(separator: " ", omittingEmptySubsequences: false).map { word in
            word.contains("://") ? URI(word, loginEndsBefore: "").redacted : String(word)
        }.joined(separator: " ")
    }
}
