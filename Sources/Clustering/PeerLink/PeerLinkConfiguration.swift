package import Primitives

/// The limits of the peer links. Every buffer of this module is bounded by one of them.
package struct PeerLinkLimits: Sendable {
    /// The largest message to or from a peer, in bytes. Above `PeerFrame.unchunkedMessageLimit` it is sent in chunks.
    package var messageBytes = 128 << 20
    /// The unsent bytes for a peer above which `PeerLinks.isBackedUp` is true.
    package var backedUpBytes = 8 << 20
    /// The unsent bytes at which a peer link is reset. Single messages are never dropped.
    package var outboundBytes = 256 << 20
    /// The maximum number of unauthenticated connections. Further ones are closed at once.
    package var unauthenticatedConnections = 64
    package var handshakeTimeout = Interval.seconds(2)
    /// The timeout for a TCP connect. It is short, because the kernel resends a lost SYN only after a second.
    package var connectTimeout = Interval.milliseconds(500)
    /// The first pause before a failed dial is repeated; it doubles up to `maximumBackoff`.
    package var minimumBackoff = Interval.milliseconds(10)
    /// The longest pause between two dials.
    package var maximumBackoff = Interval.milliseconds(500)
    /// How long a silent node's connections are kept before they are redialled. TCP alone would take seconds to notice
    /// that a partition has healed, since its retransmissions back off.
    package var silentLinkTimeout = Interval.seconds(1)

    package init() {}
}

package struct PeerLinkConfiguration: Sendable {
    package var identity: PeerIdentity
    /// This node's cluster, which handshakes compare with the peer's; nil until the cluster is bootstrapped.
    package var cluster: ClusterID?
    /// This node's address for cluster traffic. An IP address or `localhost` is bound exclusively. An IP address is
    /// also the source of outgoing connections of its family, so that one firewall rule separates two nodes. With a
    /// host name, which may resolve differently locally, all interfaces are bound. Port 0 lets the kernel choose.
    package var listen: PeerAddress
    /// The port to bind if a proxy forwards the advertised port to it. Peers are not told this port.
    package var bindPort: UInt16?
    /// How far the data directory had advanced at startup, so that peers can detect a rollback; nil if unknown.
    package var positionAtStartup: StartupLogPosition?
    /// The other nodes; this node itself is ignored when listed.
    package var peers: [PeerEndpoint]
    /// The cluster's secrets. This node authenticates with the first and accepts any, which allows rolling changes.
    package var secrets: [PeerSecret]
    /// The optional features of this release, announced to peers as bits.
    package var features: UInt64 = 0
    /// The bits that a peer must announce.
    package var requiredFeatures: UInt64 = 0
    /// The number of worker threads. If two nodes have the same number, their workers connect directly.
    package var workers = 0
    /// The TLS setup of the data connections; nil for plain text.
    package var encryption: PeerEncryption?
    /// Whether the heartbeat thread gets its own descriptor table, so that peers notice a kill sooner. Set it only if
    /// the process runs nothing but this node, because the thread's table keeps the process's file locks held.
    package var hasPrivateDescriptors = false
    package var liveness = LivenessConfiguration()
    package var limits = PeerLinkLimits()
    /// Shared by all copies of this configuration, and so by the main connections and those of the workers.
    let sendBudget = SendBudget(limit: 512 << 20)

    package init(
        identity: PeerIdentity, cluster: ClusterID?, listen: PeerAddress, peers: [PeerEndpoint], secrets: [PeerSecret]
    ) {
        self.identity = identity
        self.cluster = cluster
        self.listen = listen
        self.peers = peers
        self.secrets = secrets
    }

    /// A code that is equal on two nodes whose worker threads host the same Raft groups. The low byte is the number of
    /// workers. The high byte says how groups are assigned: 1 for a hash.
    var layout: UInt16 { workers == 0 ? 0 : 0x100 | UInt16(workers) }

    /// Returns this node's handshake parameters for a new connection, with a fresh nonce.
    ///
    /// - Parameter attempt: counts the connections of the process.
    func parameters(
        _ kind: PeerConnectionKind, cluster: ClusterID?, attempt: UInt64,
        using randomness: inout some RandomNumberGenerator
    ) -> PeerHandshake.Parameters {
        var nonce = ByteWriter(capacity: PeerHello.nonceSize)
        for _ in 0..<PeerHello.nonceSize / 8 { nonce.write(randomness.next() as UInt64) }
        var parameters = PeerHandshake.Parameters(
            identity: identity, cluster: cluster, kind: kind, secrets: secrets, listen: listen, nonce: nonce.take())
        parameters.features = features
        parameters.requiredFeatures = requiredFeatures
        parameters.positionAtStartup = positionAtStartup
        if kind == .data { parameters.workerCode = layout }
        parameters.attempt = attempt
        return parameters
    }
}
