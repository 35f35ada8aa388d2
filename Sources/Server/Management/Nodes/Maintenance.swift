import Hummingbird
import NodeRuntime

/// `/api/maintenance`: takes the node that is asked out of service and back, as `rabbitmq-upgrade outflow` and `revive`.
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
        // Its clients stay, and the leaderships that it should have come back to it one day.
        group.post("maintenance/transfer") { _, context in
            try context.principal.checkAdministrator()
            try await view.wait { $0.transferLeaderships() }
            return Response(status: .noContent)
        }
    }
}
