import Gateway
import GatewayHost
import MQTTHost
import MQTTStore
import NodeRuntime
import Topology

/// The metrics of MQTT stores. Only a store's leader reports it, so that a sum over the nodes counts it once.
struct MQTTMetrics: Sendable {
    private let stores: [(vhost: String, summary: MQTTStoreSummary, freeBytes: Int)]

    init(_ view: NodeView) async throws {
        stores = try await view.read { broker in
            broker.topology.virtualHosts.compactMap { host in
                guard let group = broker.topology.mqttStore(vhost: host.name)?.group,
                    broker.leader(of: group).node == broker.nodeID
                else { return nil }
                return broker.withShard(of: group) { shard in
                    shard.mqttStore(group).map {
                        (host.name, MQTTStoreSummary($0, listsShared: false), max(0, $0.freeBytes))
                    }
                }
            }
        }
    }

    func add(to metrics: inout Exposition, perVirtualHost: Bool) {
        func series(_ labels: Exposition.Labels = [], _ value: (MQTTStoreSummary) -> Double)
            -> [(labels: Exposition.Labels, value: Double)]
        {
            guard perVirtualHost else { return [(labels, stores.reduce(0) { $0 + value($1.summary) })] }
            return stores.map { ([("vhost", $0.vhost)] + labels, value($0.summary)) }
        }
        let gauges: [(String, String, KeyPath<MQTTStoreSummary, Int>)] = [
            ("sessions", "MQTT sessions in the replicated store, connected or not", \.sessions),
            ("connected_sessions", "Stored MQTT sessions whose client is connected", \.connected),
            ("subscriptions", "Subscriptions of stored MQTT sessions", \.subscriptions),
            ("queued_messages", "Unfinished deliveries of stored MQTT sessions and shared subscriptions", \.queued),
            ("retained_messages", "Retained MQTT messages", \.retained),
            ("retained_bytes", "Size of retained MQTT messages", \.retainedBytes),
            ("message_bytes", "Size of the queued and retained MQTT messages and wills on disk", \.messageBytes),
        ]
        for (name, help, count) in gauges {
            metrics.family(.gauge, "warren_mqtt_" + name, help, series { Double($0[keyPath: count]) })
        }
        let minFree = stores.map(\.freeBytes).min() ?? MQTTStoreRules.maxCapacity
        metrics.family(
            .gauge, "warren_mqtt_store_free_bytes", "Room that is left in the fullest MQTT store",
            perVirtualHost ? stores.map { ([("vhost", $0.vhost)], Double($0.freeBytes)) } : [([], Double(minFree))])
        metrics.family(
            .counter, "warren_mqtt_store_dropped_messages_total", "Messages that an MQTT store has refused or dropped",
            MQTTStoreLosses().byReason.keys.sorted().flatMap { reason in
                series([("reason", reason)]) { Double($0.losses.byReason[reason] ?? 0) }
            })
    }
}
