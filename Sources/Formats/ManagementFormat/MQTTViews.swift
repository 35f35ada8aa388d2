/// The MQTT store of a virtual host, at `/api/warren/mqtt`. The counts are absent while it has no leader.
package struct MQTTStoreView: Codable, Sendable {
    package struct Shared: Codable, Sendable {
        package var filter: String
        package var members, waiting_messages: Int
        package var waiting_bytes: Int?

        package init(filter: String, members: Int, waiting: Int, waitingBytes: Int?) {
            (self.filter, self.members, waiting_messages, waiting_bytes) = (filter, members, waiting, waitingBytes)
        }
    }

    package var vhost: String
    /// `running`, `unavailable`, or `unused` if no client has needed the store yet.
    package var state = "unused"
    package var leader: String?
    package var members: [String] = []
    package var online: [String] = []
    package var term, last_index: UInt64?
    package var sessions, connected_sessions, subscriptions, shared_subscriptions: Int?
    package var queued_messages, retained_messages, retained_bytes, message_bytes: Int?
    /// The remaining capacity for sessions, subscriptions and message index entries.
    package var free_bytes: Int?
    package var dropped_messages: [String: UInt64]?
    package var shared: [Shared]?

    package init(vhost: String) { self.vhost = vhost }
}

/// A part of a store's sessions or retained messages.
package struct MQTTPage<Item: Codable & Sendable>: Codable, Sendable {
    package var items: [Item]
    package var matching: Int

    package init(items: [Item], matching: Int) { (self.items, self.matching) = (items, matching) }
}

package struct MQTTSessionView: Codable, Sendable {
    package struct Subscription: Codable, Sendable {
        package var filter: String
        package var qos: UInt8
        package var no_local, retain_as_published: Bool
        package var identifier: UInt32?

        package init(filter: String, qos: UInt8, noLocal: Bool, retainAsPublished: Bool, identifier: UInt32?) {
            (self.filter, self.qos, self.identifier) = (filter, qos, identifier)
            (no_local, retain_as_published) = (noLocal, retainAsPublished)
        }
    }

    package var client_id = ""
    package var user = ""
    package var connected = false
    package var node: String?
    /// When the client last connected or disconnected, in milliseconds since 1970.
    package var since: UInt64 = 0
    /// The session expiry interval, in seconds.
    package var expiry_interval: UInt32 = 0
    /// The expiry time; absent while the client is connected, and for a session that never expires.
    package var expires_at: UInt64?
    package var queued_messages = 0
    package var queued_bytes: Int?
    package var will_topic: String?
    package var subscription_count = 0
    /// Subscriptions are listed only in the response about a single session.
    package var subscriptions: [Subscription]?

    package init() {}
}

package struct RetainedMessageView: Codable, Sendable {
    package var topic = ""
    package var qos: UInt8 = 0
    /// In milliseconds since 1970.
    package var stored_at: UInt64 = 0
    package var expires_at: UInt64?
    /// The message's properties as an AMQP 0-9-1 consumer would see them.
    package var properties = JSON.null
    package var payload = ""
    package var payload_encoding = ""
    package var payload_bytes = 0

    package init() {}
}

/// The answer to the deletion of retained messages.
package struct RetainedRemoval: Codable, Sendable {
    package var removed: Int

    package init(removed: Int) { self.removed = removed }
}
