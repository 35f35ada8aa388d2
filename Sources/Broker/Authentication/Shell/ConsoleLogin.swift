import CCrypto
package import Gateway
import Networking
import Synchronization
import Topology

/// The console's client at the identity provider of one resource server: the authorization code flow (RFC 6749) with
/// PKCE (RFC 7636).
///
/// The node does this in place of the browser, which must not learn the client secret and has no SHA-256 on plain HTTP.
/// The browser keeps the state and the verifier, so each step may go to another node.
package final class ConsoleLogin: Sendable {
    package enum Grant: Sendable {
        case code(String, verifier: String, redirectURI: String)
        /// The redirect URI is that of the login, and only supplies the console's origin.
        case refreshToken(String, redirectURI: String?)

        fileprivate var origin: String? {
            switch self {
            case .code(_, _, let uri), .refreshToken(_, let uri?): HTTPURL(uri)?.origin
            case .refreshToken(_, nil): nil
            }
        }
    }

    package let id: String
    package let label: String
    private let client: ConsoleLoginOptions.Client
    private let provider: OAuth2Client
    /// Whether the provider last required an `Origin` header. It is cached, as a refused request may spend its code.
    private let providerWantsOrigin = Atomic(false)

    private init(_ resource: ConsoleLoginOptions.Resource, provider: OAuth2Client) {
        id = resource.id
        label = resource.label ?? resource.id
        client = resource.client
        self.provider = provider
    }

    /// Returns the logins that the console offers. It reads the files that the providers' TLS settings name.
    package static func all(
        _ options: ConsoleLoginOptions, backend: OAuth2Options?
    ) throws(ConfigurationError) -> [ConsoleLogin] {
        guard options.isEnabled, let backend else { return [] }
        var logins: [ConsoleLogin] = []
        for resource in options.resources(of: backend) {
            logins.append(ConsoleLogin(resource, provider: try OAuth2Client(backend, resourceServer: resource.id)))
        }
        return logins
    }

    /// Returns the URL at which the browser logs in, and the state and verifier that it must keep until it returns.
    package func begin(redirectURI: String) async throws(LoginRefusal) -> (url: String, state: String, verifier: String)
    {
        let state = ConsoleLogin.randomText()
        let verifier = ConsoleLogin.randomText()
        var digest = [UInt8](repeating: 0, count: 32)
        guard EVP_Digest(verifier, verifier.utf8.count, &digest, nil, EVP_sha256(), nil) == 1 else {
            throw .unavailable("SHA-256 is not available")
        }
        let standardParameters = [
            "response_type": "code", "client_id": client.id ?? "", "redirect_uri": redirectURI,
            "scope": client.scopes ?? "openid profile", "state": state,
            "code_challenge": Base64.encodeURLSafe(digest), "code_challenge_method": "S256",
        ]
        let parameters = client.authorizationParameters.merging(standardParameters) { $1 }.sorted { $0.key < $1.key }
        guard let endpoint = try await endpoints().authorization else {
            throw .unavailable("the provider has no https:// authorization endpoint")
        }
        let url = endpoint.appending(parameters.map { ($0.key, Array($0.value.utf8)) })
        return (url.origin + url.target, state, verifier)
    }

    /// Exchanges a code or a refresh token for an access token, and a refresh token if the provider issues one.
    package func redeem(_ grant: Grant) async throws(LoginRefusal) -> (access: String, refresh: String?) {
        var standardParameters: [String: String] =
            switch grant {
            case .code(let code, let verifier, let uri):
                ["grant_type": "authorization_code", "code": code, "code_verifier": verifier, "redirect_uri": uri]
            case .refreshToken(let token, _): ["grant_type": "refresh_token", "refresh_token": token]
            }
        standardParameters["client_id"] = client.id
        standardParameters["client_secret"] = client.secret
        let form = client.tokenParameters.merging(standardParameters) { $1 }
        guard let endpoint = try await endpoints().token else {
            throw .unavailable("the provider has no https:// token endpoint")
        }
        func requestToken(withOrigin: Bool) async throws(LoginRefusal) -> TokenAnswer {
            let response = try await provider.post(form: form, to: endpoint, origin: withOrigin ? grant.origin : nil)
            return TokenAnswer(status: response.status, body: response.body)
        }
        let sendsOrigin = client.sendsOrigin ?? providerWantsOrigin.load(ordering: .relaxed)
        var answer = try await requestToken(withOrigin: sendsOrigin)
        if client.sendsOrigin == nil, answer.wantsOrigin == !sendsOrigin {
            providerWantsOrigin.store(!sendsOrigin, ordering: .relaxed)
            answer = try await requestToken(withOrigin: !sendsOrigin)
        }
        if let refusal = answer.refusal { throw .refused(refusal) }
        guard let access = answer.accessToken else {
            throw .unavailable("\(endpoint): HTTP status \(answer.status) without an access token")
        }
        return (access, answer.refreshToken)
    }

    private func endpoints() async throws(LoginRefusal) -> OAuth2Endpoints {
        do {
            return try await provider.endpoints(providerURL: client.providerURL, metadataURL: client.metadataURL)
        } catch {
            throw .unavailable("\(error)")
        }
    }

    private static func randomText() -> String {
        Base64.encodeURLSafe((0..<32).map { _ in UInt8.random(in: .min ... .max) })
    }
}
