package import Gateway
package import Logging
import Primitives

package enum KeyOutcome: Hashable, Sendable {
    case applied
    /// The value is wrong. The text completes "expected …".
    case invalid(expected: String)
    /// The key is RabbitMQ's, and has no effect here for this reason.
    case ignored(reason: String)
    /// Ignoring the key would weaken or change who may log in, so the node does not start.
    case unsupported(reason: String)
    case unknown
}

/// The settings of one kind of login backend. They are read only if the backend is in use.
package protocol BackendOptions: Sendable {
    /// The names in `auth_backends`, the usual one first.
    static var names: [String] { get }
    /// The common prefix of the backend's keys, such as `auth_http.`.
    static var keyPrefix: String { get }

    init()

    /// - Parameter key: without the prefix.
    mutating func apply(_ key: String, _ value: String) -> KeyOutcome
    /// The errors that involve several settings. Each line begins with the key that it concerns.
    var problems: [String] { get }
    /// Reads the files that the settings name. It does not contact the backend.
    func makeBackend(logger: Logger) throws(ConfigurationError) -> any Authenticator
}

extension KeyOutcome {
    /// Assigns `true` or `false`, in any letter case.
    package static func flag(_ value: String, _ target: inout Bool) -> KeyOutcome {
        let spellings: [String: Bool] = ["true": true, "on": true, "false": false, "off": false]
        guard let flag = spellings[value.lowercased()] else { return .invalid(expected: "true or false") }
        target = flag
        return .applied
    }

    /// Assigns a number of milliseconds, of at most a day.
    static func milliseconds(_ value: String, from minimum: UInt64 = 1, _ target: inout Interval) -> KeyOutcome {
        guard let number = UInt64(value), (minimum...86_400_000).contains(number) else {
            return .invalid(expected: "milliseconds, from \(minimum) to 86400000")
        }
        target = .milliseconds(number)
        return .applied
    }
}
