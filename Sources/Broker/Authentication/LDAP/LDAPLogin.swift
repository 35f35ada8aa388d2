package import Gateway
import Topology

/// A user whom the LDAP directory has authenticated, and the binds and searches that decide the user's permissions.
package struct LDAPLogin: Sendable {
    package let name: String
    package let dn: String
    package private(set) var tags: [String] = []
    /// A warning about a tag query that names a missing group.
    private(set) var warning: String?
    /// The credentials for queries. They are the user's own unless `other_bind` is set.
    private let identity: LDAPIdentity

    /// Returns the refusal for a login that can be rejected without asking a server; otherwise nil.
    package static func refusal(user: String, password: [UInt8]?, _ options: LDAPOptions) -> LoginRefusal? {
        // A directory ignores such spaces, which would give one user many names.
        guard user.split(whereSeparator: \.isWhitespace).joined(separator: " ") == user else {
            return .refused("the user name has leading, trailing or repeated white space")
        }
        guard let password else {
            guard options.otherAccount.identity != nil else {
                return .refused("a login without a password needs auth_ldap.other_bind")
            }
            return user.isEmpty || user.utf8.contains(0) ? .unknownUser : nil
        }
        return LDAPIdentity(name: user, password: password) == nil ? .wrongPassword : nil
    }

    /// - Parameter password: nil if a certificate or another backend has authenticated the user.
    package static func logIn(
        user: String, password: [UInt8]?, client: LoginClient, _ options: LDAPOptions, _ directory: any LDAPDirectory
    ) throws -> Result<LDAPLogin, LoginRefusal> {
        if let refusal = refusal(user: user, password: password, options) { return .failure(refusal) }
        var variables = LDAPText.variables(user: user)
        var dn = fill(options.userDNPattern, variables)
        var bindName = options.userBindPattern.map { fill($0, variables) } ?? dn
        var attribute = options.lookupAttribute
        let notFoundRefusal = password == nil ? LoginRefusal.unknownUser : .wrongPassword

        func lookUp() throws -> LoginRefusal? {
            guard let attribute = attribute.take(), let base = options.lookupBase else { return nil }
            let filter = LDAPText.filter(attribute, equals: dn)
            guard let foundDNs = try directory.search(base, .subtree, filter: filter, attribute: nil) else {
                throw LDAPFailure("auth_ldap.dn_lookup_base '\(base)' does not exist or cannot be read")
            }
            guard foundDNs.count == 1 else {
                return foundDNs.isEmpty
                    ? notFoundRefusal : .refused("the DN lookup has found \(foundDNs.count) entries")
            }
            dn = foundDNs[0]
            bindName = foundDNs[0]
            return nil
        }

        let lookupIdentity = options.lookupAccount.identity ?? (password == nil ? options.otherAccount.identity : nil)
        if attribute != nil, let lookupIdentity {
            try bind(lookupIdentity, directory)
            if let refusal = try lookUp() { return .failure(refusal) }
        }
        var userIdentity: LDAPIdentity?
        if let password {
            userIdentity = LDAPIdentity(name: bindName, password: password)
            guard let userIdentity, try directory.bind(userIdentity) == nil else { return .failure(.wrongPassword) }
            if let refusal = try lookUp() { return .failure(refusal) }
        }
        guard let identity = options.otherAccount.identity ?? userIdentity else { return .failure(notFoundRefusal) }
        var login = LDAPLogin(name: user, dn: dn, identity: identity)
        let queries = options.rules.tags
        if !queries.isEmpty && identity != userIdentity { try bind(identity, directory) }
        variables["user_dn"] = dn
        variables["vhost"] = client.vhost
        let evaluator = LDAPEvaluator(directory, variables: variables, groupBase: options.groupBase ?? "")
        login.tags = try queries.filter { try evaluator.evaluate($0.query) == true }.map(\.tag)
        login.warning = evaluator.missingGroup.map(describe(missingGroup:))
        return .success(login)
    }

    private init(name: String, dn: String, identity: LDAPIdentity) {
        self.name = name
        self.dn = dn
        self.identity = identity
    }

    /// - Throws: a `LoginRefusal` if the access is denied because a group is missing.
    package func allows(
        _ request: PermissionRequest, client: LoginClient, _ options: LDAPOptions, _ directory: any LDAPDirectory
    ) throws -> Bool {
        var variables = LDAPText.variables(user: name)
        variables["user_dn"] = dn
        variables["vhost"] = request.vhost
        variables["client_id"] = client.id
        switch request {
        case .virtualHost: break
        case .resource(_, let kind, let name, let permission):
            variables.merge(["resource": kind.rawValue, "name": name, "permission": permission.rawValue]) { $1 }
        case .topic(_, let exchange, let key, let permission):
            variables.merge(["resource": "topic", "name": exchange, "permission": permission.rawValue]) { $1 }
            variables["routing_key"] = key
            for name in ["username", "vhost", "client_id"] { variables["variable_map.\(name)"] = variables[name] }
        }
        try LDAPLogin.bind(identity, directory)
        let evaluator = LDAPEvaluator(directory, variables: variables, groupBase: options.groupBase ?? "")
        let answer = try evaluator.evaluate(options.rules.query(LDAPRules.Subject(request)))
        if answer == nil, let group = evaluator.missingGroup {
            throw LoginRefusal.refused(LDAPLogin.describe(missingGroup: group))
        }
        return answer == true
    }

    private static func describe(missingGroup: String) -> String {
        "the group '\(missingGroup)' does not exist or cannot be read"
    }

    /// A pattern without `=` yields a name such as `user@example.com` instead of a DN, so its values are not escaped.
    private static func fill(_ pattern: String, _ variables: LDAPText.Variables) -> String {
        pattern.contains("=") ? LDAPText.dn(pattern, variables) : LDAPText.fill(pattern, variables)
    }

    private static func bind(_ identity: LDAPIdentity, _ directory: any LDAPDirectory) throws {
        if let reason = try directory.bind(identity) { throw LDAPFailure("the bind as \(identity) failed: \(reason)") }
    }
}
