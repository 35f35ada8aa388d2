import ManagementClient

/// An address at which `warren migrate` reaches a RabbitMQ node with the stream protocol.
package struct StreamAddress: Hashable, Sendable, CustomStringConvertible {
    var host: String
    var port: Int
    var isEncrypted: Bool
    /// The name of the node; nil for an address that the user gave.
    var node: String?

    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

extension StreamAddress {
    /// Reads `[rabbitmq-stream[+tls]://]HOST[:PORT]`, as RabbitMQ's stream clients write it.
    package init?(_ url: LoginURL) {
        guard ["rabbitmq-stream", "rabbitmq-stream+tls"].contains(url.scheme ?? "rabbitmq-stream"), url.user == nil,
            url.path.isEmpty, url.query.isEmpty, let address = NodeAddress(url.authority)
        else { return nil }
        let isEncrypted = url.scheme == "rabbitmq-stream+tls"
        let hasPort = url.authority.last != "]" && url.authority.contains(":")
        self.init(
            host: address.host, port: hasPort ? address.port : (isEncrypted ? 5_551 : 5_552), isEncrypted: isEncrypted)
    }
}
