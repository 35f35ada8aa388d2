package import Hummingbird

/// Keeps other sites from using the API through a browser that remembers its user's password: no change comes from
/// their pages, and none of ours is shown inside of theirs.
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

/// Which pages may have a browser ask for changes: the node's own, and those of other origins that are named.
package struct TrustedOrigins: Sendable {
    private let names: Set<String>

    /// - Parameter names: origins such as `https://console.example.com`: those of proxies that give the node another
    ///   name than browsers know.
    package init(_ names: [String] = []) { self.names = Set(names.map { $0.lowercased() }) }

    /// Lets changes pass that no page of another site asks for. Browsers say where a request comes from, over plain
    /// HTTP with `Origin` alone (Fetch Metadata, Fetch 3.2); other programs do not.
    ///
    /// - Throws: 403 for the others.
    func check(_ request: Request) throws {
        // To try a queue out is a change, whatever the method.
        let isChange =
            ![.get, .head, .options].contains(request.method) || request.uri.path.contains("/aliveness-test/")
        guard isChange,
            isForeign(request.headers, host: request.head.authority)
        else { return }
        throw HTTPError(
            .forbidden,
            message: "cross-site request refused; add the page's origin to management.trusted_origins to allow it")
    }

    /// Whether a browser says that the request comes from the page of another site.
    ///
    /// - Parameter host: where the request was sent to.
    package func isForeign(_ headers: HTTPFields, host: String?) -> Bool {
        let site = headers.first { $0.name.canonicalName == "sec-fetch-site" }?.value
        if site == "same-origin" || site == "none" { return false }
        guard let origin = headers[.origin] ?? headers[.referer].map(TrustedOrigins.origin) else { return site != nil }
        if names.contains(origin.lowercased()) { return false }
        return site != nil || TrustedOrigins.authority(of: origin) != host?.lowercased()
    }

    /// Scheme and authority of an address.
    private static func origin(of address: String) -> String {
        address.split(separator: "/", maxSplits: 3, omittingEmptySubsequences: false).prefix(3).joined(separator: "/")
    }

    /// Nil for `null`, and whatever else is no origin.
    private static func authority(of origin: String) -> String? {
        let parts = origin.lowercased().split(separator: "/", omittingEmptySubsequences: false)
        return parts.count == 3 && parts[1].isEmpty ? String(parts[2]) : nil
    }
}
