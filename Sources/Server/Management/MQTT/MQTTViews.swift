import Gateway
import MQTT
import MQTTStore
import ManagementFormat
import Messages
import Primitives

extension MQTTStoreView {
    mutating func add(_ summary: MQTTStoreSummary) {
        sessions = summary.sessions
        connected_sessions = summary.connected
        subscriptions = summary.subscriptions
        shared_subscriptions = summary.sharedSubscriptions
        queued_messages = summary.queued
        retained_messages = summary.retained
        retained_bytes = summary.retainedBytes
        message_bytes = summary.messageBytes
        dropped_messages = summary.losses.byReason
        free_bytes = summary.freeBytes
        shared = summary.shared.map {
            Shared(
                filter: String(decoding: $0.filter), members: $0.members, waiting: $0.waiting,
                waitingBytes: $0.waitingBytes)
        }
    }
}

extension MQTTSessionView {
    init(_ session: SessionSummary, node: String?, isDetailed: Bool) {
        self.init()
        client_id = String(decoding: session.clientID)
        user = String(decoding: session.user)
        connected = node != nil
        self.node = node
        since = session.since.milliseconds
        expiry_interval = session.expiry
        queued_messages = session.queued
        queued_bytes = session.queuedBytes
        expires_at = connected || session.expiry == .max ? nil : since + UInt64(session.expiry) * 1_000
        will_topic = session.willTopic.isEmpty ? nil : String(decoding: session.willTopic)
        subscription_count = session.subscriptionCount
        guard isDetailed else { return }
        subscriptions = session.subscriptions.map {
            Subscription(
                filter: String(decoding: $0.filter), qos: $0.options.qos.rawValue, noLocal: $0.options.noLocal,
                retainAsPublished: $0.options.retainAsPublished, identifier: $0.identifier == 0 ? nil : $0.identifier)
        }
    }
}

extension RetainedMessageView {
    init(_ message: MessagePage.Message, now: WallTime, _ options: MessageRequest) {
        self.init()
        let content = message.content
        topic = String(decoding: content.topic)
        qos = content.qos.rawValue
        stored_at = now.milliseconds - min(message.age, now.milliseconds)
        expires_at = content.expiry.map { stored_at + UInt64($0) * 1_000 }
        properties = JSON(MQTTConversion.properties(of: content))
        (payload, payload_encoding) = MessageJSON.show(content.payload.toArray(), options)
        payload_bytes = content.payload.count
    }
}

/// The MQTT-specific details of a connection: the `mqtt` field of its JSON.
package struct MQTTClientView: Codable, Sendable {
    package var client_id: String
    package var persistent: Bool
    package var subscriptions: Int
    package var unacknowledged_messages: Int
    package var waiting_messages: Int
    package var dropped_messages: UInt64

    init(_ client: MQTTClientSnapshot) {
        client_id = client.clientID
        persistent = client.isPersistent
        subscriptions = client.subscriptions
        unacknowledged_messages = client.unacknowledged
        waiting_messages = client.waiting
        dropped_messages = client.dropped
    }
}

extension MQTTStoreLosses {
    /// The counts under the names that the API and the metrics use.
    var byReason: [String: UInt64] { ["expired": expired, "limit": overflowed, "session_ended": abandoned] }
}
