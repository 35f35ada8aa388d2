/// The settings of one resource server. Unset options are inherited from the top-level keys.
struct ResourceServerOptions: Sendable {
    var id: String?
    var provider: String?
    private(set) var type: String?
    private(set) var scopePrefix: String?
    private(set) var additionalScopesKey: String?
    private(set) var verifiesAudience: Bool?
    private(set) var requiresExpiry: Bool?
    /// The `preferred_username_claims`, by the last part of their keys.
    private var usernameClaims: [String: String] = [:]
    private var namedAliases: [String: [String]] = [:]
    /// The form for aliases that cannot be part of a key, by index.
    private var indexedAliases: [String: (alias: String?, scopes: [String]?)] = [:]

    var preferredClaims: [String] {
        usernameClaims.sorted { (Int($0.key) ?? .max, $0.key) < (Int($1.key) ?? .max, $1.key) }.map(\.value)
    }

    var aliases: [String: [String]] {
        var allAliases = namedAliases
        for entry in indexedAliases.values {
            if let alias = entry.alias { allAliases[alias, default: []] += entry.scopes ?? [] }
        }
        return allAliases
    }

    /// - Parameter section: the prefix of the keys.
    func problems(section: String) -> [String] {
        indexedAliases.filter { $0.value.alias == nil || $0.value.scopes == nil }.keys.sorted().map {
            "\(section)scope_aliases.\($0).alias and \(section)scope_aliases.\($0).scope must both be set"
        }
    }

    /// - Parameter path: the parts of the key.
    mutating func apply(_ path: [String], _ value: String) -> KeyOutcome {
        switch (path.first ?? "", path.count) {
        case ("resource_server_type", 1): type = value
        case ("scope_prefix", 1): scopePrefix = value == "''" || value == "\"\"" ? "" : value
        case ("additional_scopes_key", 1): additionalScopesKey = value
        case ("verify_aud", 1), ("require_exp", 1):
            var flag = true
            let outcome = KeyOutcome.flag(value, &flag)
            if path[0] == "verify_aud" { verifiesAudience = flag } else { requiresExpiry = flag }
            return outcome
        case ("preferred_username_claims", 2): usernameClaims[path[1]] = value
        case ("scope_aliases", 3) where path[2] == "alias": indexedAliases[path[1], default: (nil, nil)].alias = value
        case ("scope_aliases", 3) where path[2] == "scope":
            indexedAliases[path[1], default: (nil, nil)].scopes = value.words
        case ("scope_aliases", 2...): namedAliases[path.dropFirst().joined(separator: ".")] = value.words
        default: return .unknown
        }
        return .applied
    }

    func inheriting(from root: ResourceServerOptions) -> ResourceServerOptions {
        var merged = self
        merged.provider = provider ?? root.provider
        merged.type = type ?? root.type
        merged.scopePrefix = scopePrefix ?? root.scopePrefix
        merged.additionalScopesKey = additionalScopesKey ?? root.additionalScopesKey
        merged.verifiesAudience = verifiesAudience ?? root.verifiesAudience
        merged.requiresExpiry = requiresExpiry ?? root.requiresExpiry
        if usernameClaims.isEmpty { merged.usernameClaims = root.usernameClaims }
        if aliases.isEmpty {
            merged.namedAliases = root.namedAliases
            merged.indexedAliases = root.indexedAliases
        }
        return merged
    }
}
