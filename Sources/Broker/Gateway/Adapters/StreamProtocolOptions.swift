/// The `stream.*` settings of the stream protocol. The defaults are RabbitMQ's.
package struct StreamProtocolOptions: Sendable {
    /// An address that clients are told to connect to. A part that is nil is taken from the client's own connection.
    package struct Advertisement: Sendable {
        package var host: String?
        package var port: Int?
    }

    package var advertised = Advertisement()
    /// The address for TLS clients. If its host is nil, the host of `advertised` is used.
    package var advertisedTLS = Advertisement()
    /// The largest frame that a client may send, in bytes; 0 leaves the limit to the largest message size.
    package var frameMax: UInt32 = 1 << 20
    /// The largest frame before a virtual host is open, in bytes.
    package var initialFrameMax: UInt32 = 8_192
    /// The heartbeat that is offered to clients, in seconds.
    package var heartbeatSeconds: UInt32 = 60
    package var maxSuperStreamPartitions = 1_000
    /// Whether TLS clients are offered the SASL mechanism EXTERNAL, even if `auth_mechanisms` lacks it.
    package var logsInByCertificate = false

    package init() {}
}
