/// Why a query cannot be used. The text completes "expected …".
package struct LDAPQueryError: Error, Hashable {
    package let expected: String
}

/// A condition on a user and on what the user wants to do, in RabbitMQ's query language.
package indirect enum LDAPQuery: Hashable, Sendable {
    /// An operand of `equals` and `match`.
    package enum Value: Hashable, Sendable {
        case string(String)
        case attribute(dn: String, name: String)
    }

    /// One branch of `for`.
    package struct Branch: Hashable, Sendable {
        let variable: String
        let value: String
        let query: LDAPQuery
    }

    case constant(Bool)
    case exists(String)
    case inGroup(String, attribute: String)
    case inNestedGroup(String, attribute: String, LDAPScope)
    case select([Branch])
    case not(LDAPQuery)
    case and([LDAPQuery])
    case or([LDAPQuery])
    case equals(Value, Value)
    case match(Value, expression: Value)

    var usesNestedGroups: Bool {
        switch self {
        case .inNestedGroup: true
        case .select(let branches): branches.contains { $0.query.usesNestedGroups }
        case .not(let query): query.usesNestedGroups
        case .and(let queries), .or(let queries): queries.contains { $0.usesNestedGroups }
        default: false
        }
    }
}

// MARK: Parsing

extension LDAPQuery {
    private static let syntaxByName = [
        "constant": "{constant, true | false}", "exists": "{exists, \"DN\"}",
        "in_group": "{in_group, \"DN\"[, \"attribute\"]}",
        "in_group_nested": "{in_group_nested, \"DN\"[, \"attribute\"[, subtree | single_level]]}",
        "for": "{for, [{variable, atom | <<\"binary\">>, Query}, ...]}", "not": "{'not', Query}",
        "and": "{'and', [Query, ...]}", "or": "{'or', [Query, ...]}", "equals": "{equals, Value, Value}",
        "match": "{match, Value, Value}",
    ]
    private static let scopes: [ErlangTerm: LDAPScope] = [
        .atom("subtree"): .subtree, .atom("singlelevel"): .oneLevel, .atom("single_level"): .oneLevel,
        .atom("onelevel"): .oneLevel, .atom("one_level"): .oneLevel,
    ]

    package init(parsing text: String) throws(LDAPQueryError) { try self.init(LDAPQuery.term(text)) }

    /// Parses a list of `{tag, Query}`.
    package static func tags(parsing text: String) throws(LDAPQueryError) -> [(tag: String, query: LDAPQuery)] {
        let error = LDAPQueryError(expected: "[{tag, Query}, ...]")
        guard case .list(let terms) = try LDAPQuery.term(text) else { throw error }
        return try terms.map { term throws(LDAPQueryError) in
            guard case .tuple(let pair) = term, pair.count == 2, case .atom(let tag) = pair[0] else { throw error }
            return (tag, try LDAPQuery(pair[1]))
        }
    }

    private static func term(_ text: String) throws(LDAPQueryError) -> ErlangTerm {
        do {
            return try ErlangTerm(parsing: Array(text.utf8), allowsControlEscapes: false)
        } catch {
            let location = error.excerpt.isEmpty ? "at the end" : "before '\(error.excerpt)'"
            throw LDAPQueryError(expected: "an Erlang term, with \(error.expected) \(location)")
        }
    }

    private init(_ term: ErlangTerm) throws(LDAPQueryError) {
        guard case .tuple(let parts) = term, case .atom(let name)? = parts.first,
            let form = LDAPQuery.syntaxByName[name]
        else {
            throw LDAPQueryError(
                expected: "a query of one of the forms \(LDAPQuery.syntaxByName.keys.sorted().joined(separator: ", "))")
        }
        let error = LDAPQueryError(expected: form)
        guard parts.count > 1 else { throw error }
        switch (name, parts[1], parts.count - 1) {
        case ("constant", .atom("true"), 1): self = .constant(true)
        case ("constant", .atom("false"), 1): self = .constant(false)
        case ("exists", .string(let dn), 1): self = .exists(dn)
        case ("in_group", .string(let dn), 1...2):
            self = .inGroup(dn, attribute: parts.count > 2 ? try LDAPQuery.attribute(parts[2]) : "member")
        case ("in_group_nested", .string(let dn), 1...3):
            guard let scope = parts.count > 3 ? LDAPQuery.scopes[parts[3]] : .subtree else { throw error }
            self = .inNestedGroup(dn, attribute: parts.count > 2 ? try LDAPQuery.attribute(parts[2]) : "member", scope)
        case ("for", .list(let terms), 1):
            self = .select(
                try terms.map { term throws(LDAPQueryError) in
                    guard case .tuple(let parts) = term, parts.count == 3 else { throw error }
                    switch (parts[0], parts[1]) {
                    case (.atom(let variable), .atom(let value)), (.atom(let variable), .binary(let value)):
                        return Branch(variable: variable, value: value, query: try LDAPQuery(parts[2]))
                    default: throw error
                    }
                })
        case ("not", let query, 1): self = .not(try LDAPQuery(query))
        case ("and", .list(let terms), 1): self = .and(try terms.map(LDAPQuery.init(_:)))
        case ("or", .list(let terms), 1): self = .or(try terms.map(LDAPQuery.init(_:)))
        case ("equals", let first, 2): self = .equals(try LDAPQuery.value(first), try LDAPQuery.value(parts[2]))
        case ("match", let first, 2):
            self = .match(try LDAPQuery.value(first), expression: try LDAPQuery.value(parts[2]))
        default: throw error
        }
    }

    private static func attribute(_ term: ErlangTerm) throws(LDAPQueryError) -> String {
        guard case .string(let name) = term, LDAPText.isAttribute(name) else {
            throw LDAPQueryError(expected: "the name of an attribute in double quotes")
        }
        return name
    }

    private static func value(_ term: ErlangTerm) throws(LDAPQueryError) -> Value {
        if case .string(let text) = term { return .string(text) }
        if case .tuple(let parts) = term, parts.count > 1, case .string(let text) = parts[1] {
            if parts[0] == .atom("string") && parts.count == 2 { return .string(text) }
            if parts[0] == .atom("attribute") && parts.count == 3 {
                return .attribute(dn: text, name: try attribute(parts[2]))
            }
        }
        throw LDAPQueryError(expected: "\"text\", {string, \"text\"} or {attribute, \"DN\", \"name\"} as a value")
    }
}
