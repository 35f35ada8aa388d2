import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
import Replication
package import Topology

/// `/api/feature-flags`. A feature is enabled automatically once all nodes support it, so a request to enable one
/// changes nothing and only reports why the feature is still disabled.
struct FeatureFlags {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("feature-flags") { _, _ in
            try await view.read { broker in
                ClusterFeature.allCases.map { FeatureFlagView($0, broker.topology) }
                    + FeatureFlagView.compatibilityFlags
            }
        }
        group.put("feature-flags/:name/enable") { _, context in
            try context.principal.checkAdministrator()
            let name = try context.part("name")
            if FeatureFlagView.compatibilityFlags.contains(where: { $0.name == name }) {
                return Response(status: .noContent)
            }
            guard let feature = ClusterFeature(rawValue: name) else { throw HTTPError(.notFound) }
            try await view.read { broker in
                guard !broker.topology.isEnabled(feature) else { return }
                throw HTTPError(
                    .badRequest,
                    message: broker.shard.blockingReason(to: feature)
                        ?? "all nodes support '\(name)'; it will be enabled shortly"
                )
            }
            return Response(status: .noContent)
        }
    }
}

/// A feature in RabbitMQ's JSON.
package struct FeatureFlagView: ResponseEncodable {
    package var name: String
    package var desc: String
    package var state: String
    package var stability = "stable"
    package var provided_by = "warren"
    package var doc_url = ""

    package init(_ feature: ClusterFeature, _ topology: Topology) {
        name = feature.rawValue
        desc = feature.summary
        state = topology.isEnabled(feature) ? "enabled" : "disabled"
    }

    private init(compatibilityFlag name: String, _ summary: String) {
        self.name = name
        desc = summary
        state = "enabled"
    }

    /// RabbitMQ's flags that libraries such as NServiceBus check to decide whether a broker is new enough.
    static let compatibilityFlags = [
        FeatureFlagView(compatibilityFlag: "quorum_queue", "Queues of type quorum"),
        FeatureFlagView(compatibilityFlag: "stream_queue", "Queues of type stream"),
    ]
}
