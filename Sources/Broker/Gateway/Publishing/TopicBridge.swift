package import AMQP
package import Messages
package import Primitives
package import Topology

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
    package func publishToBridge(
        _ envelope: Bytes, in vhost: String, from connection: GatewayConnection?, offer: BridgeOffer? = nil,
        done: ((PublishOutcome) -> Void)?
    ) {
        envelope.withUnsafeBytes { bytes in
            guard let bridge, let message = try? MessageView(bytes) else { return done?(.unroutable) ?? () }
            message.withAMQP091 { bridge.publish($0, in: vhost, from: connection, offer: offer, done: done) }
        }
    }
}
