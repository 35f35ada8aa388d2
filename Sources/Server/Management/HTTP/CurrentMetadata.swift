import Hummingbird

/// For a request with `?current=true`, first syncs this node's metadata with the leader. Answers 503 if that fails.
struct CurrentMetadata: RouterMiddleware {
    let view: NodeView

    func handle(
        _ request: Request, context: ManagementContext,
        next: (Request, ManagementContext) async throws -> Response
    ) async throws -> Response {
        if request.uri.queryParameters["current"] == "true" { try await view.refresh() }
        return try await next(request, context)
    }
}
