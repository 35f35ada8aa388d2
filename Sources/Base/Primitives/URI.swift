/// The parts of `[scheme://][user[:password]@]host[:port][/path][?query]`, still percent-encoded.
///
/// Splitting never fails. Each caller checks the parts by the rules of its own scheme.
package struct URI {
    /// In lower case.
    package let scheme: String?
    /// The user and the password, with the colon between them.
    package let login: Substring?
    /// The host and the port as they were written.
    package let authority: Substring
    /// Without the brackets of an IPv6 address.
    package let host: Substring
    package let hasBrackets: Bool
    package let port: Substring?
    /// Without its first slash.
    package let path: Substring?
    package let query: Substring?
    /// The URI without its login and its query, either of which may hold a password.
    package let redacted: String

    /// - Parameter delimiters: the login ends at the last `@` before any of these. Fewer than RFC 3986's let a password
    ///   contain unescaped punctuation.
    package init(_ text: Substring, loginEndsBefore delimiters: String = "/?") {
        var rest = text.unicodeScalars
        let separator = rest.firstRange(of: "://".unicodeScalars)
        scheme = separator.map { text[..<$0.lowerBound].lowercased() }
        if let separator { rest = rest[separator.upperBound...] }
        let prefix = text[..<rest.startIndex]

        let at = rest.prefix { !delimiters.unicodeScalars.contains($0) }.lastIndex(of: "@")
        login = at.map { Substring(rest[..<$0]) }
        if let at { rest = rest[at...].dropFirst() }
        let location: Substring
        (location, query) = Substring(rest).cut(at: "?")
        (authority, path) = location.cut(at: "/")
        redacted = "\(prefix)\(location)"

        var name = authority.unicodeScalars
        let colon = name.lastIndex(of: ":").flatMap { name[$0...].contains("]") ? nil : $0 }
        port = colon.map { Substring(name[$0...].dropFirst()) }
        if let colon { name = name[..<colon] }
        hasBrackets = name.first == "[" && name.last == "]"
        host = Substring(hasBrackets ? name.dropFirst().dropLast() : name)
    }

    package var user: Substring? { login?.cut(at: ":").before }
    package var password: Substring? { login?.cut(at: ":").after }

    /// The query's parameters in order. The value is nil for a parameter without `=`.
    package var parameters: [(name: Substring, value: Substring?)] {
        (query ?? "").unicodeScalars.split(separator: "&").map { Substring($0).cut(at: "=") }.map { ($0.0, $0.1) }
    }

    /// The host and the port to connect to, or nil if either is invalid.
    package func endpoint(defaultPort: Int) -> (host: String, port: Int)? {
        guard !host.isEmpty, hasBrackets || !host.contains(where: ":[".contains),
            let port = port.map({ Int($0) }) ?? defaultPort, (1...65_535).contains(port)
        else { return nil }
        return (String(host), port)
    }

    /// Replaces the password of every URI in a list by `***`. A password may itself contain commas, colons and `@`.
    package static func hidingPasswords(in list: String) -> String {
        list.split(separator: "://", omittingEmptySubsequences: false).map { part in
            guard let password = URI(part, loginEndsBefore: "").password else { return String(part) }
            return "\(part[..<password.startIndex])***\(part[password.endIndex...])"
        }.joined(separator: "://")
    }
}

extension StringProtocol {
    /// Whether this host name or IP address, without brackets, can only mean the local machine. A name that merely
    /// begins with `127.` can resolve to any address.
    package var isLoopbackHost: Bool {
        let parts = dropFirst(hasPrefix("::ffff:") ? 7 : 0).split(separator: ".", omittingEmptySubsequences: false)
        // Resolvers also read short forms, such as 127.1.
        let isAddress =
            (2...4).contains(parts.count) && parts.allSatisfy { $0.first?.isNumber == true && UInt32($0) != nil }
        return self == "localhost" || self == "::1" || (isAddress && parts[0] == "127")
    }
}

extension Substring {
    /// Splits at the first separator. It compares scalars, because a combining mark must not hide a separator.
    fileprivate func cut(at separator: Unicode.Scalar) -> (before: Substring, after: Substring?) {
        guard let index = unicodeScalars.firstIndex(of: separator) else { return (self, nil) }
        return (Substring(unicodeScalars[..<index]), Substring(unicodeScalars[index...].dropFirst()))
    }
}
