/// Identifies a peer link between two nodes with the same number of worker threads, so that each pair of workers can
/// open its own connection alongside the main one.
package struct PeerRoute: Hashable, Sendable {
    package let peer: PeerIdentity
    /// The serial number that the dialling node gave the peer link's main connection.
    package let attempt: UInt64
    /// The address that was dialled for the main connection; nil on the accepting node.
    package let address: PeerAddress?

    package init(peer: PeerIdentity, attempt: UInt64, address: PeerAddress? = nil) {
        self.peer = peer
        self.attempt = attempt
        self.address = address
    }
}
