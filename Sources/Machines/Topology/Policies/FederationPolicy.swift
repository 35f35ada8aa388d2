/// The upstreams from which a policy federates its exchanges and queues.
package enum FederationPolicy: Hashable, Sendable {
    case upstream(String)
    /// The set `all` contains every upstream of the virtual host.
    case set(String)
    /// A regular expression, searched for in the names of the upstreams.
    case pattern(String)

    /// The policy keys, in their order of precedence.
    static let keys = ["federation-upstream", "federation-upstream-set", "federation-upstream-pattern"]

    /// Nil if the key is not about federation, or if its value is invalid.
    init?(key: String, _ value: TopologyValue?) {
        guard case .string(let text)? = value else { return nil }
        switch key {
        case "federation-upstream": self = .upstream(text)
        case "federation-upstream-set": self = .set(text)
        case "federation-upstream-pattern":
            guard text.utf8.count <= TopologyLimit.text, text.isEmpty || PermissionPattern.isValid(text) else {
                return nil
            }
            self = .pattern(text)
        default: return nil
        }
    }

    /// The names among `upstreams` in which a pattern is found.
    package static func names(_ upstreams: [String], matching pattern: String) -> [String] {
        guard !pattern.isEmpty else { return upstreams }
        let compiled = PermissionPattern(pattern)
        return upstreams.filter { compiled.matches($0) }
    }
}

extension PolicyRecord {
    /// Nil if the policy federates nothing. An imported policy may have invalid values, which are ignored, or several
    /// federation keys, of which the first valid one counts.
    package var federation: FederationPolicy? {
        federationKey.flatMap { FederationPolicy(key: $0, definition[$0]) }
    }

    private var federationKey: String? {
        guard kind == .user else { return nil }
        return FederationPolicy.keys.first { FederationPolicy(key: $0, definition[$0]) != nil }
    }

    /// Why the federation keys are refused; nil if they are valid or absent.
    var federationProblem: String? {
        let fields = definition.fields.filter { FederationPolicy.keys.contains($0.name) }
        guard fields.count < 2 else {
            return "cannot specify federation-upstream, federation-upstream-set or federation-upstream-pattern together"
        }
        guard let field = fields.first, federation == nil else { return nil }
        return "\(field.value.term) is not a valid value of \(field.name)"
    }

    /// Why one of the federation keys has no effect; nil if it has one.
    func federationWarning(about key: String) -> String? {
        if kind == .operator { return "\(key) has no effect in an operator policy" }
        if FederationPolicy(key: key, definition[key]) == nil {
            return "\(key) has no effect, because its value is invalid"
        }
        if let federationKey, federationKey != key { return "\(key) has no effect next to \(federationKey)" }
        return scope == .streams ? "\(key) has no effect on streams" : nil
    }
}
