import Testing
import Topology

/// A pattern means the same whichever PCRE2 is linked, and whichever release has stored it.
@Suite struct PatternDialectTests {
    @Test(arguments: [
        (#"^q\d{,3}$"#, "q12", "q1234"), (#"^a\{,3}$"#, "a{,3}", "a{0,3}"), ("^[{,3}]+$", "{,3}", "0"),
        (#"^\Qa{,3}\E.{,1}$"#, "a{,3}b", "aa"), ("^a{,}$", "a{,}", "a"), (#"^\u00fcber$"#, "über", "uber"),
        (#"^\u{fc}.$"#, "üé", "ü"), (#"^(?!\x{20ac})."#, "a", "€"), (#"^(?!\U000020ac)."#, "a", "€"),
        ("^[[:alpha:]{,3}]+$", "a{", "0"),
    ])
    func matchesTheSameWithEveryPCRE2Version(_ text: String, _ found: String, _ other: String) {
        #expect(PermissionPattern.isValid(text))
        #expect(PermissionPattern(text).matches(found) && !PermissionPattern(text).matches(other))
    }

    @Test func reportsStoredPatternsThatDoNotCompile() throws {
        var harness = Harness.bootstrapped()
        _ = harness.apply(.putPolicy(PolicyRecord(kind: .user, vhost: "/", name: "p", pattern: "(", definition: [:])))
        _ = harness.apply(.setPermissions(user: "guest", vhost: "/", configure: ".*", write: "[", read: ".*"))
        #expect(
            harness.topology.brokenPatterns == [
                "'(' of policy 'p' in vhost '/'", "'[' of the permissions of user 'guest' in vhost '/'",
            ])
        #expect(harness.topology.policy(.user, "p", vhost: "/")?.warnings.first?.contains("does not compile") == true)
    }
}
