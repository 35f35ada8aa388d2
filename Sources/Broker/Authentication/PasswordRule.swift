package import Topology

/// The requirement that `credential_validator` sets for a new password.
package enum PasswordRule: Hashable, Sendable {
    case any
    /// In bytes, as in RabbitMQ.
    case minimumLength(Int)
    case pattern(PermissionPattern)

    package func objection(to password: String) -> String? {
        switch self {
        case .minimumLength(let length) where password.utf8.count < length:
            "the password must be at least \(length) bytes long"
        case .pattern(let pattern) where !pattern.matches(password):
            "the password does not match credential_validator.regexp"
        default: nil
        }
    }
}
