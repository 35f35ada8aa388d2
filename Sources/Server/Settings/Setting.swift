import Gateway

package struct Setting: Hashable, Sendable {
    /// The key, without the backslashes with which RabbitMQ's files escape dots within a name.
    package var key: String
    /// The value, unquoted.
    package var value: String
    /// `file:line`, `--set` or the environment variable's name.
    package var origin: String
    /// The leniently parsed value, if it differs from the value under RabbitMQ's rules.
    var loose: LooseReading?
    /// A warning that the value may not have been parsed as intended.
    var parseWarning: String?
    /// RabbitMQ's precedence rules between keys apply only to settings from files. Otherwise the later setting wins.
    var isFromFile = false
    /// The value as it was written, if it refers to other keys, variables or files.
    var template: String?
    /// Whether the value is empty because a reference in it is broken. `origin` then names that reference.
    var isUnresolved = false

    package init(key: String, value: String, origin: String) {
        self.key = key
        self.value = value
        self.origin = origin
    }
}

/// A leniently parsed value: double quotes delimit it, and a comment starts only after a space.
///
/// It is used for Warren's own keys, and for keys whose values cannot contain quotes.
struct LooseReading: Hashable, Sendable {
    /// How RabbitMQ's syntax differs for this value. The raw value is the warning.
    enum Difference: String {
        case hash = "a '#' ends the value, as in RabbitMQ; put the value in single quotes to keep all of it"
        case quotes = "double quotes are part of the value, as in RabbitMQ; use single quotes instead"
        case lines = "the value continues up to a single quote on a later line, as in RabbitMQ"
    }

    var value: String
    var difference: Difference
}

extension Setting {
    /// The setting as a line of a configuration file, with its origin as a comment. Passwords and secrets are hidden.
    package var line: String { "\(writtenKey) = \(isSecret ? "********" : quotedValue)  # \(origin)" }

    func refers(to variable: String) -> Bool { template?.filter { $0 != " " }.contains("$(\(variable))") ?? false }

    /// The setting as it appears in error messages, with any secret hidden.
    var redactedText: String { "\(key) = \(isSecret ? "********" : value)" }

    /// The value in lower case and without quotes, for comparing it with a keyword.
    var word: String { value.withoutTypographicQuotes.filter { $0 != "\"" }.lowercased() }

    var isSecret: Bool {
        let name = key.split(separator: ".").last ?? ""
        let hasCredentials = value.contains("://") && (value.contains("@") || value.contains("password="))
        return hasCredentials
            || !name.hasSuffix("_file") && ["pass", "secret", ".key.", "psk"].contains { key.contains($0) }
    }

    private var writtenKey: String {
        let list = "loopback_users."
        guard key.hasPrefix(list) else { return key }
        return list + key.dropFirst(list.count).map { $0 == "." ? "\\." : String($0) }.joined()
    }

    private var quotedValue: String {
        let isPlain =
            value == value.trimmed && !value.contains { $0 == "#" || $0.isNewline }
            && !["'", "\""].contains(value.first ?? " ")
        if isPlain { return value }
        return value.contains("'") ? "'''\(value)'''" : "'\(value)'"
    }
}
