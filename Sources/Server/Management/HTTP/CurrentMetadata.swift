import Hummingbird

/// Answers a request with `?current=true` by the metadata of the cluster and not by those that this node has heard of:
/// 503 when nobody can say what they are.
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
