/// What an operation does to a resource, in RabbitMQ's access model.
package enum PermissionKind: String, Hashable, Sendable, CaseIterable, CustomStringConvertible {
    /// Create, delete or alter it.
    case configure
    /// Publish to it, or bind to it.
    case write
    /// Consume from it, or bind from it.
    case read

    /// The name used in access-refused errors.
    package var description: String { rawValue }
}

/// What one user may do in one virtual host: three patterns over resource names.
package struct Permissions: Hashable, Sendable {
    package let user: String
    package let vhost: String
    package let configure: PermissionPattern
    package let write: PermissionPattern
    package let read: PermissionPattern

    package init(user: String, vhost: String, configure: String, write: String, read: String) {
        self.user = user
        self.vhost = vhost
        self.configure = PermissionPattern(configure)
        self.write = PermissionPattern(write)
        self.read = PermissionPattern(read)
    }

    /// Whether the pattern of `kind` matches anywhere in `resource`. The default exchange is checked as `amq.default`.
    package func allows(_ kind: PermissionKind, _ resource: String) -> Bool {
        let name = resource.isEmpty ? "amq.default" : resource
        return switch kind {
        case .configure: configure.matches(name)
        case .write: write.matches(name)
        case .read: read.matches(name)
        }
    }
}

/// A compiled pattern. As with Erlang's `re:run`, it matches anywhere in a name. An empty one matches only "".
package struct PermissionPattern: Hashable, Sendable {
    /// The pattern as the user wrote it.
    package let text: String
    private let program: Program

    private enum Program: Sendable {
        case everything
        case emptyName
        case nothing
        case pattern(CompiledPattern)
    }

    /// Compiles `text`. An invalid pattern matches nothing, so check user input with `isValid` first.
    package init(_ text: String) {
        self.text = text
        switch text {
        case "", "^$": program = .emptyName
        case ".*", "^.*", ".*$", "^.*$": program = .everything
        default:
            program = CompiledPattern(text).map { .pattern($0) } ?? .nothing
        }
    }

    /// Compiles a case-insensitive pattern; nil if `text` is invalid.
    package init?(ignoringCase text: String) {
        guard let pattern = CompiledPattern(text, ignoringCase: true) else { return nil }
        self.text = text
        program = .pattern(pattern)
    }

    /// Compares the source texts byte by byte.
    package static func == (a: PermissionPattern, b: PermissionPattern) -> Bool { a.text.hasSameBytes(as: b.text) }

    package func hash(into hasher: inout Hasher) { hasher.combine(text) }

    /// Whether the text did not compile, so that the pattern matches nothing.
    var isBroken: Bool { if case .nothing = program { true } else { false } }

    package static func isValid(_ text: String) -> Bool { text.isEmpty || CompiledPattern(text) != nil }

    static func escape(_ text: String) -> String {
        var pattern = ""
        for character in text.unicodeScalars {
            if character.isASCII && !character.properties.isAlphabetic && !("0"..."9").contains(character) {
                pattern.append("\\")
            }
            pattern.unicodeScalars.append(character)
        }
        return pattern
    }

    package func matches(_ name: String) -> Bool {
        switch program {
        case .everything: true
        case .emptyName: name.isEmpty
        case .nothing: false
        case .pattern(let pattern): pattern.isFound(in: name)
        }
    }
}
