import Testing
import Topology

/// The expected results are those of `re:run` in Erlang/OTP 29, called as RabbitMQ 4.3.6 calls it.
@Suite struct PatternTests {
    private static let found = [
        ("^..$", "é"), ("\\borders\\b", "shop.orders.new"), ("^.*(?<!\\.dlq)$", "orders"),
        ("^([a-z]+-?)+$", "customer-notification"), ("^[\\w&&a]+$", "b&"), ("[[]", "a[b"), ("^amq\\.", "amq.gen-1"),
        ("^(?!amq\\.).*", "orders"), ("^\\d+$", "12"), ("(?i)^orders$", "ORDERS"), ("^orders$", "orders\n"),
        ("^\\p{L}+$", "abc"), ("^(?>a+)b", "aaab"), ("^(a)(?(1)b|c)$", "ab"), ("^(?|x(a)|y(b))$", "yb"),
        ("^a\\Kb", "ab"), ("^(?<n>a)\\k<n>$", "aa"), ("^\\x41$", "A"), ("\\Qa.b\\E", "a.b"), ("a{2}", "baa"),
        ("a{,2}", "a{,2}"), ("^\\h+$", " \t"), ("^\\R$", "\r\n"), ("^$", ""), ("^(a|ab)(c|bcd)$", "abcd"),
        ("é", "café"),
    ]
    private static let notFound = [
        ("^.$", "é"), ("^\\w+$", "büro"), ("^[[:alpha:]]+$", "büro"), ("^(?!.*\\bsecret\\b).*$", "app.secret.x"),
        ("^(?!.*\\bsecret\\b).*$", "app-secret-x"), ("^.*(?<!\\.dlq)$", "orders.dlq"),
        ("^([a-z]+-?)+$", "customernotificationdispatcherqueue2"), ("^(?!amq\\.).*", "amq.gen-1"), ("^\\d+$", "١٢"),
        ("^a.b$", "a\nb"), ("^[^a]$", "é"), ("^\\p{Lu}", "abc"), ("^caf[é]$", "café"),
    ]
    private static let invalid = ["^[a--c]+$", "^[\\w-.]+$", "(unclosed"]

    @Test(arguments: found) func matchesWhereErlangMatches(pattern: String, name: String) {
        #expect(PermissionPattern.isValid(pattern) && PermissionPattern(pattern).matches(name))
    }

    @Test(arguments: notFound) func doesNotMatchWhereErlangDoesNot(pattern: String, name: String) {
        #expect(PermissionPattern.isValid(pattern) && !PermissionPattern(pattern).matches(name))
    }

    @Test(arguments: invalid) func refusesInvalidPatterns(text: String) { #expect(!PermissionPattern.isValid(text)) }
}
