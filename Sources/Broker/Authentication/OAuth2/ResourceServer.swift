import Gateway
import ManagementFormat

/// An audience that the node accepts, with the rules that turn a token's claims into a user.
struct ResourceServer: Sendable {
    private static let scopeLimit = 2_048

    let id: String
    let options: ResourceServerOptions

    private var prefix: String { options.scopePrefix ?? id + "." }

    /// - Parameter token: its signature must have been verified.
    func principal(of token: WebToken, for client: LoginClient) throws(LoginRefusal) -> Principal {
        let scopes = self.scopes(in: .object(token.claims))
        guard scopes.count <= ResourceServer.scopeLimit else {
            throw .refused("the token has more than \(ResourceServer.scopeLimit) scopes")
        }
        let stringClaims = token.claims.compactMapValues(\.string)
        let policy = ScopePolicy(scopes: scopes, prefix: prefix, variables: stringClaims.mapValues { Array($0.utf8) })
        let name = (options.preferredClaims + ["sub", "client_id"]).compactMap { stringClaims[$0] }.first ?? "unknown"
        return Principal(name: name, tags: policy.tags, grants: .external(Authorization(policy, for: client)))
    }

    /// Returns the scopes that have this server's prefix, without it.
    private func scopes(in claims: JSON) -> [String] {
        var scopes = Set(claims["scope"]?.words ?? [])
        // The first path is where Keycloak puts the permissions of a requesting party token.
        for path in ["authorization.permissions.scopes"] + (options.additionalScopesKey?.words ?? []) {
            scopes.formUnion(self.scopes(in: claims, at: path.split(separator: ".")[...]))
            // A claim's own name may contain dots, as those in the form of a URL do.
            if let claim = claims[path] { scopes.formUnion(self.scopes(in: claim, at: [])) }
        }
        let aliases = options.aliases
        scopes.formUnion(scopes.flatMap { aliases[$0] ?? [] })
        let prefix = self.prefix.utf8
        let unprefixedScopes = scopes.filter { $0.utf8.starts(with: prefix) }.map {
            String(decoding: $0.utf8.dropFirst(prefix.count), as: UTF8.self)
        }
        return Set(unprefixedScopes + (claims["authorization_details"]?.array ?? []).flatMap(scopes(ofDetail:)))
            .sorted()
    }

    private func scopes(in value: JSON, at path: ArraySlice<Substring>) -> [String] {
        guard let name = path.first else {
            // An object lists the scopes by resource server.
            return value[id]?.words.map { "\(id).\($0)" } ?? value.words
        }
        return (value.array ?? [value]).compactMap { $0[String(name)] }.flatMap { scopes(in: $0, at: path.dropFirst()) }
    }

    /// Translates one entry of a rich authorization request (RFC 9396).
    private func scopes(ofDetail detail: JSON) -> [String] {
        guard let type = options.type, !type.isEmpty, detail["type"]?.string == type else { return [] }
        func list(_ name: String) -> [String] { detail[name]?.string.map { [$0] } ?? detail[name]?.words ?? [] }
        let paths = list("locations").compactMap(path(ofLocation:))
        guard !paths.isEmpty else { return [] }
        return Set(list("actions")).flatMap { action -> [String] in
            switch action {
            case "configure", "read", "write": paths.map { "\(action):\($0)" }
            case "administrator", "management", "monitoring", "policymaker": ["tag:\(action)"]
            default: []
            }
        }
    }

    /// Translates a location such as `cluster:finance/vhost:prod/queue:*`. Returns nil if it is for another cluster.
    private func path(ofLocation location: String) -> String? {
        var parts: [Substring: Substring] = [:]
        for attribute in location.split(separator: "/") {
            let pair = attribute.split(separator: ":", maxSplits: 1)
            if pair.count == 2 { parts[pair[0]] = pair[1] }
        }
        guard let cluster = parts["cluster"],
            ScopePattern(cluster.utf8, variables: [:])?.matches(Array(id.utf8), vhost: []) == true
        else { return nil }
        if let queue = parts["queue"], let exchange = parts["exchange"], queue != exchange { return nil }
        let path: [Substring?] = [parts["vhost"], parts["queue"] ?? parts["exchange"], parts["routing-key"]]
        return path.map { $0 ?? "*" }.joined(separator: "/")
    }
}
