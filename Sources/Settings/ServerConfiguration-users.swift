import Topology

/// The keys that are about the first user of a cluster.
extension ServerConfiguration {
    static let userKeys: [String: Parser] = [
        "default_user": text(\.firstUser.name),
        "default_pass": password { $0.firstUser.password = $1 },
        "default_vhost": text(\.firstUser.virtualHost),
        "default_permissions.configure": pattern(\.firstUser.configure),
        "default_permissions.write": pattern(\.firstUser.write),
        "default_permissions.read": pattern(\.firstUser.read),
    ]

    private static func pattern(_ path: Path<String>) -> Parser {
        { configuration, value in
            guard PermissionPattern.isValid(value) else { return "a regular expression" }
            configuration[keyPath: path] = value
            return nil
        }
    }

    static let tagList = "default_user_tags."

    /// The first tag takes the place of what the user has without one.
    static func tagParser(_ key: String) -> Parser? {
        guard key.hasPrefix(tagList), key.count > tagList.count else { return nil }
        let tag = String(key.dropFirst(tagList.count))
        return { configuration, value in
            guard let isOn = flag(value) else { return "true or false" }
            if !configuration.firstUser.hasTags { configuration.firstUser.tags = [] }
            configuration.firstUser.hasTags = true
            if isOn { configuration.firstUser.tags.insert(tag) }
            return nil
        }
    }
}
