package import Gateway
import ManagementFormat
import NIOCore
import NIOHTTP1
import Networking
import Primitives
import Synchronization

/// Makes requests to an identity provider with its `https.*` settings. Errors name their cause and contain no secret.
package final class OAuth2Client: Sendable {
    static let timeout = TimeAmount.seconds(5)
    private static let discoveryLifetime = TimeAmount.seconds(60)
    private static let redirectLimit = 5
    private static let failureLifetime = TimeAmount.seconds(1)

    let provider: ProviderOptions
    private let http: BackendHTTPClient
    private let limiter = RequestLimiter(concurrency: 64, timeout: .seconds(5))
    /// Requests for discovery documents, including those in flight. The URLs come from the configuration.
    private let discoveries = Mutex<[HTTPURL: (result: EventLoopFuture<OAuth2Endpoints>, expiry: NIODeadline)]>([:])

    /// - Parameter id: the resource server whose provider is meant; nil for the default provider.
    package init(_ options: OAuth2Options, resourceServer id: String?) throws(ConfigurationError) {
        let (provider, section) = options.provider(ofResourceServer: id)
        self.provider = provider
        http = try BackendHTTPClient(provider.tls, section: section + "https")
    }

    /// Returns the provider's endpoints. Those that the configuration sets take precedence over discovered ones.
    ///
    /// - Parameter providerURL: used in place of the configured issuer.
    /// - Parameter metadataURL: the URL of the discovery document, if it is not below the issuer.
    package func endpoints(providerURL: String? = nil, metadataURL: String? = nil) async throws -> OAuth2Endpoints {
        if let metadataURL { return try await discover(at: HTTPURL(metadataURL)).get() }
        guard let issuer = providerURL ?? provider.issuer else { return provider.endpoints }
        return try await discover(at: provider.discoveryURL(of: issuer)).get()
    }

    /// Posts a form to the token endpoint, at most once, because a code or a refresh token may work only once.
    func post(form: [String: String], to url: HTTPURL, origin: String?) async throws(LoginRefusal) -> HTTPResponse {
        var request = HTTPRequest(
            post: url, form: form.sorted { $0.key < $1.key }.map { ($0.key, Array($0.value.utf8)) })
        request.isRepeatable = false
        if let origin { request.headers.add(name: "Origin", value: origin) }
        do {
            return try await limiter.submit(for: "") { [http, request] in http.send(request, deadline: $0) }.get()
        } catch {
            throw .unavailable("\(error)")
        }
    }

    func discover(at url: HTTPURL?) -> EventLoopFuture<OAuth2Endpoints> {
        guard let url, url.isSecure else {
            return BackendLoop.eventLoop.makeFailedFuture(BackendFailure("the provider's URL is not an https:// URL"))
        }
        return BackendLoop.eventLoop.flatSubmit { [self] in
            if let cached = discoveries.withLock({ $0[url] }), .now() < cached.expiry { return cached.result }
            let result = get(url, deadline: .now() + OAuth2Client.timeout).flatMapThrowing {
                [self] body -> OAuth2Endpoints in
                guard let document = JSON.members(ofDocument: body) else {
                    throw BackendFailure("\(url): the answer is not a discovery document")
                }
                return provider.endpoints.completed(from: document)
            }
            discoveries.withLock { $0[url] = (result, .now() + OAuth2Client.discoveryLifetime) }
            result.whenFailure { [self] _ in
                discoveries.withLock { $0[url]?.expiry = .now() + OAuth2Client.failureLifetime }
            }
            return result
        }
    }

    /// Downloads a document, and follows redirects to `https` URLs.
    func get(_ url: HTTPURL, deadline: NIODeadline, redirects: Int = 0) -> EventLoopFuture<[UInt8]> {
        http.send(HTTPRequest(get: url), deadline: deadline).flatMap { [self] response in
            func failure(_ reason: String) -> EventLoopFuture<[UInt8]> {
                BackendLoop.eventLoop.makeFailedFuture(BackendFailure("\(url): \(reason)"))
            }
            if response.status == 200 { return BackendLoop.eventLoop.makeSucceededFuture(response.body) }
            guard let location = response.redirectLocation else { return failure("HTTP status \(response.status)") }
            guard redirects < OAuth2Client.redirectLimit else { return failure("more than \(redirects) redirects") }
            guard let next = url.resolving(location), next.isSecure else {
                return failure("the redirect does not lead to an https:// URL")
            }
            return get(next, deadline: deadline, redirects: redirects + 1)
        }
    }
}
