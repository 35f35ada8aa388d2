import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime

/// `/api/auth/attempts/NODE`: a node's logins by protocol.
struct AuthAttempts {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("auth/attempts/:node") { _, context in
            try context.principal.checkMonitor()
            return try await ask(try context.part("node"), AuthAttemptsRequest(resets: false))
        }
        group.delete("auth/attempts/:node") { _, context in
            try context.principal.checkAdministrator()
            _ = try await ask(try context.part("node"), AuthAttemptsRequest(resets: true))
            return Response(status: .noContent)
        }
    }

    private func ask(_ name: String, _ request: AuthAttemptsRequest) async throws -> [AuthAttemptsView] {
        let (node, localNode) = try await view.read { broker in
            (broker.clusterMembers.first { Nodes.name(of: $0, in: broker.topology) == name }, broker.nodeID)
        }
        guard let node else { throw HTTPError(.notFound) }
        if node == localNode { return try await request.answer(view) }
        guard let answer = try await view.ask(node, request, within: NodeView.peerTimeout) else {
            throw HTTPError(.serviceUnavailable, message: "node \(name) did not answer")
        }
        return answer
    }
}

/// The logins of one protocol in RabbitMQ's JSON.
struct AuthAttemptsView: ResponseCodable, Sendable {
    var `protocol`: String
    var auth_attempts: UInt64
    var auth_attempts_failed: UInt64
    var auth_attempts_succeeded: UInt64
}

struct AuthAttemptsRequest: NodeRequest {
    static let name = "auth-attempts"

    /// Whether the node first sets the counts to zero.
    var resets: Bool

    func answer(_ view: NodeView) async throws -> [AuthAttemptsView] {
        guard let attempts = try await view.read({ $0.loop?.connectionCount.loginAttempts }) else { return [] }
        if resets { attempts.reset() }
        return attempts.counts.map { clientProtocol, counts in
            AuthAttemptsView(
                protocol: clientProtocol.rawValue, auth_attempts: counts.succeeded + counts.failed,
                auth_attempts_failed: counts.failed, auth_attempts_succeeded: counts.succeeded)
        }.sorted { $0.protocol < $1.protocol }
    }
}
