import AMQP
import Gateway
import Messages
import QueueHost
import Topology

/// A bridge whose subscribers take every message at once, as local MQTT clients do at QoS 0.
final class FakeBridge: TopicBridge {
    let clientTotals = ClientTotals()

    init(_ gateway: GatewayLoop) {}

    func isActive(in vhost: String) -> Bool { true }

    func subscribers(
        for key: UnsafeRawBufferPointer, headers: (String) -> FieldValue?, in vhost: String
    ) -> BridgeSubscribers { .present }

    func publish(
        _ message: MessageView, in vhost: String, from connection: GatewayConnection?, offer: BridgeOffer?,
        done: ((PublishOutcome) -> Void)?
    ) { done?(.stored) }

    func handle(_ event: GatewayEvent) {}
    func topologyChanged(_ changes: [TopologyChange]) {}
    func flush() {}
}
