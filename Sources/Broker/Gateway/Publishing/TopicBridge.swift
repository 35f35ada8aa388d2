package import AMQP
package import Messages
import Primitives
package import Topology

/// Whether a routing key has MQTT subscribers on the `TopicBridge`.
package enum BridgeSubscribers {
    case absent, present
    /// The message goes to the bridge, but is otherwise routed as if it had no subscribers. It also goes to the
    /// alternate exchange, and waits for current metadata if it matches no queue.
    case unknown
}

/// Connects one exchange of each virtual host to MQTT subscribers, which have no queue and no binding.
///
/// Each event loop has one bridge. The gateway asks it about every message that is routed through
/// `MQTTOptions.exchange`, but only in virtual hosts in which it is active.
package protocol TopicBridge: AnyObject, SendableMetatype {
    init(_ gateway: GatewayLoop)

    /// Whether a virtual host may have subscribers. When this becomes true, the bridge calls `invalidateRoutes`.
    func isActive(in vhost: String) -> Bool
    func subscribers(for key: UnsafeRawBufferPointer, headers: (String) -> FieldValue?, in vhost: String)
        -> BridgeSubscribers
    /// Gives a message to the subscribers of its routing key.
    ///
    /// - Parameters:
    ///   - connection: is not read while the subscribers' nodes are too far behind.
    ///   - done: may be called at once. Nil if nobody waits for the outcome.
    func publish(
        _ message: MessageView, in vhost: String, from connection: GatewayConnection?, offer: BridgeOffer?,
        done: ((PublishOutcome) -> Void)?
    )

    /// Handles ticks, leader and peer link changes, and the payloads that `GatewayPayload` addresses to the bridge.
    func handle(_ event: GatewayEvent)
    func topologyChanged(_ changes: [TopologyChange])
    /// Called at the end of each tick, after the connections have been flushed.
    func flush()
    /// The subscriptions and publishers of its clients, which have no channels.
    var clientTotals: ClientTotals { get }
}

extension GatewayLoop {
    func publishToBridge(
        _ envelope: Bytes, in vhost: String, from connection: GatewayConnection?, offer: BridgeOffer? = nil,
        done: ((PublishOutcome) -> Void)?
    ) {
        envelope.withUnsafeBytes { bytes in
            guard let bridge, let message = try? MessageView(bytes) else { return done?(.unroutable) ?? () }
            message.withAMQP091 { bridge.publish($0, in: vhost, from: connection, offer: offer, done: done) }
        }
    }
}

extension Publisher {
    /// Passes the current message to the bridge, which counts as one of its targets.
    ///
    /// - Parameter isOnlyTarget: if true, a mandatory message is returned if it has no subscriber.
    func publishToBridge(_ body: UnsafeRawBufferPointer, tag: UInt64, isOnlyTarget: Bool) {
        let envelope = head.message(body: body)
        let returnable = publish.mandatory && isOnlyTarget ? envelope : nil
        guard tag != 0 || returnable != nil else {
            return gateway.publishToBridge(envelope, in: connection.vhost, from: connection, done: nil)
        }
        let bodyStart = envelope.count - body.count
        let addressEnd = head.addressEnd
        gateway.publishToBridge(envelope, in: connection.vhost, from: connection) { [self, channel] outcome in
            guard !channel.hasEnded else { return }
            if outcome == .unroutable, let returnable {
                var head = EnvelopeHead()
                head.restore(returnable[0..<bodyStart], addressEnd: addressEnd)
                channel.unattributedTraffic.returned &+= 1
                returnable[bodyStart..<returnable.count].withUnsafeBytes { channel.adapter?.returned(head, $0) }
            }
            guard tag != 0 else { return }
            if case .refused(let reason) = outcome {
                refuse(tag...tag, reason)
            } else {
                confirm(tag...tag, isStored: outcome == .stored)
            }
        }
    }
}
