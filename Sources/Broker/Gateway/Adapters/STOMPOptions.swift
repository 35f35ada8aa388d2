package import Primitives

/// The `stomp.*` and `web_stomp.*` settings that the STOMP adapter reads. The defaults are RabbitMQ's.
package struct STOMPOptions: Sendable {
    package var defaultUser = "guest"
    package var defaultPassword = "guest"
    package var defaultVirtualHost = "/"
    /// The exchange behind `/topic/…` destinations.
    package var topicExchange = "amq.topic"
    package var nackRequeues = true
    /// Whether a client may omit the CONNECT frame, and is then logged in as the default user.
    package var connectsImplicitly = false
    /// Whether a TLS client that sends no `login` header is logged in by its certificate.
    package var logsInByCertificate = false
    /// Whether a WebSocket client that sends no `login` header is logged in by its HTTP `Authorization` header.
    package var usesHTTPAuthorization = false
    /// Whether the CONNECTED frame omits the `server` header.
    package var hidesServer = false
    package var loginTimeout = Interval.seconds(10)
    /// The largest body, in bytes. `BrokerConfiguration.maxMessageSize` also applies.
    package var maxFrameSize = Int.max
    /// The largest frame before the login, in bytes.
    package var maxFrameSizeBeforeLogin = 64 << 10

    package init() {}
}
