package import Primitives

package struct NodeRecord: Hashable, Sendable {
    /// The configured number.
    package var id: NodeID
    /// Like `warren@host`; at most 255 bytes.
    package var name: String
    /// The ID of the node's current data directory.
    package var directoryID: StoreID
    /// `host:port` of the peer listener.
    package var peerAddress: String
    /// `host:port` of the AMQP listener.
    package var clientAddress: String
    /// `host:port` of the HTTP listener.
    package var managementAddress: String

    package init(
        id: NodeID, name: String, directoryID: StoreID, peerAddress: String, clientAddress: String,
        managementAddress: String
    ) {
        self.id = id
        self.name = name
        self.directoryID = directoryID
        self.peerAddress = peerAddress
        self.clientAddress = clientAddress
        self.managementAddress = managementAddress
    }
}
