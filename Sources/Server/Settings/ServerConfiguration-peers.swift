import Discovery
package import Gateway
import PeerLink
import Primitives
import Replication

/// The keys of peer connections, including their authentication and encryption.
extension ServerConfiguration {
    static let peerKeys: [String: Parser] = [
        "cluster.secret": { configuration, value in
            configuration.peers.secret = value
            return value.isEmpty ? "a secret" : nil
        },
        "cluster.secret_file": { configuration, value in
            configuration.peers.secretFile = value
            return value.isEmpty ? "a file" : nil
        },
        "cluster.close_connections_in_minority": flag(\.broker.closesConnectionsInMinority),
        "cluster.verify_every_start": flag(\.shard.verifiesEveryStart),
        "cluster.failure_timeout": { configuration, value in
            guard let milliseconds = UInt64(value), 40...60_000 ~= milliseconds else {
                return "a number of milliseconds without a unit, from 40 to 60000"
            }
            configuration.failureTimeout = .milliseconds(milliseconds)
            return nil
        },
        "cluster.bind_port": { configuration, value in
            configuration.peers.bindPort = UInt16(value)
            return configuration.peers.bindPort ?? 0 > 0 ? nil : "a port from 1 to 65535"
        },
        "cluster.allow_unencrypted": flag(\.peers.allowsUnencrypted),
        interfaceKey: optionalText(\.peers.interface),
    ]

    private static let interfaceKey = "distribution.listener.interface"

    /// Applies `distribution.listener.interface`, unless the node could then not start or not reach its peers.
    mutating func resolvePeerInterface(on machine: Machine) {
        guard let host = peers.interface.take(), let ownPeer = try? ownNode().address else { return }
        let interface = ListenAddress(host: host, port: ownPeer.port)
        let hasHostName = !PeerAddress(host: ownPeer.host, port: 0).isNumeric
        let boundHost = discovery == nil && !hasHostName ? ownPeer.host : discovery?.listenHost
        if interface.isWildcard || ownPeer.isLoopback || boundHost == host { return }
        let reason: String
        if let boundHost {
            reason = "the node listens for its peers on \(boundHost)"
        } else if !PeerAddress(host: host, port: 0).isNumeric || !machine.isHere(host) {
            reason = "\(host) is not an IP address of this machine"
        } else if interface.isLoopback && (discovery != nil || nodes.count > 1) {
            reason = "the other nodes cannot reach \(host)"
        } else {
            discovery?.listenHost = host
            peers.interface = host
            return
        }
        report(ignored: errorWithOrigin("\(ServerConfiguration.interfaceKey) has no effect: \(reason)").description)
    }

    static let secretList = "cluster.secrets."

    static func secretParser(_ key: String) -> Parser? {
        guard key.hasPrefix(secretList), let number = UInt16(key.dropFirst(secretList.count)) else { return nil }
        return { configuration, value in
            configuration.peers.furtherSecrets[number] = value
            return value.isEmpty ? "a secret" : nil
        }
    }

    /// Returns the cluster secrets. The node authenticates itself with the first, and accepts any of them from peers.
    ///
    /// - Parameter file: the contents of `cluster.secret_file`, one secret per line. It overrides `cluster.secret`.
    package func peerSecrets(file: String?) -> [String] {
        let first =
            file.map { $0.split(whereSeparator: \.isNewline).map(\.trimmed) } ?? [peers.secret].compactMap { $0 }
        return (first + peers.furtherSecrets.sorted { $0.key < $1.key }.map(\.value)).filter { !$0.isEmpty }
    }

    /// Whether a cluster secret is configured. Without one, no peer can connect.
    package var hasPeerSecret: Bool { peers.secret != nil || peers.secretFile != nil || !peers.furtherSecrets.isEmpty }

    /// Whether any peer TLS option is set. Incomplete options must not fall back on a generated certificate.
    package var hasPeerCertificate: Bool { peerTLS != TLSOptions(mutual: peerTLS.section) }

    /// Refuses to run with fallback cluster settings unless the stored cluster agrees with them. The node would
    /// otherwise form a separate cluster, or run without its peers.
    ///
    /// - Parameter initialMembers: the number of initial members of the stored cluster; 0 if it has not formed.
    package func checkMembership(initialMembers: Int) throws(ConfigurationError) {
        guard let problem = peers.unusableSettings else { return }
        let listsPeers = nodes.count > 1 || discovery != nil
        if initialMembers == 0 || (initialMembers > 1 && !listsPeers) { throw problem }
    }
}

extension ListenAddress {
    var isWildcard: Bool { host == ListenAddress.everywhere || host == "0.0.0.0" }

    func clashes(with other: ListenAddress) -> Bool {
        port != 0 && port == other.port && (covers(other) || other.covers(self))
    }

    private func covers(_ other: ListenAddress) -> Bool {
        host == other.host || host == ListenAddress.everywhere || (host == "0.0.0.0" && !other.host.contains(":"))
    }

    /// Whether a listener at this address is reachable only locally. A host name other than `localhost`, even one that
    /// begins with `127.`, makes a node listen on all interfaces.
    var isLoopback: Bool { host.isLoopbackHost }
}
