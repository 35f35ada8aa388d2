package import Primitives

package struct NodeRecord: Hashable, Sendable {
    /// The configured number.
    package var id: NodeID
    /// Like `warren@host`; at most 255 bytes.
    package var name: String
    package var directoryID: DirectoryID
    package var peerAddress: String
    package var clientAddress: String
    package var managementAddress: String

    package init(
        id: NodeID, name: String, directoryID: DirectoryID, peerAddress: String, clientAddress: String,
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
