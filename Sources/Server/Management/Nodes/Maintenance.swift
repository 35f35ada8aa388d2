import Hummingbird
import NodeRuntime

/// `/api/maintenance`: takes this node out of service and back, like `rabbitmq-upgrade drain` and `revive`.
struct Maintenance {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.post("maintenance/drain") { _, context in
            try context.principal.checkAdministrator()
            try await view.wait { $0.drain() }
            return Response(status: .noContent)
        }
        group.post("maintenance/revive") { _, context in
            try context.principal.checkAdministrator()
            try await view.read { $0.revive() }
            return Response(status: .noContent)
        }
        // Unlike a drain, a transfer keeps the clients, and the node's preferred leaderships eventually return.
        group.post("maintenance/transfer") { _, context in
            try context.principal.checkAdministrator()
            try await view.wait { $0.transferLeaderships() }
            return Response(status: .noContent)
        }
    }
}
