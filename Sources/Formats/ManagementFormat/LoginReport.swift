/// The answer of `/api/warren/login-test`.
package struct LoginReport: Codable, Sendable {
    package struct Backend: Codable, Sendable {
        package var name: String
        /// `accepted`, `refused` or `unavailable`.
        package var answer: String
        package var reason: String?

        package init(name: String, answer: String, reason: String? = nil) {
            (self.name, self.answer, self.reason) = (name, answer, reason)
        }
    }

    package struct User: Codable, Sendable {
        package var name: String
        package var tags, vhosts, permissions: [String]
        package var is_internal_user: Bool
        /// In milliseconds since 1970; null if the login never expires.
        package var expires_at: JSON

        package init(
            name: String, tags: [String], vhosts: [String], permissions: [String], isInternal: Bool, expiry: UInt64?
        ) {
            (self.name, self.tags, self.vhosts, self.permissions) = (name, tags, vhosts, permissions)
            (is_internal_user, expires_at) = (isInternal, expiry.map { .integer(Int64(clamping: $0)) } ?? .null)
        }
    }

    package struct Decision: Codable, Sendable {
        package var kind, name, vhost: String
        package var configure, write, read: Bool

        package init(kind: String, name: String, vhost: String, configure: Bool, write: Bool, read: Bool) {
            (self.kind, self.name, self.vhost) = (kind, name, vhost)
            (self.configure, self.write, self.read) = (configure, write, read)
        }
    }

    package var backends: [Backend]
    package var accepted = false
    /// Why the login is refused. If it is set, the fields below are omitted.
    package var reason: String?
    package var user: User?
    package var decisions: [Decision]?
    /// Why a backend could not make a decision.
    package var failure: String?

    package init(backends: [Backend]) { self.backends = backends }
}
