import Primitives

package struct AMQP10ClientConfiguration: Sendable {
    package enum Authentication: Hashable, Sendable {
        case withoutSASL
        case anonymous
        case plain(user: String, password: String)
        /// The server takes the user from the TLS certificate.
        case external

        var mechanism: (name: String, response: Bytes)? {
            switch self {
            case .withoutSASL: nil
            case .anonymous: ("ANONYMOUS", Bytes())
            case .plain(let user, let password): ("PLAIN", Bytes("\0\(user)\0\(password)"))
            case .external: ("EXTERNAL", Bytes())
            }
        }
    }

    package var containerID: String
    package var authentication: Authentication
    /// Warren and RabbitMQ take `vhost:NAME` as the virtual host.
    package var hostname: String?
    package var properties: [AMQP10Value.Pair] = []
    /// In milliseconds; 0 for none. The server is asked to send a frame at least this often.
    package var idleTimeout: UInt32 = 0
    /// The largest frame that the client receives or sends. It must be at least 512.
    package var maximumFrameSize: UInt32 = 1 << 17
    package var maximumMessageSize = 1 << 30
    /// The transfer frames that the server may send ahead of the client.
    package var incomingWindow: UInt32 = 1 << 16
    /// Whether the client reopens its window when half of it is used. Otherwise the owner calls `setIncomingWindow`.
    package var reopensWindow = true

    package init(containerID: String, authentication: Authentication) {
        self.containerID = containerID
        self.authentication = authentication
    }
}
