import Gateway
import Topology

/// The permissions that a token's scopes grant, such as `read:vhost/name` and `write:vhost/exchange/routing-key`.
struct ScopePolicy: AccessPolicy {
    private struct Grant: Sendable {
        let permission: PermissionKind
        /// The virtual host, the resource and optionally the routing key.
        let patterns: [ScopePattern]
    }

    private var grants: [Grant] = []
    private(set) var tags: [String] = []
    /// The scopes without their prefix, with a remark on those that are ignored.
    private(set) var summary: [String] = []

    /// - Parameter scopes: without their prefix. Those that are malformed or mean nothing to a broker are ignored.
    init(scopes: [String], prefix: String, variables: [String: [UInt8]]) {
        if scopes.isEmpty { summary = ["no scope begins with '\(prefix)'; see scope_prefix and additional_scopes_key"] }
        for scope in scopes {
            let kindAndPath = Array(scope.utf8).split(separator: UInt8(ascii: ":"), maxSplits: 1)
            var isInForce = false
            defer { summary.append(isInForce ? scope : "\(scope) (ignored: not PERMISSION:VHOST/NAME or tag:TAG)") }
            guard kindAndPath.count == 2, kindAndPath[0].startIndex == 0 else { continue }
            let kind = String(decoding: kindAndPath[0], as: UTF8.self)
            if kind == "tag" {
                tags.append(String(decoding: kindAndPath[1], as: UTF8.self))
            } else {
                let parts = kindAndPath[1].split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
                let patterns = parts.compactMap { ScopePattern($0, variables: variables) }
                guard let permission = PermissionKind(rawValue: kind), (2...3).contains(parts.count),
                    patterns.count == parts.count
                else { continue }
                grants.append(Grant(permission: permission, patterns: patterns))
            }
            isInForce = true
        }
    }

    func decision(on request: PermissionRequest, for client: LoginClient) -> Bool? {
        switch request {
        case .virtualHost(let vhost): allows(nil, [vhost])
        case .resource(let vhost, _, let name, let permission): allows(permission, [vhost, name])
        case .topic(let vhost, let exchange, let key, let permission): allows(permission, [vhost, exchange, key])
        }
    }

    /// As in RabbitMQ, a scope without a routing key allows no routing key of a topic exchange.
    private func allows(_ permission: PermissionKind?, _ path: [String]) -> Bool {
        let names = path.map { Array($0.utf8) }
        return grants.contains { grant in
            (permission == nil || grant.permission == permission) && grant.patterns.count >= names.count
                && zip(grant.patterns, names).allSatisfy { $0.matches($1, vhost: names[0]) }
        }
    }
}
