package import Primitives

/// The address of one end of a link, and how to log in there.
package struct LinkURI: Hashable, Sendable {
    /// The options of an `amqps` address. The paths name files on the node that runs the link.
    package struct TLS: Hashable, Sendable {
        package var authoritiesFile: String?
        package var certificateFile: String?
        package var keyFile: String?
        package var keyPassword: String?
        package var verifiesPeer = true
        /// The name to ask for and to expect, if it is not the host's.
        package var serverName: String?
        /// False for `server_name_indication=disable`, which also accepts a certificate for any name.
        package var usesServerName = true

        package init() {}
    }

    /// Nil for this cluster, which a link reaches without a socket.
    package var host: String?
    package var port = 5672
    package var tls: TLS?
    /// Nil stands for `guest` at another broker, or for an anonymous login with AMQP 1.0. In this cluster it stands
    /// for all permissions in the virtual host.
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
    /// Nil for an AMQP 0-9-1 end.
    package var amqp10: AMQP10Settings?
    /// The URI without user, password and query. Only this form may appear in logs, headers and the status.
    package var redacted: String

    package init(host: String?, vhost: String?, redacted: String) {
        (self.host, self.vhost, self.redacted) = (host, vhost, redacted)
    }
}

extension LinkURI: CustomStringConvertible {
    package var description: String { redacted }
}
