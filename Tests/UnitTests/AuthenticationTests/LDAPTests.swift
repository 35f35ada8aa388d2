import Authentication
import Gateway
import Testing
import Topology

private final class FakeDirectory: LDAPDirectory {
    let entries: [String: [String: [String]]] = [
        "dc=x": [:],
        "uid=ann,dc=x": ["uid": ["ann"], "mail": ["shared"], "ou": ["red", "blue"], "rule": ["^a", "^z"]],
        "uid=bob,dc=x": ["uid": ["bob"], "mail": ["shared"]],
        "cn=inner,dc=x": ["member": ["uid=ann,dc=x", "cn=outer,dc=x"]], "cn=outer,dc=x": ["member": ["cn=inner,dc=x"]],
        "cn=empty,dc=x": [:],
    ]
    var binds: [String] = []
    var filters: [String] = []

    func bind(_ identity: LDAPIdentity) -> String? {
        binds.append(identity.name)
        return identity == .anonymous || identity.password == Array("right".utf8) ? nil : "Invalid credentials"
    }

    func search(_ base: String, _ scope: LDAPScope, filter: String, attribute: String?) -> [String]? {
        filters.append(filter)
        guard entries[base] != nil else { return nil }
        let matchingEntries = entries.filter { dn, attributes in
            let filters = attributes.flatMap { name, values in values.map { "(\(name)=\($0))" } } + ["(objectClass=*)"]
            return (scope == .base ? dn == base : dn.hasSuffix(base)) && filters.contains(filter)
        }
        return attribute.map { name in matchingEntries.values.flatMap { $0[name] ?? [] } }
            ?? Array(matchingEntries.keys)
    }
}

@Suite struct LDAPTests {
    private let directory = FakeDirectory()
    private let client = LoginClient(.mqtt, address: "127.0.0.1", origin: .loopback)

    private func options(_ settings: KeyValuePairs<String, String>) -> LDAPOptions {
        var options = LDAPOptions()
        for (key, value) in [("servers.1", "host")] + settings.map({ ($0.key, $0.value) }) {
            #expect(options.apply(key, value) == .applied, "\(key)")
        }
        return options
    }

    private func logIn(_ user: String, _ password: String?, _ options: LDAPOptions) throws -> LDAPLogin {
        try LDAPLogin.logIn(user: user, password: password.map { Array($0.utf8) }, client: client, options, directory)
            .get()
    }

    @Test func valuesAreEscaped() {
        #expect(LDAPText.filter("uid", equals: "*)(\\\0é") == #"(uid=\2a\29\28\5c\00é)"#)
        #expect(LDAPText.escapedForDN(" a,b+c=\"<>;\\#\0 d ") == ##"\ a\,b\+c\=\"\<\>\;\\\#\00 d\ "##)
        #expect(LDAPText.escapedForDN(",\u{301}") == "\\,\u{301}")
        let variables = ["vhost": "${name},", "name": "n", "user_dn": "uid=a,dc=x"]
        #expect(LDAPText.dn("cn=${vhost}${other},${user_dn}", variables) == #"cn=${name}\,${other},uid=a,dc=x"#)
    }

    @Test func spellingsOfOneDNAreEqual() {
        #expect(LDAPText.comparable(dn: #"CN = a\2Cb , DC=x"#) == LDAPText.comparable(dn: #"cn=A\,b,dc=x"#))
        #expect(LDAPText.comparable(dn: #"cn=a\,dc\=x"#) != LDAPText.comparable(dn: "cn=a,dc=x"))
    }

    private static let queryCases: [(String, Bool?)] = [
        ("{constant, true}. % comment", true), (#"{exists, "uid=${username},dc=x"}"#, true),
        (#"{in_group, "cn=inner,dc=x"}"#, true), (#"{in_group, "cn=outer,dc=x"}"#, false),
        (#"{in_group, "cn=inner,dc=x", "uniqueMember"}"#, false), (#"{in_group_nested, "CN=Outer, dc=x"}"#, true),
        (#"{in_group_nested, "cn=empty,dc=x", "member", subtree}"#, false),
        (#"{'not', {in_group, "cn=empty,dc=x"}}"#, true), (#"{'not', {in_group, "cn=missing,dc=x"}}"#, nil),
        (#"{'not', {in_group_nested, "cn=missing,dc=x"}}"#, nil),
        (#"{'or', [{exists, "cn=missing"}, {constant, true}]}"#, true),
        (#"{'not', {equals, "${user_dn}", {attribute, "cn=missing,dc=x", "member"}}}"#, nil),
        (#"{'not', {match, {attribute, "cn=missing,dc=x", "member"}, "a"}}"#, nil),
        (#"{'not', {equals, "${user_dn}", {attribute, "cn=empty,dc=x", "member"}}}"#, true),
        ("{'and', [{constant, true}, {constant, false}]}", false),
        (#"{for, [{name, <<"q">>, {constant, false}}, {name, <<"a.c">>, {constant, true}}]}"#, true),
        ("{for, [{permission, read, {constant, true}}]}", nil),
        (#"{equals, "blue", {attribute, "${user_dn}", "ou"}}"#, true), (#"{equals, "${name}", "abc"}"#, false),
        (#"{match, "${name}", {attribute, "${user_dn}", "rule"}}"#, true),
        (#"{match, "abc", "^${name}$"}"#, false), (#"{match, "a.c", "^${name}$"}"#, true), (#"{match, "a", "("}"#, nil),
    ]

    @Test(arguments: queryCases) func queriesAreEvaluated(text: String, expected: Bool?) throws {
        let variables = ["username": "ann", "user_dn": "uid=ann,dc=x", "name": "a.c"]
        let evaluator = LDAPEvaluator(directory, variables: variables, groupBase: "dc=x")
        #expect(try evaluator.evaluate(LDAPQuery(parsing: text)) == expected)
    }

    @Test(arguments: [
        "", "true", "{constant}", "{constant, maybe}", "{constant, true} x", "{unknown, \"a\"}", "{exists, \"a}",
        #"{in_group, "a", "b)(c"}"#, #"{match, "a", "\d"}"#, #"{for, [{vhost, "a", {constant, true}}]}"#,
        #"{string, "a"}"#, String(repeating: "{'not',", count: 10_000),
    ])
    func invalidQueriesAreRefused(text: String) {
        #expect(throws: LDAPQueryError.self) { try LDAPQuery(parsing: text) }
    }

    @Test(arguments: [("ann", ""), ("ann", "right\0"), ("", "right"), ("ann\0", "right")])
    func emptyCredentialsAndNULsNeverBind(user: String, password: String) {
        #expect(throws: LoginRefusal.wrongPassword) { try logIn(user, password, options(["anon_auth": "true"])) }
        #expect(directory.binds.isEmpty)
    }

    @Test func aLookupPrecedesTheBind() throws {
        var options = options(["dn_lookup_attribute": "uid", "dn_lookup_base": "dc=x", "dn_lookup_bind": "anon"])
        #expect(try logIn("ann", "right", options).dn == "uid=ann,dc=x")
        #expect(throws: LoginRefusal.wrongPassword) { try logIn("a*", "right", options) }
        #expect(directory.filters == ["(uid=ann)", #"(uid=a\2a)"#])
        _ = options.apply("dn_lookup_attribute", "mail")
        #expect(throws: LoginRefusal.refused("the DN lookup has found 2 entries")) {
            try logIn("shared", "right", options)
        }
        #expect(directory.binds == ["", "uid=ann,dc=x", "", ""])
    }

    @Test func aLoginWithoutAPasswordNeedsAnAccount() throws {
        var options = options(["user_dn_pattern": "uid=${username},dc=x", "groups.tags.management": "cn=inner,dc=x"])
        #expect(throws: LoginRefusal.self) { try logIn("ann", nil, options) }
        _ = (options.apply("other_bind.user_dn", "cn=service"), options.apply("other_bind.password", "right"))
        #expect(try logIn("ann", nil, options).tags == ["management"])
        #expect(directory.binds == ["cn=service"])
    }

    @Test func permissionWithoutAGroupIsDeniedIfAnyGroupIsConfigured() throws {
        let options = options(["user_dn_pattern": "uid=${username},dc=x", "groups.read": "cn=${name},dc=x"])
        let login = try logIn("ann", "right", options)
        let requests: [PermissionRequest] = [
            .virtualHost("/"), .resource(vhost: "/", .queue, name: "inner", .read),
            .resource(vhost: "/", .queue, name: "outer", .read), .resource(vhost: "/", .queue, name: "inner", .write),
        ]
        #expect(
            try requests.map { try login.allows($0, client: client, options, directory) } == [
                true, true, false, false,
            ])
    }

    @Test func contradictorySettingsAreProblems() {
        #expect(options([:]).problems.isEmpty)
        let wrong = [
            LDAPOptions(), options(["use_ssl": "true", "use_starttls": "true"]),
            options(["dn_lookup_attribute": "uid"]),
            options(["other_bind.user_dn": "cn=a"]),
            options(["other_bind.user_dn": "cn=a", "other_bind.password": ""]),
            options(["groups.vhost": "cn=a", "groups.nested": "true"]),
            options(["groups.vhost": "cn=a", "queries.vhost_access": "{constant, true}"]),
        ]
        #expect(wrong.allSatisfy { $0.problems.count == 1 })
    }
}
