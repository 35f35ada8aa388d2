import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Topology

/// The replicas of an MQTT store, according to this node's local state.
struct MQTTStoreHealth: Encodable, Sendable {
    var vhost: String
    var members: [String]
    var joining: [String]?
    var leaving: [String]?
    var has_leader: Bool

    /// The stores of the virtual hosts that a user may see; nil if there are none.
    static func all(_ broker: NodeBroker, for principal: Principal) -> [MQTTStoreHealth]? {
        let topology = broker.topology
        let stores = topology.virtualHosts.compactMap { host -> MQTTStoreHealth? in
            guard let store = topology.mqttStore(vhost: host.name), principal.sees(vhost: host.name, in: topology)
            else { return nil }
            let replicas = ReplicaSet(store.replicas, in: topology)
            return MQTTStoreHealth(
                vhost: host.name, members: replicas.members, joining: replicas.joining, leaving: replicas.leaving,
                has_leader: broker.knownLeader(of: store) != nil)
        }
        return stores.isEmpty ? nil : stores
    }
}
