import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime

/// For a request with `?current=true`, first syncs this node's metadata with the leader. Answers 503 if that fails.
///
/// It also delays each answer that may show that an exchange or a binding is missing; see `LoopLease.afterRemovals`.
struct CurrentMetadata: RouterMiddleware {
    private static let routingPaths: Set<Substring> = [
        "exchanges", "bindings", "definitions", "all-configuration", "why",
    ]

    let view: NodeView

    func handle(
        _ request: Request, context: ManagementContext,
        next: (Request, ManagementContext) async throws -> Response
    ) async throws -> Response {
        if request.uri.queryParameters["current"] == "true" { try await view.refresh() }
        guard [.get, .head, .delete].contains(request.method),
            !Self.routingPaths.isDisjoint(with: context.endpointPath?.split(separator: "/") ?? [])
        else { return try await next(request, context) }
        let result: Result<Response, any Error>
        do { result = .success(try await next(request, context)) } catch { result = .failure(error) }
        try await view.ask { broker, done in
            guard let loop = broker.loop else { return done(.success(())) }
            loop.lease.afterRemovals { done(.success(())) }
        }
        return try result.get()
    }
}
