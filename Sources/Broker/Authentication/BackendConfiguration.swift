package import Gateway
package import Logging
import Primitives

/// The chains of login backends that a configuration names, with the settings of each backend.
package struct BackendConfiguration: Sendable {
    /// One position in a chain: a backend that checks credentials, and the backend that decides permissions.
    private struct Entry: Hashable {
        var authentication: String?
        var authorization: String?

        var names: [String] { [authentication, authorization].compactMap(\.self) }

        /// - Parameter role: the key's suffix after the position: nil, `authn` or `authz`.
        mutating func set(role: Substring?, to value: String) -> KeyOutcome {
            guard let name = BackendConfiguration.backendName(value) else {
                return .invalid(expected: BackendConfiguration.knownNames.joined(separator: ", "))
            }
            if role == "authz" { authorization = name } else { authentication = name }
            return .applied
        }
    }

    private static let kinds: [any BackendOptions.Type] = [
        HTTPBackendOptions.self, LDAPOptions.self, OAuth2Options.self,
    ]
    private static let chainPrefix = "auth_backends."
    private static let httpChainPrefix = "http_dispatch.auth_backends."
    private static let cachePrefix = "auth_cache."
    private static let internalName = "internal"
    private static let cacheName = "cache"
    private static var knownNames: [String] { [internalName] + kinds.map { $0.names[0] } + [cacheName] }

    private var chain: [UInt: Entry] = [:]
    /// The chain of the HTTP API, if it has its own.
    private var httpChain: [UInt: Entry] = [:]
    private var cachedEntry = Entry()
    private var cacheLifetime = Interval.seconds(15)
    private var cachesRefusals = false
    private var options: [String: any BackendOptions] = [:]

    package init() {}

    package static let keyPrefixes = [chainPrefix, httpChainPrefix, cachePrefix] + kinds.map { $0.keyPrefix }

    package static func owns(_ key: String) -> Bool { keyPrefixes.contains(where: key.hasPrefix) }

    /// The outcome that a setting would have if its backend were in use.
    package static func outcome(of key: String, _ value: String) -> KeyOutcome {
        var scratchConfiguration = BackendConfiguration()
        for (position, name) in knownNames.enumerated() {
            scratchConfiguration.chain[UInt(position)] = Entry(authentication: name)
        }
        return scratchConfiguration.apply(key, value)
    }

    /// The order in which keys must be applied. Keys of a lower rank decide whether those of a higher rank are in use.
    package static func rank(of key: String) -> Int {
        key.hasPrefix(chainPrefix) || key.hasPrefix(httpChainPrefix) ? 0 : key.hasPrefix(cachePrefix) ? 1 : 2
    }

    private static func backendName(_ value: String) -> String? {
        let prefix = "rabbit_auth_backend_"
        let value = value.lowercased()
        let name = value.hasPrefix(prefix) ? String(value.dropFirst(prefix.count)) : value
        return name == internalName || name == cacheName ? name : kinds.first { $0.names.contains(name) }?.names[0]
    }

    private var namesInUse: Set<String> {
        let chainNames = Set((Array(chain.values) + httpChain.values).flatMap(\.names))
        return chainNames.contains(BackendConfiguration.cacheName) ? chainNames.union(cachedEntry.names) : chainNames
    }

    /// The settings of a backend that is in use.
    package func options<Options: BackendOptions>(_ kind: Options.Type) -> Options? {
        namesInUse.contains(kind.names[0]) ? options[kind.names[0]] as? Options ?? Options() : nil
    }

    // MARK: Settings

    package mutating func apply(_ key: String, _ value: String) -> KeyOutcome {
        let unusedReason = "auth_backends does not list this backend"
        for (prefix, path) in [(Self.chainPrefix, \Self.chain), (Self.httpChainPrefix, \Self.httpChain)]
        where key.hasPrefix(prefix) {
            let parts = key.dropFirst(prefix.count).split(separator: ".", maxSplits: 1)
            let role = parts.dropFirst().first
            guard let position = parts.first.flatMap({ UInt($0) }), [nil, "authn", "authz"].contains(role) else {
                // Do not fail the start: earlier releases accepted any such key that names the internal backend.
                let isInternal = BackendConfiguration.backendName(value) == BackendConfiguration.internalName
                return isInternal ? .ignored(reason: "it names no position in the chain") : .unknown
            }
            return self[keyPath: path][position, default: Entry()].set(role: role, to: value)
        }
        if key.hasPrefix(BackendConfiguration.cachePrefix) {
            guard namesInUse.contains(BackendConfiguration.cacheName) else { return .ignored(reason: unusedReason) }
            return applyCacheKey(key.dropFirst(BackendConfiguration.cachePrefix.count), value)
        }
        guard let kind = BackendConfiguration.kinds.first(where: { key.hasPrefix($0.keyPrefix) }) else {
            return .unknown
        }
        guard namesInUse.contains(kind.names[0]) else { return .ignored(reason: unusedReason) }
        return options[kind.names[0], default: kind.init()].apply(String(key.dropFirst(kind.keyPrefix.count)), value)
    }

    private mutating func applyCacheKey(_ key: Substring, _ value: String) -> KeyOutcome {
        switch key {
        case "cached_backend", "cached_backend.authn", "cached_backend.authz":
            guard BackendConfiguration.backendName(value) != BackendConfiguration.cacheName else {
                return .invalid(expected: "another backend than the cache")
            }
            return cachedEntry.set(role: key.split(separator: ".").dropFirst().first, to: value)
        case "cache_ttl": return .milliseconds(value, from: 0, &cacheLifetime)
        case "cache_refusals": return .flag(value, &cachesRefusals)
        case "cache_module": return .ignored(reason: "Warren has one kind of cache")
        default: return .unknown
        }
    }

    /// The errors that involve several settings. Each line begins with the key that it concerns.
    package var problems: [String] {
        var entries =
            chain.map { ("\(Self.chainPrefix)\($0)", $1) } + httpChain.map { ("\(Self.httpChainPrefix)\($0)", $1) }
        entries.append(("auth_cache.cached_backend", cachedEntry))
        let entriesWithoutAuthn = entries.filter {
            $1.authentication == nil
                && ($1.authorization ?? BackendConfiguration.internalName) != BackendConfiguration.internalName
        }
        return entriesWithoutAuthn.map { "\($0.0).authz needs \($0.0).authn" }.sorted()
            + BackendConfiguration.kinds.filter { namesInUse.contains($0.names[0]) }
            .flatMap { (options[$0.names[0]] ?? $0.init()).problems }
    }

    /// Warnings about settings that are valid but probably unintended.
    package var warnings: [String] {
        let entries = Array(chain.values) + httpChain.values + [cachedEntry]
        let isAuthorizer = entries.contains { $0.authorization ?? $0.authentication == LDAPOptions.names[0] }
        guard isAuthorizer, options(LDAPOptions.self)?.rules.decidesAccess == false else { return [] }
        return [
            "auth_ldap: every user of the directory may use every virtual host and resource; "
                + "set auth_ldap.groups.* or auth_ldap.queries.*"
        ]
    }

    // MARK: Backends

    package func install(in logins: inout LoginOptions, logger: Logger) throws(ConfigurationError) {
        var backends: [String: any Authenticator] = [BackendConfiguration.internalName: InternalAuthenticator()]
        for kind in BackendConfiguration.kinds where namesInUse.contains(kind.names[0]) {
            backends[kind.names[0]] = try (options[kind.names[0]] ?? kind.init()).makeBackend(logger: logger)
        }
        func backend(for entry: Entry) -> any Authenticator {
            let first = entry.authentication.flatMap { backends[$0] } ?? InternalAuthenticator()
            guard let name = entry.authorization, name != first.name, let second = backends[name] else { return first }
            return SplitBackend(authentication: first, authorization: second)
        }
        backends[BackendConfiguration.cacheName] = CacheBackend(
            backend(for: cachedEntry), lifetime: cacheLifetime, cachesRefusals: cachesRefusals)
        // A login frame must hold the largest token, and the fields around it.
        if options(OAuth2Options.self) != nil { logins.frameSize = UInt32(WebToken.sizeLimit) + 8_192 }
        if !chain.isEmpty { logins.backends = chain.sorted { $0.key < $1.key }.map { backend(for: $0.value) } }
        if !httpChain.isEmpty {
            logins.httpBackends = httpChain.sorted { $0.key < $1.key }.map { backend(for: $0.value) }
        }
    }
}
