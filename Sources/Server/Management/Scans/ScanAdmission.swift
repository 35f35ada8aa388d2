import HTTPTypes
import Hummingbird

/// Assigns the authenticated requests that visit all queues to their `ScanLane`.
struct ScanAdmission: RouterMiddleware {
    let view: NodeView

    func handle(
        _ request: Request, context: ManagementContext,
        next: (Request, ManagementContext) async throws -> Response
    ) async throws -> Response {
        guard let lane = lane(of: request) else { return try await next(request, context) }
        return try await view.scan(in: lane) { try await next(request, context) }
    }

    private func lane(of request: Request) -> ScanLane? {
        guard request.method == .get || request.method == .head else { return nil }
        let path = Array(request.uri.path.split(separator: "/").dropFirst())
        switch (path.first ?? "", path.count) {
        case ("queues", 1...2): return request.query["page"] == nil ? view.lanes.lists : view.lanes.pages
        case ("bindings", 1...2), ("consumers", 1...2), ("definitions", 1...2): return view.lanes.lists
        case ("all-configuration", 1): return view.lanes.lists
        case ("nodes", 3) where path[2] == "recovery": return view.lanes.lists
        case ("overview", 1), ("vhosts", 1...2): return view.lanes.summaries
        case ("warren", 2) where ["health", "leaders", "protocols"].contains(path[1]): return view.lanes.summaries
        case ("health", 3...) where path[2].contains("quorum"): return view.lanes.health
        case ("warren", 3) where path[1] == "stop-obstacles": return view.lanes.health
        default: return nil
        }
    }
}
