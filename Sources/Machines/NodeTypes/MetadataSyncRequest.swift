package import Primitives

/// Another node's request to be told when this node has applied the metadata up to an index.
package struct MetadataSyncRequest: Sendable {
    package let requester: NodeID
    package let requestID: UInt64
    package let index: LogIndex

    package init(requester: NodeID, requestID: UInt64, index: LogIndex) {
        self.requester = requester
        self.requestID = requestID
        self.index = index
    }
}
