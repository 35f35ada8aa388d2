package import Gateway
import ManagementFormat
import NIOCore
import Primitives
import Synchronization

/// Makes requests to an identity provider with its `https.*` settings. Errors name their cause and contain no secret.
package final class OAuth2Client: Sendable {
    static let timeout = TimeAmount.seconds(5)
    private static let discoveryLifetime = TimeAmount.seconds(60)
    private static let failureLifetime = TimeAmount.seconds(1)

    let provider: ProviderOptions
    private let http: HTTPClient
    private let limiter = RequestLimiter(concurrency: 64, timeout: .seconds(5))
    /// Requests for discovery documents, including those in flight. The URLs come from the configuration.
    private let discoveries = Mutex<[HTTPURL: (result: EventLoopFuture<OAuth2Endpoints>, expiry: NIODeadline)]>([:])

    /// - Parameter id: the resource server whose provider is meant; nil for the default provider.
    package init(_ options: OAuth2Options, resourceServer id: String?) throws(ConfigurationError) {
        let (provider, section) = options.provider(ofResourceServer: id)
        self.provider = provider
        http = try HTTPClient(provider.tls, section: section + "https")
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

    /// Posts a form, such as a request to the token endpoint.
    package func post(
        form: [(name: String, value: String)], to url: HTTPURL
    ) async throws -> (status: Int, body: [UInt8]) {
        let request = HTTPRequest(post: url, form: form.map { ($0.name, Array($0.value.utf8)) })
        let response = try await limiter.submit(for: "") { [http] in http.send(request, deadline: $0) }.get()
        return (response.status, response.body)
    }

    func discover(at url: HTTPURL?) -> EventLoopFuture<OAuth2Endpoints> {
        guard let url, url.isSecure else {
            return BackendLoop.eventLoop.makeFailedFuture(BackendFailure("the provider's URL is not an https:// URL"))
        }
        return BackendLoop.eventLoop.flatSubmit { [self] in
            if let known = discoveries.withLock({ $0[url] }), .now() < known.expiry { return known.result }
            let result = get(url, deadline: .now() + OAuth2Client.timeout).flatMapThrowing {
                [self] body -> OAuth2Endpoints in
                guard let document = JSON.members(body) else {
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

    func get(_ url: HTTPURL, deadline: NIODeadline) -> EventLoopFuture<[UInt8]> {
        http.send(HTTPRequest(get: url), deadline: deadline).flatMapThrowing { response in
            guard response.status == 200 else { throw BackendFailure("\(url): HTTP status \(response.status)") }
            return response.body
        }
    }
}
