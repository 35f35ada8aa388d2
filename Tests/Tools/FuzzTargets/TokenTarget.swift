import Authentication
import Gateway
import ManagementFormat
import Primitives
import Topology

extension FuzzTarget {
    /// An OAuth 2 token. The input is also read as a key file, as a key set and as the claims of a verified token.
    static let token = FuzzTarget(
        name: "token", maximumLength: 4_096, seeds: { TokenTarget.seeds }, run: { TokenTarget.run(Array($0)) })
}

private enum TokenTarget {
    static let documents = [
        #"{"aud":"r","exp":1e9,"nbf":-1,"sub":"a","scope":"r.read:%2F/a*{sub}*/{vhost} r.tag:management"}"#,
        #"{"aud":["r"],"authorization":{"permissions":[{"scopes":["r.write:*/*/*"]}]},"x":{"y":{"r":"read:*/*"}}}"#,
        #"{"aud":"r","authorization_details":[{"type":"t","actions":["read"],"locations":"cluster:r/queue:a*"}]}"#,
        #"{"kty":"oct","k":"c2VjcmV0","alg":"HS256"}"#, #"{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}"#,
        #"{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}"#,
        #"{"aud":"r", /* lenient */ "exp":+1.e9,"x":[TRUE,.5,],}"#,
        #"{"kty":"EC","crv":"P-256","x":"AQ","y":"AQ"}"#,
        "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=\n-----END PUBLIC KEY",
    ].map { Array($0.utf8) }
    static var seeds: [[UInt8]] { documents + documents.prefix(3).map(token(claims:)) }

    private static let key = SigningKey.read(file: documents[3])
    private static let options = {
        var options = OAuth2Options()
        let settings = ["resource_server_id": "r", "resource_server_type": "t", "additional_scopes_key": "x.y"]
        for (key, value) in settings { promise(options.apply(key, value) == .applied, "the settings are valid") }
        return options
    }()

    private static func token(claims: [UInt8]) -> [UInt8] {
        let parts = [Array(#"{"alg":"HS256"}"#.utf8), claims, [UInt8](repeating: 0, count: 32)].map {
            Base64.encode($0).replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
        }
        return Array(parts.joined(separator: ".").utf8)
    }

    static func run(_ input: [UInt8]) {
        if (try? JSONText.value(inBytes: input)) != nil {
            promise(String(validating: input, as: UTF8.self) != nil, "JSON is UTF-8")
        } else {
            promise((try? WebToken(parsing: token(claims: input))) == nil, "a token's claims are strict JSON")
        }
        _ = SigningKey.read(file: input)
        for key in SigningKey.read(keySet: input)?.values.flatMap(\.self) ?? [] {
            promise(!key.algorithms.contains(.hs256), "a published key is never a shared secret")
        }
        let client = LoginClient(.http, address: "127.0.0.1", origin: .loopback)
        for text in [input, token(claims: input)] {
            guard let token = try? WebToken(parsing: text) else { continue }
            promise(key?.hasSigned(token) == false, "nobody signs a token without the key")
            if let expiry = try? token.expiry(isRequired: false, now: .zero) {
                promise(expiry > .zero, "a valid token expires in the future")
            }
            guard let policy = try? options.principal(ofVerified: token, for: client, now: .zero).authorization?.policy
            else { continue }
            let requests: [PermissionRequest] = [
                .topic(vhost: "/", exchange: "aaa", key: "/", .read),
                .resource(vhost: "/", .exchange, name: "aaa", .read),
                .virtualHost("/"),
            ]
            let answers = requests.map { policy.decision(on: $0, for: client) == true }
            promise(
                zip(answers, answers.dropFirst()).allSatisfy { !$0 || $1 },
                "access to a routing key implies access to its exchange and its virtual host")
        }
    }
}
