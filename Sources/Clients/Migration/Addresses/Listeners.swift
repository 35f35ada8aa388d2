package import ManagementClient
package import ManagementFormat
import Primitives

/// The ports on which the nodes of a cluster listen, from `/api/overview`.
package struct Listeners: Sendable {
    private struct Listener {
        var node: String
        var name: String
        var address: String
        var port: Int

        var isWildcard: Bool { ["", "::", "0.0.0.0"].contains(address) }
        /// The host in a node's name, such as `mq-1` in `rabbit@mq-1`.
        var nodeHost: String { String(node.split(separator: "@").last ?? "") }
    }

    private let listeners: [Listener]
    private let respondingNode: String

    package init(overview: JSON) {
        respondingNode = overview.string("node")
        listeners = overview.items("listeners").compactMap { item -> Listener? in
            guard let port = item["port"]?.integer else { return nil }
            return Listener(
                node: item.string("node"), name: item.string("protocol"), address: item.string("ip_address"),
                port: Int(port))
        }.sorted { ($0.node, $0.port) < ($1.node, $1.port) }
    }

    func has(_ name: String) -> Bool { listeners.contains { $0.name == name } }

    /// Whether an AMQP listener of this cluster is at the address.
    ///
    /// - Parameter hosts: further names of the cluster's nodes.
    package func accepts(_ address: SourceAddress, hosts: [String]) -> Bool {
        listeners.contains { listener in
            guard listener.name.hasPrefix("amqp"), listener.port == address.port else { return false }
            let host = address.host == "localhost" ? "127.0.0.1" : address.host
            guard listener.isWildcard else { return listener.address == host }
            return host.isLoopbackHost || host == listener.nodeHost || hosts.contains(address.host)
        }
    }

    /// The likely AMQP addresses of all running nodes. They use TLS if the management API does and the nodes offer it.
    ///
    /// - Parameter management: where the overview came from.
    package func amqpAddresses(
        management: NodeAddress, user: String, password: String, verifiesPeer: Bool
    ) -> [SourceAddress] {
        let isEncrypted = has("amqp/ssl") && (management.isEncrypted || !has("amqp"))
        return endpoints(isEncrypted ? "amqp/ssl" : "amqp", isEncrypted: isEncrypted, management: management).map {
            SourceAddress(
                host: $0.host, port: $0.port, isEncrypted: isEncrypted, user: user, password: password,
                query: isEncrypted && !verifiesPeer ? "verify=verify_none" : "")
        }.withoutDuplicates
    }

    /// The likely stream protocol addresses of all running nodes. TLS is chosen as for AMQP.
    package func streamAddresses(management: NodeAddress) -> [StreamAddress] {
        let isEncrypted = has("stream/ssl") && (management.isEncrypted || !has("stream"))
        return endpoints(isEncrypted ? "stream/ssl" : "stream", isEncrypted: isEncrypted, management: management).map {
            StreamAddress(host: $0.host, port: $0.port, isEncrypted: isEncrypted, node: $0.node)
        }.withoutDuplicates
    }

    /// The likely management addresses of the other nodes, each with the name of the node that should answer there.
    package func managementAddresses(beside management: NodeAddress) -> [(node: String, address: NodeAddress)] {
        let scheme = management.isEncrypted ? "https" : "http"
        return endpoints(scheme, isEncrypted: management.isEncrypted, management: management).compactMap { found in
            let host = found.host.contains(":") ? "[\(found.host)]" : found.host
            guard found.node != respondingNode, let address = NodeAddress("\(scheme)://\(host):\(found.port)") else {
                return nil
            }
            return (found.node, address)
        }
    }

    private func endpoints(
        _ name: String, isEncrypted: Bool, management: NodeAddress
    ) -> [(node: String, host: String, port: Int)] {
        // Behind a proxy or a port mapping, the host of the management address need not forward the other ports.
        let isReachedDirectly = listeners.contains { $0.node == respondingNode && $0.port == management.port }
        var found: [(node: String, host: String, port: Int)] = []
        for listener in listeners where listener.name == name {
            var host = listener.nodeHost
            if !listener.isWildcard && !isEncrypted {
                // A certificate rarely names an IP address, so TLS keeps the host name.
                host = listener.address
            } else if listener.node == respondingNode && isReachedDirectly {
                host = management.host
            }
            // Skip a remote node's loopback address, which would lead to the wrong machine.
            guard !host.isLoopbackHost || management.host.isLoopbackHost else { continue }
            found.append((listener.node, host, listener.port))
        }
        return found
    }
}
