import FoundationEssentials
import Primitives

/// An `http` or `https` URL, in the parts that a request needs.
package struct HTTPURL: Hashable, Sendable, CustomStringConvertible {
    package let isSecure: Bool
    /// Without the brackets of an IPv6 address.
    package let host: String
    package let port: Int
    /// The path and the query.
    package var target: String
    /// The decoded user and password with a colon between them, if the URL has a user.
    package private(set) var login: [UInt8]?

    /// - Parameter target: percent-encoded.
    package init(isSecure: Bool, host: String, port: Int, target: String) {
        self.isSecure = isSecure
        self.host = host
        self.port = port
        self.target = target
    }

    /// Returns nil for another scheme, and for a text with spaces, control characters or characters beyond ASCII.
    package init?(_ text: String) {
        let uri = URI(text.prefix { $0 != "#" })
        isSecure = uri.scheme == "https"
        guard text.utf8.allSatisfy({ (33...126).contains($0) }), isSecure || uri.scheme == "http",
            let endpoint = uri.endpoint(defaultPort: isSecure ? 443 : 80)
        else { return nil }
        (host, port) = endpoint
        target = "/\(uri.path ?? "")" + (uri.query.map { "?\($0)" } ?? "")
        login = uri.user.flatMap { "\($0):\(uri.password ?? "")".utf8.percentDecoded(isLenient: true) }
    }

    /// The value of a `Host` header.
    var authority: String {
        (host.contains(":") ? "[\(host)]" : host) + (port == (isSecure ? 443 : 80) ? "" : ":\(port)")
    }

    package var origin: String { "\(isSecure ? "https" : "http")://\(authority)" }

    /// The URL without its user and its query, which may hold secrets.
    package var description: String { origin + target.prefix { $0 != "?" } }

    package func appending(_ parameters: [(name: String, value: [UInt8])]) -> HTTPURL {
        var url = self
        if !parameters.isEmpty { url.target += (target.contains("?") ? "&" : "?") + HTTPURL.formEncoded(parameters) }
        return url
    }

    /// Resolves a reference, such as the location of a redirect. The login is kept only within the same origin.
    package func resolving(_ reference: String) -> HTTPURL? {
        guard let resolved = URL(string: reference, relativeTo: URL(string: origin + target)),
            var url = HTTPURL(resolved.absoluteString)
        else { return nil }
        if url.origin == origin && url.login == nil { url.login = login }
        return url
    }

    /// Encodes parameters as `application/x-www-form-urlencoded`.
    package static func formEncoded(_ parameters: [(name: String, value: [UInt8])]) -> String {
        parameters.map { "\($0.name.percentEncoded)=\($0.value.percentEncoded)" }.joined(separator: "&")
            .replacing("%20", with: "+")
    }
}
