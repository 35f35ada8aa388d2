import Authentication
import Settings

extension FuzzTarget {
    /// The text of an LDAP query or of `advanced.config`, which also serves as a user's name in DNs and filters.
    static let ldap = FuzzTarget(
        name: "ldap", maximumLength: 1_024, seeds: { LDAPTarget.seeds.map { Array($0.utf8) } },
        run: {
            LDAPTarget.run(String(decoding: $0, as: UTF8.self))
            LDAPTarget.load(Array($0))
        })
}

private struct LDAPTarget: LDAPDirectory {
    static let seeds = [
        "{constant, true}.", #"{exists, "ou=${vhost},dc=x"}"#, #"{in_group, "cn=a, dc=x", "uniqueMember"}"#,
        #"{in_group_nested, "cn=\\2c${username}", "member", one_level}"#, "{'not', {'or', []}} % comment",
        #"{for, [{permission, read, {constant, false}}, {vhost, <<"/"/utf8>>, {'and', []}}]}"#,
        #"{equals, "${user" "name}", {attribute, "${user_dn}", "cn"}}"#, #"{match, {string, "a"}, "^${username}\\."}"#,
        "[{administrator, {constant, true}}]", "*)(uid=*", " #a,b=c+d\\ ", "DOMAIN\\user",
        #"[{rabbitmq_auth_backend_ldap, [{vhost_access_query, {exists, "\x{e9}\101"}}, {other_bind, {"a", "b"}}]}]."#,
        #"[{rabbit, [{auth_backends, [a, {b, [c]}]}, {loopback_users, [<<"a">>]}, {disk_free_limit, {a, 1.5}}]}]."#,
        "[{rabbit, [{tcp_listeners, [1, {{127,0,0,1}, 2}]}, {ssl_options, #{verify_fun => {fun a:b/3, $a, <<1>>}}}]}].",
        #"+S 2 -rabbit default_permissions '["a", "b", "c"]' heartbeat 1_0"#, "export NODE_PORT='1' # a\nLOGS=$A",
    ]

    /// Reads the bytes as `advanced.config`, as `rabbitmq-env.conf` and as Erlang's command line.
    static func load(_ bytes: [UInt8]) {
        if let term = try? ErlangTerm(parsing: bytes) {
            let copy = try? ErlangTerm(parsing: Array(term.source.utf8), allowsControlEscapes: false)
            promise(copy == term, "a query reaches its key unchanged")
        }
        let arguments = String(decoding: bytes, as: UTF8.self)
        let files = ["/advanced.config": arguments, "/rabbitmq-env.conf": arguments]
        let reader = ConfigurationReader(
            file: { files[$0].map { .success($0) } ?? .failure(.unreadable) }, names: { _ in nil },
            variables: ["WARREN_RABBITMQ_DIR": "/", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": arguments])
        let merged = SettingsLoader.load(config: nil, overrides: [], reader: reader) { files[$0] != nil }
        promise(merged.settings.allSatisfy { !$0.origin.isEmpty }, "each setting names its source")
    }

    func bind(_ identity: LDAPIdentity) -> String? { nil }

    func search(_ base: String, _ scope: LDAPScope, filter: String, attribute: String?) -> [String]? {
        promise(filter.utf8.count { "()".utf8.contains($0) } == 2, "a filter is one comparison")
        return ["cn=a,dc=x"]
    }

    static func run(_ text: String) {
        let filter = LDAPText.filter("uid", equals: text).utf8
        promise(filter.count { "()*\0".utf8.contains($0) } == 2, "a value adds no syntax to a filter")
        var escaped = Array(LDAPText.escapedForDN(text).utf8)[...]
        while let byte = escaped.popFirst() {
            promise(!",+=;\"<>\0".utf8.contains(byte), "a value adds no syntax to a DN")
            if byte == UInt8(ascii: "\\") { promise(escaped.popFirst() != nil, "an escape is complete") }
        }
        _ = LDAPText.comparable(dn: text)
        _ = try? LDAPQuery.tags(parsing: text)
        guard let query = try? LDAPQuery(parsing: text) else { return }
        let variables = LDAPText.variables(user: text).merging(["user_dn": text, "permission": "read"]) { $1 }
        let evaluator = LDAPEvaluator(LDAPTarget(), variables: variables, groupBase: "dc=x")
        let (plain, negated) = (try? evaluator.evaluate(query), try? evaluator.evaluate(.not(query)))
        promise(plain.map { !$0 } == negated, "a negation is the opposite, or has no answer either")
    }
}
