import AMQP
import NIOCore

/// The address, credentials and limits of a connection. The defaults are RabbitMQ's for a local broker.
public struct ClientSettings: Hashable, Sendable {
    /// The host name or IP address.
    public var host: String
    /// TCP port, 1 to 65535.
    public var port: Int
    /// User for SASL PLAIN.
    public var user: String
    /// Password for SASL PLAIN.
    public var password: String
    /// Virtual host.
    public var virtualHost: String
    /// The heartbeat interval in seconds; the lower of this and the server's applies. 0 asks for no heartbeats.
    public var heartbeat: UInt16
    /// The maximum frame size in octets, at least 8,192; the lower of this and the server's applies.
    public var frameMax: UInt32
    /// The timeout in milliseconds for the TCP connection, and again for the handshake.
    public var connectTimeoutMilliseconds: Int64
    /// The timeout in milliseconds for a reply, after which the connection is closed. It also limits how long a call
    /// waits for a recovering connection. 0 means no timeout.
    public var replyTimeoutMilliseconds: Int64
    /// Largest body accepted from the server, in octets.
    public var maximumBodySize: UInt64
    /// The `connection_name` that the server's management API shows.
    public var name: String
    /// Nil for plain TCP.
    public var tls: ClientTLS?

    /// Settings with RabbitMQ's defaults.
    public init(
        host: String = "127.0.0.1", port: Int = 5672, user: String = "guest", password: String = "guest",
        virtualHost: String = "/", heartbeat: UInt16 = 10, frameMax: UInt32 = 131_072,
        connectTimeoutMilliseconds: Int64 = 5_000, replyTimeoutMilliseconds: Int64 = 30_000,
        maximumBodySize: UInt64 = 128 << 20, name: String = "warren", tls: ClientTLS? = nil
    ) {
        self.host = host
        self.port = port
        self.user = user
        self.password = password
        self.virtualHost = virtualHost
        self.heartbeat = heartbeat
        self.frameMax = max(frameMax, FrameFormat.minimumMaximumSize)
        self.connectTimeoutMilliseconds = connectTimeoutMilliseconds
        self.replyTimeoutMilliseconds = replyTimeoutMilliseconds
        self.maximumBodySize = maximumBodySize
        self.name = name
        self.tls = tls
    }

    var replyTimeout: TimeAmount? { replyTimeoutMilliseconds > 0 ? .milliseconds(replyTimeoutMilliseconds) : nil }

    func check() throws(ClientError) {
        guard !host.isEmpty else { throw .invalid("no host was given") }
        guard (1...65_535).contains(port) else { throw .invalid("the port must be between 1 and 65535") }
        guard frameMax >= FrameFormat.minimumMaximumSize else {
            throw .invalid("the maximum frame size must be at least 8192 bytes")
        }
        guard connectTimeoutMilliseconds > 0 else { throw .invalid("the connection timeout must be positive") }
        try checkNames(virtualHost)
    }
}
