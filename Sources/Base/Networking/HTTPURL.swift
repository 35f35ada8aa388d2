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
        guard text.utf8.allSatisfy({ (33...126).contains($0) }), let separator = text.firstRange(of: "://") else {
            return nil
        }
        let scheme = text[..<separator.lowerBound].lowercased()
        guard scheme == "http" || scheme == "https" else { return nil }
        isSecure = scheme == "https"
        let rest = text[separator.upperBound...].prefix { $0 != "#" }
        var authority = rest.prefix { $0 != "/" && $0 != "?" }
        let tail = rest[authority.endIndex...]
        target = tail.hasPrefix("/") ? String(tail) : "/" + tail
        if let at = authority.lastIndex(of: "@") {
            let login = authority[..<at].contains(":") ? authority[..<at] : authority[..<at] + ":"
            self.login = HTTPURL.percentDecoded(login)
            authority = authority[at...].dropFirst()
        }
        let name =
            authority.hasPrefix("[") ? authority.dropFirst().prefix { $0 != "]" } : authority.prefix { $0 != ":" }
        let afterName = authority[name.endIndex...].drop { $0 == "]" }
        let port = afterName.isEmpty ? (isSecure ? 443 : 80) : afterName.first == ":" ? Int(afterName.dropFirst()) : nil
        guard !name.isEmpty, let port, (1...65_535).contains(port) else { return nil }
        host = String(name)
        self.port = port
    }

    /// The value of a `Host` header.
    var authority: String {
        (host.contains(":") ? "[\(host)]" : host) + (port == (isSecure ? 443 : 80) ? "" : ":\(port)")
    }

    package var origin: String { "\(isSecure ? "https" : "http")://\(authority)" }

    /// The URL without its user and its query, which may hold secrets.
    package var description: String { origin + target.prefix { $0 != "?" } }

    /// Returns the URL with more parameters in its query.
    package func appending(_ parameters: [(name: String, value: [UInt8])]) -> HTTPURL {
        var url = self
        if !parameters.isEmpty { url.target += (target.contains("?") ? "&" : "?") + HTTPURL.formEncoded(parameters) }
        return url
    }

    /// Resolves a reference, such as the location of a redirect. The login is kept only within the same origin.
    package func resolving(_ reference: String) -> HTTPURL? {
        let path = target.prefix { $0 != "?" }
        let base: String
        if reference.prefix(while: { !"/?#".contains($0) }).contains(":") {
            base = ""
        } else if reference.hasPrefix("//") {
            base = isSecure ? "https:" : "http:"
        } else if reference.hasPrefix("/") {
            base = origin
        } else if reference.hasPrefix("?") {
            base = origin + path
        } else {
            base = origin + path[..<(path.lastIndex(of: "/") ?? path.startIndex)] + "/"
        }
        guard var url = HTTPURL(base + reference) else { return nil }
        if url.origin == origin && url.login == nil { url.login = login }
        return url
    }

    /// Encodes parameters as `application/x-www-form-urlencoded`.
    package static func formEncoded(_ parameters: [(name: String, value: [UInt8])]) -> String {
        parameters.map { "\(encoded(Array($0.name.utf8)))=\(encoded($0.value))" }.joined(separator: "&")
    }

    private static func encoded(_ bytes: [UInt8]) -> String {
        var encoded: [UInt8] = []
        for byte in bytes {
            switch Unicode.Scalar(byte) {
            case "a"..."z", "A"..."Z", "0"..."9", "-", ".", "_", "~": encoded.append(byte)
            case " ": encoded.append(UInt8(ascii: "+"))
            default: encoded += ((byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)).utf8
            }
        }
        return String(decoding: encoded, as: UTF8.self)
    }

    private static func percentDecoded(_ text: Substring) -> [UInt8] {
        let parts = text.split(separator: "%", omittingEmptySubsequences: false)
        return Array(parts[0].utf8)
            + parts.dropFirst().flatMap { part in
                UInt8(part.prefix(2), radix: 16).map { [$0] + part.dropFirst(2).utf8 } ?? Array(("%" + part).utf8)
            }
    }
}
