import Gateway

/// The queries that decide tags and permissions, from `auth_ldap.queries.*` or the plain keys `auth_ldap.groups.*`.
struct LDAPRules: Sendable {
    /// The kind of access that a query decides. The raw value is its key under `queries`.
    enum Subject: String, CaseIterable {
        case virtualHost = "vhost_access"
        case resource = "resource_access"
        case topic = "topic_access"

        init(_ request: PermissionRequest) {
            switch request {
            case .virtualHost: self = .virtualHost
            case .resource: self = .resource
            case .topic: self = .topic
            }
        }

        /// The keys under `groups` that replace the query, each with the permission that it grants.
        fileprivate var groupKeys: [(key: String, permission: String?)] {
            switch self {
            case .virtualHost: [("vhost", nil)]
            case .resource: [("configure", "configure"), ("write", "write"), ("read", "read")]
            case .topic: [("topic_write", "write"), ("topic_read", "read")]
            }
        }
    }

    private var queries: [Subject: LDAPQuery] = [:]
    private var tagQueries: [(tag: String, query: LDAPQuery)]?
    /// The patterns of groups, by key or tag and then by the number that may end the key.
    private var groups: [String: [UInt?: String]] = [:]
    private var tagGroups: [String: [UInt?: String]] = [:]
    private var memberAttribute = "member"
    private var isNested = false

    mutating func applyQuery(_ key: Substring, _ value: String) -> KeyOutcome {
        do {
            if key == "tags" {
                tagQueries = try LDAPQuery.tags(parsing: value)
            } else {
                guard let subject = Subject(rawValue: String(key)) else { return .unknown }
                queries[subject] = try LDAPQuery(parsing: value)
            }
            return .applied
        } catch {
            return .invalid(expected: error.expected)
        }
    }

    mutating func applyGroup(_ key: Substring, _ value: String) -> KeyOutcome {
        if key == "nested" { return .flag(value, &isNested) }
        if key == "member_attribute" {
            memberAttribute = value
            return LDAPText.isAttribute(value) ? .applied : .invalid(expected: "the name of an attribute")
        }
        var parts = key.split(separator: ".").map(String.init)
        let number = parts.last.flatMap { UInt($0) }
        if number != nil { parts.removeLast() }
        if parts.count == 2 && parts[0] == "tags" {
            tagGroups[parts[1], default: [:]][number] = value
        } else if parts.count == 1 && Subject.allCases.flatMap(\.groupKeys).contains(where: { $0.key == parts[0] }) {
            groups[parts[0], default: [:]][number] = value
        } else {
            return .unknown
        }
        return value.contains("=") ? .applied : .invalid(expected: "the DN of a group")
    }

    var problems: [String] {
        var keys = Subject.allCases.filter { queries[$0] != nil && hasGroups($0) }.map(\.rawValue)
        if tagQueries != nil && !tagGroups.isEmpty { keys.append("tags") }
        return keys.map { "auth_ldap.queries.\($0) cannot be combined with auth_ldap.groups keys for the same purpose" }
    }

    /// Whether a query or a group decides any permission.
    var decidesAccess: Bool { !queries.isEmpty || !groups.isEmpty }

    var usesNestedGroups: Bool {
        (Subject.allCases.map(query) + tags.map(\.query)).contains { $0.usesNestedGroups }
    }

    var tags: [(tag: String, query: LDAPQuery)] {
        tagQueries ?? tagGroups.sorted { $0.key < $1.key }.map { ($0.key, membership($0.value)) }
    }

    /// Without a setting, everything is allowed, as in RabbitMQ. If one permission has a group, those without a group
    /// are denied.
    func query(_ subject: Subject) -> LDAPQuery {
        guard hasGroups(subject) else { return queries[subject] ?? .constant(true) }
        var branches: [LDAPQuery.Branch] = []
        for (key, permission) in subject.groupKeys {
            let query = membership(groups[key] ?? [:])
            guard let permission else { return query }
            branches.append(LDAPQuery.Branch(variable: "permission", value: permission, query: query))
        }
        return .select(branches)
    }

    private func hasGroups(_ subject: Subject) -> Bool { subject.groupKeys.contains { groups[$0.key] != nil } }

    private func membership(_ patterns: [UInt?: String]) -> LDAPQuery {
        .or(
            patterns.values.sorted().map {
                isNested
                    ? .inNestedGroup($0, attribute: memberAttribute, .subtree)
                    : .inGroup($0, attribute: memberAttribute)
            })
    }
}
