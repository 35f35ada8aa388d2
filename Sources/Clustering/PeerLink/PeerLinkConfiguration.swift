package import Primitives

/// Bounds of the peer links. Every buffer of this module is limited by one of these.
package struct PeerLinkLimits: Sendable {
    /// Largest message accepted from or sent to a peer, in bytes; it travels in chunks above
    /// `PeerFrame.wholeMessage`.
    package var messageBytes = 128 << 20
    /// Bytes waiting for a peer's socket from which `PeerLinks.isBackedUp` is true.
    package var backedUpBytes = 8 << 20
    /// Bytes waiting for a peer's socket at which the link is reset, because messages are never dropped one by one.
    package var outboundBytes = 256 << 20
    /// Connections that have not proved who they are. More are closed at once.
    package var unauthenticatedConnections = 64
    /// Time for a whole handshake.
    package var handshakeTimeout = Interval.seconds(2)
    /// Time for a TCP connect. Short, because a lost SYN is repeated only after a second.
    package var connectTimeout = Interval.milliseconds(500)
    /// The first pause before a failed dial is repeated; it doubles up to `maximumBackoff`.
    package var minimumBackoff = Interval.milliseconds(10)
    /// The longest pause between two dials.
    package var maximumBackoff = Interval.milliseconds(500)
    /// How long a silent node's connections are kept before they are dialled anew. TCP alone would take seconds to
    /// notice that a partition has healed, since its retransmissions back off.
    package var silentLinkTimeout = Interval.seconds(1)

    package init() {}
}

/// What a node must know to talk to its peers.
package struct PeerLinkConfiguration: Sendable {
    package var identity: PeerIdentity
    /// The cluster this node belongs to; nil until it was bootstrapped, then checked against every peer's.
    package var cluster: ClusterID?
    /// Where this node is for its peers. A numeric host, and `localhost`, is listened on alone, and dials to addresses
    /// of its family leave from it, so that one firewall rule cuts a pair of nodes. With a host name, which may stand
    /// for something else on the node's own machine, it listens on all interfaces. Port 0 lets the system choose.
    package var listen: PeerAddress
    /// The port to listen on instead, if a proxy forwards that of `listen` to it. Peers are not told of it.
    package var bindPort: UInt16?
    /// What the node found in its data directory when it started; nil where nobody looked.
    package var found: StoreMark?
    /// The other nodes; this node itself is ignored when listed.
    package var peers: [PeerEndpoint]
    /// The first is used to prove who we are; a peer may use any of them, so that a secret can be changed step by step.
    package var secrets: [PeerSecret]
    /// Optional abilities of this version, announced to peers as bits.
    package var features: UInt64 = 0
    /// The number of this node's workers. Those of two nodes with the same number connect to each other.
    package var workers = 0
    /// For the data connections; nil for plain text.
    package var encryption: PeerEncryption?
    package var liveness = LivenessConfiguration()
    package var limits = PeerLinkLimits()

    package init(
        identity: PeerIdentity, cluster: ClusterID?, listen: PeerAddress, peers: [PeerEndpoint], secrets: [PeerSecret]
    ) {
        self.identity = identity
        self.cluster = cluster
        self.listen = listen
        self.peers = peers
        self.secrets = secrets
    }

    /// Equal on two nodes whose workers host the same groups. The low byte is the number of workers. The high byte
    /// names the function that assigns groups to them: 0 for the modulo of release 0.2.0, and 1 for a hash.
    var layout: UInt16 { workers == 0 ? 0 : 0x100 | UInt16(workers) }

    /// What this node says of itself when a connection opens.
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
        parameters.found = found
        if kind == .data { parameters.lane = layout }
        parameters.attempt = attempt
        return parameters
    }
}
