package import Primitives

/// The `mqtt.*` settings. The defaults are RabbitMQ's where it has the same setting.
package struct MQTTOptions: Sendable {
    /// Whether this node accepts MQTT clients. If so, the other nodes are assumed to accept them too.
    package var hasListener = false
    /// Whether a client without a user name is logged in as the anonymous user.
    package var allowsAnonymous = true
    /// The user for clients that send no user name; nil if there is none.
    package var anonymousUser: String? = "guest"
    package var anonymousPassword = "guest"
    /// The virtual host of a client for which neither the user name nor the port selects one.
    package var defaultVirtualHost = "/"
    /// The exchange through which messages pass to and from other protocols.
    package var exchange = "amq.topic"
    /// Whether a TLS client that sends no user name is logged in by its certificate.
    package var logsInByCertificate = false
    /// Whether the client identifier of a TLS client must be the distinguished name of its certificate.
    package var takesClientIDFromCertificate = false
    package var disconnectsUnauthorized = true
    package var loginTimeout = Interval.seconds(10)
    /// The largest packets, in bytes. `BrokerConfiguration.maxMessageSize` also applies.
    package var maxPacketSizeBeforeLogin = 64 << 10
    package var maxPacketSize = 16 << 20
    /// In seconds. The highest value stands for no limit.
    package var maxSessionExpiry: UInt32 = .max
    package var isMaxSessionExpirySet = false
    /// The longest keep alive of an MQTT 5.0 client, in seconds; 0 for no limit.
    package var maxKeepAlive: UInt16 = 0
    package var topicAliasMaximum: UInt16 = 16
    /// The QoS 1 and 2 messages that a client may have unacknowledged.
    package var receiveMaximum: UInt16 = 1_000
    /// The maximum number of unacknowledged deliveries to a client that sends no Receive Maximum.
    package var prefetch: UInt16 = 100
    /// Once this many messages wait for a client whose socket is full, its QoS 0 messages are dropped.
    package var mailboxSoftLimit = 200
    /// The limits on one session's subscriptions, and on the estimated memory of their filters in bytes.
    package var maxSubscriptions = 100_000
    package var maxFilterMemory = 16 << 20
    /// The limit on the total length of a session's filters, which are checked and sent in one turn when it resumes.
    package var maxFilterLength = 2 << 20
    /// The messages that may wait for one session, and for all sessions of a virtual host.
    package var maxQueuedMessages = 1_000_000
    package var maxTotalQueuedMessages = 5_000_000
    /// Whether a message is dropped for a full session, instead of being refused.
    package var dropsOverflow = false
    package var retainsMessages = true
    package var maxRetainedMessages = 100_000
    package var maxRetainedBytes = 1 << 30

    package init() {}
}
