import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
import Topology

/// Gives each request a `BodyQuota`, and releases it with the response, because the parsed body lives that long.
struct BodyAdmission: RouterMiddleware {
    let view: NodeView
    let budget = BodyBudget()

    func handle(
        _ request: Request, context: ManagementContext,
        next: (Request, ManagementContext) async throws -> Response
    ) async throws -> Response {
        guard request.method != .get, request.method != .head else { return try await next(request, context) }
        let quota = BodyQuota(of: budget, user: context.principal.name, memoryLimit: { try await view.memoryLimit() }) {
            [context] in
            try await checkPermission(for: request, context)
        }
        var context = context
        context.bodyQuota = quota
        do {
            let response = try await next(request, context)
            await quota.end()
            return response
        } catch {
            await quota.end()
            throw error
        }
    }

    /// Refuses a user with no permission at all on the path's resource. The route checks the specific permission.
    private func checkPermission(for request: Request, _ context: ManagementContext) async throws {
        guard !context.principal.isAdministrator else { return }
        guard let vhost = try? context.part("vhost") else { return try context.principal.checkPolicymaker() }
        let kind = request.uri.path.split(separator: "/").dropFirst().first
        let name = try? context.part(kind == "bindings" ? "source" : "name")
        return try await view.runOperation(in: vhost, for: context.principal) { operations, _, answer in
            let access = operations.access
            switch (kind, name) {
            case ("queues", let name?):
                try access.checkAny(access.normalizedName(queue: name), .queue(name, vhost: vhost))
            case ("exchanges", let name?), ("bindings", let name?):
                try access.checkAny(Exchanges.name(name), .exchange(name, vhost: vhost))
            default: break
            }
            answer(.success(()))
        }
    }
}

extension NodeView {
    fileprivate func memoryLimit() async throws -> Int {
        Int(clamping: try await read { $0.loop?.alarms.resources(of: $0.nodeID)?.limits.memory } ?? .max)
    }

    /// The number of JSON values that fit into the memory limit divided by `parts`.
    func valueLimit(dividingMemoryBy parts: Int = 1) async throws -> Int {
        max(Request.defaultValueLimit, try await memoryLimit() / parts / BodyQuota.bytesPerValue)
    }
}
