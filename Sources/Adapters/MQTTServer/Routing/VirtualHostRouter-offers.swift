import Gateway
import MQTT
import MQTTStore
import Topology

extension VirtualHostRouter {
    /// Publishes a message that the broker keeps for the stored sessions that have no room, and records those.
    func publish(
        _ message: MQTTMessage, to targets: MessageTargets, _ offer: BridgeOffer, _ confirmation: Confirmation?
    ) {
        if targets.needsStore {
            let command: MQTTStoreCommand =
                gateway.node.topology.isEnabled(.mqttOffers)
                ? .offer(MQTTOffer(to: offer.retriedSession ?? MQTTOffer.everyone, lagging: offer.lagging), message)
                : .publish(connection: MQTTStoreCommand.noConnection, packetID: 0, message)
            confirmation?.expect()
            store.submit(command) { outcome in
                if outcome == .quotaExceeded { offer.refusers = [MQTTOffer.everyone] }
                if case .refused(let sessions, let isTaken) = outcome {
                    offer.refusers = sessions
                    if isTaken { offer.isTaken = true }
                }
                confirmation?.answer(PublishOutcome(outcome))
            }
        }
        // The clients that get messages without the store had their copy at the first attempt.
        guard offer.retriedSession == nil else { return confirmation?.seal() ?? () }
        offer.isTaken = targets.hasClients
        forward(message, to: targets, nil, from: nil, origin: nil, confirmation)
        confirmation?.seal(hasClients: targets.hasClients)
    }
}
