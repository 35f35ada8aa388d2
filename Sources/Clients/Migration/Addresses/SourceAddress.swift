import ManagementClient
import ManagementFormat
import Primitives

/// An AMQP address at which Warren's nodes reach a RabbitMQ node, with the login to use there.
package struct SourceAddress: Hashable, Sendable, CustomStringConvertible {
    var host: String
    package var port: Int
    var isEncrypted: Bool
    var user: String
    package var password: String
    /// Options such as `cacertfile`, percent-encoded.
    var query: String

    package init(host: String, port: Int, isEncrypted: Bool, user: String, password: String, query: String = "") {
        self.host = host
        self.port = port
        self.isEncrypted = isEncrypted
        self.user = user
        self.password = password
        self.query = query
    }

    /// Without credentials.
    package var description: String { "\(scheme)://\(authority)" }

    private var scheme: String { isEncrypted ? "amqps" : "amqp" }
    private var authority: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// The URI for a shovel, with credentials.
    package func uri(vhost: String) -> String {
        "\(scheme)://\(user.percentEncoded):\(password.percentEncoded)@\(authority)/\(vhost.percentEncoded)"
            + (query.isEmpty ? "" : "?\(query)")
    }
}

extension SourceAddress {
    /// Parses an address that the user gave. Returns nil unless it is an AMQP URI without a virtual host. `user` and
    /// `password` apply if the URI has none.
    package init?(_ url: LoginURL, user: String, password: String) {
        guard ["amqp", "amqps"].contains(url.scheme ?? "amqp"), url.path.isEmpty,
            let address = NodeAddress(url.authority)
        else { return nil }
        let isEncrypted = url.scheme == "amqps"
        let hasPort = url.authority.last != "]" && url.authority.contains(":")
        self.init(
            host: address.host, port: hasPort ? address.port : (isEncrypted ? 5_671 : 5_672),
            isEncrypted: isEncrypted, user: url.user ?? user, password: url.password ?? password, query: url.query)
    }
}
