import Gateway
import MQTT
import MQTTStore
import Topology

extension VirtualHostRouter {
    /// Publishes a message that the broker keeps for the stored sessions that have no room, and records those.
    func publish(
        _ message: MQTTMessage, to targets: MessageTargets, _ offer: BridgeOffer, _ confirmation: Confirmation?
    ) {
        defer { confirmation?.seal() }
        // The clients that get messages without the store have their copy after the first attempt. After a failover,
        // only the store knows whether there was one.
        let isFirstAttempt = offer.retriedSession == nil
        let asksStoreFirst = isFirstAttempt && offer.isInherited && targets.needsStore
        if targets.needsStore {
            confirmation?.expect()
            store.submit(command(for: message, offer)) { [self] outcome in
                var isRepeat = false
                if outcome == .quotaExceeded { offer.refusers = [MQTTOffer.everyone] }
                if case .offered(let refusers, let isTaken, let wasOffered) = outcome {
                    (offer.refusers, isRepeat) = (refusers, wasOffered)
                    if isTaken { offer.isTaken = true }
                }
                if asksStoreFirst && !isRepeat { forward(message, to: self.targets(of: message), offer, confirmation) }
                confirmation?.answer(PublishOutcome(outcome))
            }
        }
        if isFirstAttempt && !asksStoreFirst { forward(message, to: targets, offer, confirmation) }
    }

    private func command(for message: MQTTMessage, _ offer: BridgeOffer) -> MQTTStoreCommand {
        guard gateway.node.topology.isEnabled(.mqttOffers) else {
            return .publish(connection: MQTTStoreCommand.noConnection, packetID: 0, message)
        }
        let recipient = offer.retriedSession ?? MQTTOffer.everyone
        return .offer(
            MQTTOffer(from: offer.sender, number: offer.number, to: recipient, lagging: offer.lagging), message)
    }

    private func forward(
        _ message: MQTTMessage, to targets: MessageTargets, _ offer: BridgeOffer, _ confirmation: Confirmation?
    ) {
        forward(message, to: targets, nil, from: nil, origin: nil, confirmation)
        guard targets.hasClients else { return }
        offer.isTaken = true
        confirmation?.expect()
        confirmation?.answer(.stored)
    }
}
