/// The operations of an LDAP connection. They throw if the server fails to answer them.
package protocol LDAPDirectory {
    /// Returns nil if the server accepts the credentials, and otherwise why it does not.
    func bind(_ identity: LDAPIdentity) throws -> String?

    /// Returns an attribute's values in the entries found, or their DNs without one; nil if the base does not exist.
    func search(_ base: String, _ scope: LDAPScope, filter: String, attribute: String?) throws -> [String]?
}

/// The raw values are those of the protocol.
package enum LDAPScope: Int32, Sendable {
    case base, oneLevel, subtree
}

package struct LDAPIdentity: Hashable, Sendable, CustomStringConvertible {
    package static let anonymous = LDAPIdentity()

    package private(set) var name = ""
    package private(set) var password: [UInt8] = []

    private init() {}

    /// Returns nil for an empty name or password, which servers accept as an anonymous bind (RFC 4513, section 5.1),
    /// and for one with a NUL, at which a server might cut it off.
    package init?(name: String, password: [UInt8]) {
        guard !name.isEmpty, !password.isEmpty, !name.utf8.contains(0), !password.contains(0) else { return nil }
        self.name = name
        self.password = password
    }

    package var description: String { name.isEmpty ? "anonymous" : "'\(name)'" }
}

/// A server has answered, but the answer permits no decision.
struct LDAPFailure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}
