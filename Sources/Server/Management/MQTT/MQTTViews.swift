import Gateway
import Hummingbird
import MQTT
import MQTTStore
import ManagementFormat
import Messages
import Primitives

/// The MQTT store of a virtual host, in JSON. The counts are absent while it has no leader.
struct MQTTStoreView: ResponseEncodable, Sendable {
    struct Shared: Encodable {
        var filter: String
        var members: Int
        var waiting_messages: Int
        var waiting_bytes: Int?
    }

    var vhost: String
    /// `running`, `unavailable`, or `unused` if no client has needed the store yet.
    var state = "unused"
    var leader: String?
    var members: [String] = []
    var online: [String] = []
    var term: UInt64?
    var last_index: UInt64?
    var sessions: Int?
    var connected_sessions: Int?
    var subscriptions: Int?
    var shared_subscriptions: Int?
    var queued_messages: Int?
    var retained_messages: Int?
    var retained_bytes: Int?
    var message_bytes: Int?
    /// The remaining capacity for sessions, subscriptions and message index entries.
    var free_bytes: Int?
    var dropped_messages: [String: UInt64]?
    var shared: [Shared]?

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
                filter: String(decoding: $0.filter), members: $0.members, waiting_messages: $0.waiting,
                waiting_bytes: $0.waitingBytes)
        }
    }
}

struct MQTTSessionView: ResponseEncodable, Sendable {
    struct Subscription: Encodable {
        var filter: String
        var qos: UInt8
        var no_local: Bool
        var retain_as_published: Bool
        var identifier: UInt32?
    }

    var client_id: String
    var user: String
    var connected: Bool
    var node: String?
    /// When the client last connected or disconnected, in milliseconds since 1970.
    var since: UInt64
    /// The session expiry interval, in seconds.
    var expiry_interval: UInt32
    /// The expiry time; absent while the client is connected, and for a session that never expires.
    var expires_at: UInt64?
    var queued_messages: Int
    var queued_bytes: Int?
    var will_topic: String?
    var subscription_count: Int
    /// Subscriptions are listed only in the response about a single session.
    var subscriptions: [Subscription]?

    init(_ session: SessionSummary, node: String?, isDetailed: Bool) {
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
                filter: String(decoding: $0.filter), qos: $0.options.qos.rawValue, no_local: $0.options.noLocal,
                retain_as_published: $0.options.retainAsPublished, identifier: $0.identifier == 0 ? nil : $0.identifier)
        }
    }
}

struct RetainedMessageView: Encodable, Sendable {
    var topic: String
    var qos: UInt8
    /// In milliseconds since 1970.
    var stored_at: UInt64
    var expires_at: UInt64?
    /// The message's properties as an AMQP 0-9-1 consumer would see them.
    var properties: JSON
    var payload: String
    var payload_encoding: String
    var payload_bytes: Int

    init(_ message: MessagePage.Message, now: WallTime, _ options: MessageRequest) {
        let content = message.content
        let storedAt = now.milliseconds - min(message.age, now.milliseconds)
        topic = String(decoding: content.topic)
        qos = content.qos.rawValue
        stored_at = storedAt
        expires_at = content.expiry.map { storedAt + UInt64($0) * 1_000 }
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
