import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Topology

extension MQTTStoreHealth {
    /// The stores of the virtual hosts that a user may see; nil if there are none.
    static func all(_ broker: NodeBroker, for principal: Principal) -> [MQTTStoreHealth]? {
        let topology = broker.topology
        let stores = topology.virtualHosts.compactMap { host -> MQTTStoreHealth? in
            guard let store = topology.mqttStore(vhost: host.name), principal.sees(vhost: host.name, in: topology)
            else { return nil }
            let replicas = ReplicaSet(store.replicas, in: topology)
            return MQTTStoreHealth(vhost: host.name, replicas, hasLeader: broker.knownLeader(of: store) != nil)
        }
        return stores.isEmpty ? nil : stores
    }
}
