package import NodeTypes
package import Primitives

/// The state of a node's ``MetadataLease``, as sent to its event loops. The defaults restrict nothing.
package struct LeaseStatus: Equatable, Sendable {
    package var expiry: Instant
    package var fencedThrough: LogIndex
    package var skippedThrough = LogIndex.zero
    /// Whether the node has been without a majority for so long that its clients should use another one.
    var isInMinority: Bool
    /// The nodes that vote on the metadata; nil if all are meant to.
    package var voters: [NodeID]?
    /// The peers that are not serving.
    package var nodeStates: [NodeID: NodeState] = [:]

    package init(
        expiry: Instant = .distantFuture, fencedThrough: LogIndex = LogIndex(.max), isInMinority: Bool = false
    ) {
        self.expiry = expiry
        self.fencedThrough = fencedThrough
        self.isInMinority = isInMinority
    }

    func state(of node: NodeID) -> NodeState { nodeStates[node] ?? .serving }
}

extension GatewayContext {
    /// Whether the lease is valid, so that this loop has applied every fenced change. It reads the clock, because the
    /// process may have been paused since the last tick.
    var holdsLease: Bool { leaseStatus.expiry == .distantFuture || node.instant < leaseStatus.expiry }
}
