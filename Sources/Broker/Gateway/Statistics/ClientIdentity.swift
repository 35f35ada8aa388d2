import AMQP
import Topology

package struct ClientIdentity: Sendable {
    /// The name in RabbitMQ's format: `127.0.0.1:40000 -> 127.0.0.1:5672`.
    package var connectionName = ""
    package var providedName: String?
    /// The protocol with its version and transport: `AMQP 0-9-1`, `Web STOMP 1.2`.
    package var protocolName = ""
    package var user = ""
    package var vhost = ""
    package var peerHost = ""
    package var peerPort = 0

    package init() {}
}

/// Selects clients for a listing. A member that is nil matches every client.
package struct ClientFilter: Codable, Sendable {
    package var connection: String?
    package var vhost: String?
    package var user: String?

    package init(connection: String? = nil, vhost: String? = nil, user: String? = nil) {
        self.connection = connection
        self.vhost = vhost
        self.user = user
    }

    /// - Parameter user: nil if it is unknown, which matches no user.
    package func matches(connection: @autoclosure () -> String, vhost: String, user: String?) -> Bool {
        if let wanted = self.user, user?.hasSameBytes(as: wanted) != true { return false }
        if let wanted = self.vhost, !vhost.hasSameBytes(as: wanted) { return false }
        return self.connection == nil || self.connection == connection()
    }
}
