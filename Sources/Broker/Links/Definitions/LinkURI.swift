package import Primitives

/// The address of one end of a link, and how to log in there.
package struct LinkURI: Hashable, Sendable {
    /// Nil for this cluster, which a link reaches without a socket.
    package var host: String?
    package var port = 5672
    /// The options of an `amqps` address. The paths name files on the node that runs the link.
    package var tls: ClientTLSOptions?
    /// Nil means `guest` at another broker, or an anonymous login with AMQP 1.0. In this cluster, nil means all
    /// permissions in the virtual host.
    package var user: String?
    package var password: String?
    /// Nil if the URI has no path. A shovel then uses `/`, and a federation link its own virtual host.
    package var vhost: String?
    /// Whether to log in with the client certificate.
    package var usesExternalLogin = false
    /// In seconds; 0 for none.
    package var heartbeat: UInt16 = 10
    package var frameMax = LinkConnection.frameLimit
    package var connectionTimeout = Interval.seconds(10)
    /// The port of RabbitMQ's stream listener on the same host, if the URI names it.
    package var streamPort: Int?
    /// Nil for an AMQP 0-9-1 end.
    package var amqp10: AMQP10Settings?
    /// The URI without user, password and query. Only this form may appear in logs, headers and the status.
    package var redacted: String

    package init(host: String?, vhost: String?, redacted: String) {
        self.host = host
        self.vhost = vhost
        self.redacted = redacted
    }
}

extension LinkURI: CustomStringConvertible {
    package var description: String { redacted }
}
