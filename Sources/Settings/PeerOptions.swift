package import Gateway

/// Where a node accepts the other nodes, and how it recognizes them.
package struct PeerOptions: Sendable {
    /// `distribution.listener.interface`: the only address on which a node with a host name listens for its peers.
    package var interface: String?
    /// `cluster.bind_port`: the port on which the node listens, if a proxy forwards its peer port to it.
    package var bindPort: UInt16?
    /// `cluster.secret`: what the nodes prove to each other.
    package var secret: String?
    /// `cluster.secret_file`: the file that holds the secret, and perhaps others.
    package var secretFile: String?
    /// `cluster.secrets.N`: further secrets that are accepted.
    var furtherSecrets: [UInt16: String] = [:]
    /// `cluster.allow_unencrypted`: whether plain connections may cross a network.
    var allowsUnencrypted = false
    /// The error for which `UpgradeFallback` has left out settings that may describe the cluster.
    package var unusableSettings: ConfigurationError?
}
