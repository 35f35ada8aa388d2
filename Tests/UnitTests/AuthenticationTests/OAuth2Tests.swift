import Authentication
import Gateway
import Primitives
import Testing
import Topology

@Suite struct OAuth2Tests {
    private let client = LoginClient(.http, address: "127.0.0.1", origin: .loopback)

    private func options(_ settings: [String: String]) -> OAuth2Options {
        var options = OAuth2Options()
        for (key, value) in settings { #expect(options.apply(key, value) == .applied, "\(key)") }
        return options
    }

    private func token(_ claims: String, header: String = #"{"alg":"HS256"}"#) throws -> WebToken {
        let parts = [header, claims, "signature"].map {
            Base64.encode(Array($0.utf8)).replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
        }
        return try WebToken(parsing: Array(parts.joined(separator: ".").utf8))
    }

    private func policy(_ claims: String, _ settings: [String: String] = [:]) throws -> any AccessPolicy {
        let base = ["resource_server_id": "r", "require_exp": "false"]
        let principal = try options(base.merging(settings) { $1 })
            .principal(ofVerified: token(claims), for: client, now: .zero)
        return try #require(principal.authorization).policy
    }

    /// The example of RFC 7515, appendix A.1.
    @Test func verifiesTheRFCExampleToken() throws {
        let secret = "AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow"
        let key = try #require(SigningKey.read(file: Array(#"{"kty":"oct","k":"\#(secret)"}"#.utf8)))
        let text =
            "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFt"
            + "cGxlLmNvbS9pc19yb290Ijp0cnVlfQ.dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"
        let token = try WebToken(parsing: Array(text.utf8))
        #expect(key.hasSigned(token))
        #expect(!key.hasSigned(try WebToken(parsing: Array(text.utf8.dropLast(3)))))
        let expiry = WallTime(milliseconds: 1_300_819_380_000)
        #expect(try token.expiry(isRequired: true, now: WallTime(milliseconds: expiry.milliseconds - 1)) == expiry)
        #expect(throws: LoginRefusal.self) { try token.expiry(isRequired: true, now: expiry) }
    }

    @Test(arguments: [#"{"alg":"none"}"#, #"{"alg":"hs256"}"#, "{}", "[]", #"{"alg":"HS256","kid":1}"#])
    func aBadHeaderIsRefused(_ header: String) {
        #expect(throws: LoginRefusal.self) { try token("{}", header: header) }
    }

    @Test func sizeAndDepthAreBounded() {
        let (long, deep) = (String(repeating: "a", count: WebToken.sizeLimit), String(repeating: "[", count: 100))
        #expect(throws: LoginRefusal.self) { try token(#"{"a":"\#(long)"}"#) }
        #expect(throws: LoginRefusal.self) { try token(#"{"a":\#(deep)\#(deep.replacing("[", with: "]"))}"#) }
    }

    @Test(arguments: [
        ("*", "", true), ("a", "ab", false), ("a*a", "a", false), ("a*b*c", "abcbc", true), ("a**", "a", true),
        ("%2a", "a", false), ("%2a", "*", true), ("a+b", "a b", true), ("%2", "%2", false), ("{sub}", "a", false),
        ("{sub}", "*", true), ("{vhost}-*", "v-1", true), ("{missing}", "missing", true), ("{sub", "*", false),
        (String(repeating: "*a", count: 100) + "b", String(repeating: "a", count: 250), false),
    ])
    func patternsMatchNames(_ pattern: String, _ name: String, _ isMatch: Bool) throws {
        let policy = try policy(#"{"aud":"r","sub":"*","scope":"r.read:v/\#(pattern)"}"#)
        #expect(policy.decision(on: .resource(vhost: "v", .queue, name: name, .read), for: client) == isMatch)
    }

    @Test func theSummaryListsTheScopesInForce() throws {
        let claims = #"{"aud":"r","scope":"openid r.tag:monitoring r.read:a/b r.read:a x.read:c/d"}"#
        let ignored = "read:a (ignored: not PERMISSION:VHOST/NAME or tag:TAG)"
        #expect(try policy(claims).summary == [ignored, "read:a/b", "tag:monitoring"])
        #expect(try policy(#"{"aud":"r","scope":"read:a/b"}"#).summary.first?.hasPrefix("no scope begins") == true)
        #expect(try policy(#"{"aud":"r","scope":"read:a/b"}"#, ["scope_prefix": "''"]).summary == ["read:a/b"])
        #expect(try policy(#"{"aud":"r","scope":"a.b"}"#, ["scope_aliases.a.b": "r.tag:x"]).summary == ["tag:x"])
    }

    @Test func theAudienceChoosesOneResourceServer() throws {
        let settings = ["resource_servers.1.id": "s", "resource_servers.t.scope_prefix": "x."]
        let scope = #""scope":"r.tag:r s.tag:s x.tag:t""#
        for id in ["r", "s", "t"] {
            #expect(try policy(#"{"aud":"\#(id)",\#(scope)}"#, settings).summary == ["tag:\(id)"])
        }
        #expect(throws: LoginRefusal.self) { try policy(#"{"aud":["r","s"]}"#, settings) }
        #expect(throws: LoginRefusal.self) { try policy(#"{"aud":"other"}"#, settings) }
        #expect(try policy(#"{"aud":"other",\#(scope)}"#, ["verify_aud": "false"]).summary == ["tag:r"])
    }

    @Test func incompleteSettingsAreReported() {
        var empty = OAuth2Options()
        #expect(empty.problems.count == 1)
        #expect(empty.apply("jwks_uri", "http://localhost/keys") == .invalid(expected: "an https:// URL"))
        #expect(empty.apply("algorithms.1", "none") != .applied)
        #expect(empty.apply("resource_servers.a.issuer", "x") == .unknown)
        var settings = ["resource_servers.a.oauth_provider_id": "p", "issuer": "https://localhost"]
        #expect(options(settings).problems.first?.hasPrefix("auth_oauth2.oauth_providers.p.issuer") == true)
        settings["oauth_providers.p.issuer"] = "https://localhost/p"
        #expect(options(settings).problems.isEmpty)
        #expect(options(settings).issuer(ofResourceServer: "a") == "https://localhost/p")
    }
}
