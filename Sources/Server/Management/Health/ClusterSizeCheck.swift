import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
import Topology

/// The startup probe of RabbitMQ's Kubernetes operator, which sends no login.
struct ClusterSizeCheck {
    let view: NodeView
    let target: Int

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("health/checks/reached-target-cluster-size") { _, _ in try await view.read { verdict($0) } }
    }

    /// Members that are down count too. Otherwise no pod could finish starting while another one is broken.
    private func verdict(_ broker: NodeBroker) -> HealthCheckResult {
        let joinedNodes = Set(broker.topology.nodes.map(\.id) + [broker.nodeID])
        guard joinedNodes.count < target else { return HealthCheckResult() }
        var verdict = HealthCheckResult("only \(joinedNodes.count) of \(target) nodes have joined the cluster")
        verdict.online = joinedNodes.count { broker.isUp($0) }
        verdict.target = target
        return verdict
    }
}
