package import Authentication
import Foundation
import Gateway
import Hummingbird
import Logging
import ManagementFormat
import NIOCore
import Primitives

/// The ways to log in to the HTTP API and the console.
package struct ManagementLogins: Sendable {
    /// False if requests need a token.
    let acceptsBasic: Bool
    let showsPasswordForm: Bool
    let providers: [ConsoleLogin]
    /// The time after which the console logs its user out; nil for no limit.
    package var sessionMinutes: UInt32?
    package var passwordRule = PasswordRule.any
    /// The password that logs `toolUser` in as an administrator; nil outside the container image.
    package var toolToken: String?
    package static let toolUser = "rabbitmqctl"

    package init(acceptsBasic: Bool, hidesPasswordForm: Bool, providers: [ConsoleLogin]) {
        self.acceptsBasic = acceptsBasic
        showsPasswordForm = acceptsBasic && (providers.isEmpty || !hidesPasswordForm)
        self.providers = providers
    }
}

/// `/api/warren/login` and the redirect URI: the console's login at an identity provider. They need no credentials.
struct LoginRoutes {
    /// The redirect path is RabbitMQ's, so that a client's registration at the identity provider stays valid.
    private static let callbackPath = "/js/oidc-oauth/login-callback.html"
    private static let bodyLimit = 64 << 10

    let logins: ManagementLogins
    let origins: TrustedOrigins

    func addRoutes(to router: Router<ManagementContext>) {
        router.get("api/warren/login") { _, _ in
            let resources: [JSON] = logins.providers.map { ["id": .string($0.id), "label": .string($0.label)] }
            return ["password": .bool(logins.showsPasswordForm), "resources": .array(resources)] as JSON
        }
        router.post("api/warren/login/start") { request, context in
            try await answer(request, context) { login, body in
                let uri = try body.text(of: "console") + LoginRoutes.callbackPath.dropFirst()
                let start = try await login.begin(redirectURI: uri)
                let grant: JSON = [
                    "resource": .string(login.id), "code_verifier": .string(start.verifier),
                    "redirect_uri": .string(uri),
                ]
                return ["url": .string(start.url), "state": .string(start.state), "grant": grant]
            }
        }
        router.post("api/warren/login/token") { request, context in
            try await answer(request, context) { login, body in
                let previousRefreshToken = body["refresh_token"]?.string
                let grant: ConsoleLogin.Grant =
                    if let previousRefreshToken {
                        .refreshToken(previousRefreshToken, redirectURI: body["redirect_uri"]?.string)
                    } else {
                        .code(
                            try body.text(of: "code"), verifier: try body.text(of: "code_verifier"),
                            redirectURI: try body.text(of: "redirect_uri"))
                    }
                let tokens = try await login.redeem(grant)
                let renewal: JSON? = (tokens.refresh ?? previousRefreshToken).map {
                    [
                        "resource": .string(login.id), "refresh_token": .string($0),
                        "redirect_uri": body["redirect_uri"] ?? .null,
                    ]
                }
                return ["access_token": .string(tokens.access), "renewal": renewal ?? .null]
            }
        }
        router.get(RouterPath(LoginRoutes.callbackPath)) { request, _ in
            // The console continues the login. Its parameters go in the fragment, which browsers send to no server.
            let parameters = ["code", "state", "error"].compactMap { name in
                request.query[name[...]].map { "\(name)=\(String($0).percentEncoded)" }
            }
            let target = "../../#/login?" + parameters.joined(separator: "&")
            return Response(status: .seeOther, headers: [.location: target, .cacheControl: "no-store"])
        }
    }

    private func answer(
        _ request: Request, _ context: ManagementContext, _ step: (ConsoleLogin, JSON) async throws -> JSON
    ) async throws -> Response {
        try origins.check(request)
        let bytes = try await request.bytes(context, upTo: LoginRoutes.bodyLimit)
        guard let body = try? JSONText.value(inBytes: bytes) else {
            throw HTTPError(.badRequest, message: "the request body is not JSON")
        }
        let id = try body.text(of: "resource")
        guard let login = logins.providers.first(where: { $0.id == id }) else { throw HTTPError(.notFound) }
        do {
            var response = Response(json: try await step(login, body))
            response.headers[.cacheControl] = "no-store"
            return response
        } catch let refusal as LoginRefusal {
            context.logger.warning(
                "console login failed at the identity provider: \(refusal)", metadata: ["peer": "\(context.host)"])
            throw refusal.isUnavailable
                ? HTTPError(.serviceUnavailable, message: "The identity provider is unavailable; see the node's log.")
                : HTTPError(.badRequest, message: "The identity provider refused the login: \(refusal).")
        }
    }
}
