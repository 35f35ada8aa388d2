package import Gateway
package import Logging
package import Primitives

/// The `auth_oauth2.*` settings.
package struct OAuth2Options: BackendOptions {
    package static let names = ["oauth2", "oauth"]
    package static let keyPrefix = "auth_oauth2."

    private var topLevel = ResourceServerOptions()
    private var servers: [String: ResourceServerOptions] = [:]
    /// The identity providers by name. The provider that the top-level keys configure has the name nil.
    private var providers: [String?: ProviderOptions] = [:]
    private(set) var refreshInterval = Interval.seconds(60)

    package init() {}

    package mutating func apply(_ key: String, _ value: String) -> KeyOutcome {
        let path = key.split(separator: ".").map(String.init)
        let rest = Array(path.dropFirst(2))
        switch (path.first ?? "", path.count) {
        case ("resource_server_id", 1): topLevel.id = value
        case ("default_oauth_provider", 1): topLevel.provider = value
        case ("jwks_refresh_interval", 1): return .milliseconds(value, from: 1_000, &refreshInterval)
        case ("oauth_providers", 3...): return providers[path[1], default: .init()].apply(rest, value)
        case ("resource_servers", 3) where rest == ["id"]: servers[path[1], default: .init()].id = value
        case ("resource_servers", 3) where rest == ["oauth_provider_id"]:
            servers[path[1], default: .init()].provider = value
        case ("resource_servers", 3...): return servers[path[1], default: .init()].apply(rest, value)
        default:
            let outcome = topLevel.apply(path, value)
            return outcome == .unknown ? providers[nil, default: .init()].apply(path, value) : outcome
        }
        return .applied
    }

    package var problems: [String] {
        let prefix = OAuth2Options.keyPrefix
        let allServers = resourceServers
        var problems = topLevel.problems(section: prefix)
        problems += servers.flatMap { $1.problems(section: "\(prefix)resource_servers.\($0).") }.sorted()
        if allServers.isEmpty {
            problems.append("\(prefix)resource_server_id is not set, but auth_backends lists oauth2")
        }
        if Set(allServers.map(\.id)).count < allServers.count {
            problems.append("\(prefix)resource_servers has the same ID twice")
        }
        for server in allServers {
            let (options, section) = provider(named: server.options.provider)
            guard !options.downloadsKeys && options.keyFiles.isEmpty else { continue }
            problems.append("\(section)issuer, jwks_uri or signing_keys must be set for resource server '\(server.id)'")
        }
        return problems
    }

    package func makeBackend(logger: Logger) throws(ConfigurationError) -> any Authenticator {
        try OAuth2Backend(self, logger: logger)
    }

    // MARK: Resource servers and providers

    var resourceServers: [ResourceServer] {
        let namedServers = servers.sorted { $0.key < $1.key }.map {
            ResourceServer(id: $0.value.id ?? $0.key, options: $0.value.inheriting(from: topLevel))
        }
        guard let id = topLevel.id, !id.isEmpty else { return namedServers }
        return [ResourceServer(id: id, options: topLevel)] + namedServers
    }

    /// The audiences that are accepted, beginning with `resource_server_id`.
    package var resourceServerIDs: [String] { resourceServers.map(\.id) }

    /// - Parameter id: nil for the default provider.
    package func issuer(ofResourceServer id: String?) -> String? { provider(ofResourceServer: id).options.issuer }

    /// Returns a provider's settings and the prefix of their keys.
    func provider(named name: String?) -> (options: ProviderOptions, section: String) {
        (providers[name] ?? ProviderOptions(), OAuth2Options.keyPrefix + (name.map { "oauth_providers.\($0)." } ?? ""))
    }

    func provider(ofResourceServer id: String?) -> (options: ProviderOptions, section: String) {
        provider(named: (resourceServers.first { $0.id == id }?.options ?? topLevel).provider)
    }

    func resourceServer(for token: WebToken) throws(LoginRefusal) -> ResourceServer {
        let audience = token.claims["aud"]?.words ?? []
        let allServers = resourceServers
        let namedServers = allServers.filter { audience.contains($0.id) }
        let candidates =
            namedServers.isEmpty ? allServers.filter { $0.options.verifiesAudience == false } : namedServers
        guard candidates.count <= 1 else { throw .refused("the token's audience fits more than one resource server") }
        guard let server = candidates.first else {
            throw .refused("the token's audience does not include \(allServers.map(\.id).joined(separator: " or "))")
        }
        return server
    }

    /// Checks the times of a token whose signature and issuer have been verified, and returns its user.
    package func principal(
        ofVerified token: WebToken, for client: LoginClient, now: WallTime
    ) throws(LoginRefusal) -> Principal {
        let server = try resourceServer(for: token)
        let expiry = try token.expiry(isRequired: server.options.requiresExpiry ?? true, now: now)
        var principal = try server.principal(of: token, for: client)
        principal.expiry = expiry
        return principal
    }
}
