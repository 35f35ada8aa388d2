import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime

/// `/api/warren/configuration`: the settings of all reachable nodes, without secrets. It needs no majority.
struct NodeSettings {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/configuration") { _, context in
            try context.principal.checkAdministrator()
            return JSON.array(try await view.askAllNodes(SettingsRequest()))
        }
    }
}

struct SettingsRequest: NodeRequest {
    static let name = "settings"

    func answer(_ view: NodeView) async throws -> JSON {
        let node = try await view.read { Nodes.name(of: $0.nodeID, in: $0.topology) }
        return ["node": .string(node), "settings": view.settings]
    }
}
