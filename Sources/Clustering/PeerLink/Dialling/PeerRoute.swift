/// Names one link between two nodes with the same number of workers, so that each pair of workers can add a connection
/// of its own to it.
package struct PeerRoute: Hashable, Sendable {
    package let peer: PeerIdentity
    /// The number that the dialling node has given the link's main connection.
    package let attempt: UInt64
    /// Where the main connection was dialled; nil on the node that has accepted it.
    package let address: PeerAddress?

    package init(peer: PeerIdentity, attempt: UInt64, address: PeerAddress? = nil) {
        self.peer = peer
        self.attempt = attempt
        self.address = address
    }
}
