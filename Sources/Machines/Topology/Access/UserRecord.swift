/// A user of the internal database.
package struct UserRecord: Hashable, Sendable {
    /// 1...255 bytes.
    package var name: String
    /// Nil for a user that cannot log in with a password.
    package var passwordHash: PasswordHash?
    /// Such as `administrator`, `monitoring`, `management`; at most 64.
    package var tags: [String]

    package init(name: String, passwordHash: PasswordHash?, tags: [String] = []) {
        self.name = name
        self.passwordHash = passwordHash
        self.tags = tags
    }
}
