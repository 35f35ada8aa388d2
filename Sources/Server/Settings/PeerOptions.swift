package import Gateway

/// The settings for accepting and authenticating peer connections.
package struct PeerOptions: Sendable {
    /// `distribution.listener.interface`: the only address on which a node with a host name listens for its peers.
    package var interface: String?
    /// `cluster.bind_port`: the port on which the node listens, if a proxy forwards its peer port to it.
    package var bindPort: UInt16?
    /// `cluster.secret`: the shared secret with which nodes authenticate each other.
    package var secret: String?
    /// `cluster.secret_file`: a file with the secret and any further accepted secrets, one per line.
    package var secretFile: String?
    /// `cluster.secrets.N`: further secrets that are accepted.
    var furtherSecrets: [UInt16: String] = [:]
    /// `cluster.allow_unencrypted`: whether plain connections to release 0.5.0 may cross a network.
    package var allowsUnencrypted = false
    /// The error because of which `UpgradeFallback` has omitted settings that may describe the cluster.
    package var unusableSettings: ConfigurationError?
}
