package import Hummingbird

/// Adds the response headers that forbid framing by other sites and content-type sniffing.
struct BrowserProtection: RouterMiddleware {
    func handle(
        _ request: Request, context: ManagementContext,
        next: (Request, ManagementContext) async throws -> Response
    ) async throws -> Response {
        var response = try await next(request, context)
        response.headers[.xContentTypeOptions] = "nosniff"
        if response.headers[.contentSecurityPolicy] == nil {
            response.headers[.contentSecurityPolicy] = "frame-ancestors 'none'"
        }
        return response
    }
}

/// Protects against cross-site request forgery: only the node's own pages and configured origins may make changes.
package struct TrustedOrigins: Sendable {
    private let names: Set<String>

    /// - Parameter names: public origins, such as `https://console.example.com`, of proxies that rewrite `Host`.
    package init(_ names: [String] = []) { self.names = Set(names.map { $0.lowercased() }) }

    /// Throws 403 for a change requested by another site's page. Browsers identify the source with Fetch Metadata, or
    /// over plain HTTP only with `Origin` (Fetch 3.2). Other clients send neither and are accepted.
    func check(_ request: Request) throws {
        // The aliveness test declares a queue and publishes, although it is a GET.
        let isChange =
            ![.get, .head, .options].contains(request.method) || request.uri.path.contains("/aliveness-test/")
        guard isChange,
            isForeign(request.headers, host: request.head.authority)
        else { return }
        throw HTTPError(
            .forbidden,
            message: "cross-site request refused; add the page's origin to management.trusted_origins to allow it")
    }

    /// Whether a browser says that the request, which was sent to `host`, comes from the page of another site.
    package func isForeign(_ headers: HTTPFields, host: String?) -> Bool {
        let fetchSite = headers.first { $0.name.canonicalName == "sec-fetch-site" }?.value
        if fetchSite == "same-origin" || fetchSite == "none" { return false }
        guard let origin = headers[.origin] ?? headers[.referer].map(TrustedOrigins.origin) else {
            return fetchSite != nil
        }
        if names.contains(origin.lowercased()) { return false }
        return fetchSite != nil || TrustedOrigins.authority(of: origin) != host?.lowercased()
    }

    /// Scheme and authority of an address.
    private static func origin(of address: String) -> String {
        address.split(separator: "/", maxSplits: 3, omittingEmptySubsequences: false).prefix(3).joined(separator: "/")
    }

    /// Returns nil for `null` and for any other text that is not an origin.
    private static func authority(of origin: String) -> String? {
        let parts = origin.lowercased().split(separator: "/", omittingEmptySubsequences: false)
        return parts.count == 3 && parts[1].isEmpty ? String(parts[2]) : nil
    }
}
