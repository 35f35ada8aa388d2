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
                FeatureFlagView.permanentNames.map {
                    FeatureFlagView(
                        $0, "Needed before a node serves clients", isEnabled: broker.topology.hasReachedFloor)
                }
                    + ClusterFeature.allCases.map { FeatureFlagView($0, broker.topology) }
                    + FeatureFlagView.compatibilityFlags
            }
        }
        group.put("feature-flags/:name/enable") { _, context in
            try context.principal.checkAdministrator()
            let name = try context.part("name")
            if (FeatureFlagView.permanentNames + FeatureFlagView.compatibilityFlags.map(\.name)).contains(name) {
                return Response(status: .noContent)
            }
            guard let feature = ClusterFeature(rawValue: name) else { throw HTTPError(.notFound) }
            try await view.read { broker in
                guard !broker.topology.isEnabled(feature) else { return }
                throw HTTPError(
                    .badRequest,
                    message: broker.mainShard.blockingReason(to: feature)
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
        self.init(feature.rawValue, feature.summary, isEnabled: topology.isEnabled(feature))
    }

    init(_ name: String, _ summary: String, isEnabled: Bool = true) {
        (self.name, desc, state) = (name, summary, isEnabled ? "enabled" : "disabled")
    }

    /// RabbitMQ's flags that libraries such as NServiceBus check to decide whether a broker is new enough.
    static let compatibilityFlags = [
        FeatureFlagView("quorum_queue", "Queues of type quorum"),
        FeatureFlagView("stream_queue", "Queues of type stream"),
    ]

    /// The flags up to `FeatureLevel.floor`. Scripts and `warren migrate` of 0.5.0 look for them.
    static let permanentNames = """
        cluster_membership password_hashing_algorithms cluster_wide_listings message_tracing metadata_requests_once
        returning_data_directories queue_rules_2 queue_rules_3 local_random_exchanges recent_history_exchanges
        queue_types conditional_metadata_changes queue_rules_4 partial_partition_handling data_directory_histories
        queue_rules_5 paused_deliveries classic_policies_for_untyped_queues virtual_host_history streams
        shovels_and_federation mqtt amqp_1_0 queue_rules_6 classic_defaults_for_untyped_queues
        fenced_queue_deletions lost_stream_ranges stream_copies shared_log_segments static_shovels mqtt_store_2
        topic_selectors work_queues single_messages zones large_clusters cluster_epochs joining_replicas
        fitting_insertions early_vote_requests spools_for_silent_nodes queue_rules_7 queue_rules_8 shared_spools
        key_ceilings selection_by_first_death
        """.split(whereSeparator: \.isWhitespace).map(String.init)
}
