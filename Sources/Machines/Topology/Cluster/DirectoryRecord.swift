package import Primitives

/// A data directory that a node has, or had.
package struct DirectoryRecord: Hashable, Sendable {
    package let directoryID: DirectoryID
    /// The directory applies to queues with higher IDs, until it is replaced. 0 for an initial member's first one.
    package let since: UInt64

    /// Whether this record marks the node's removal from the cluster, which invalidates all its directories.
    package var isGone: Bool { directoryID == .gone }
}

extension DirectoryID {
    /// A placeholder for the directory of a removed node.
    package static let gone = DirectoryID(high: 0, low: 0)

    /// A placeholder for the future replacement of this permanently lost directory. No node runs on it.
    package var awaited: DirectoryID { DirectoryID(high: .max, low: low) }
    /// Whether this is a placeholder for a future directory.
    package var isAwaited: Bool { high == .max }
}

extension Topology {
    /// A node's data directories, oldest first; one that rejoined is listed again. The last is the current one, and the
    /// others were lost or replaced (`isRetired`).
    package func dataDirectories(of node: NodeID) -> [DirectoryRecord] { box.state.dataDirectories[node] ?? [] }

    /// The current data directory of a node; nil if the node is unknown or was removed.
    package func directoryID(of node: NodeID) -> DirectoryID? {
        box.state.dataDirectories[node]?.last.flatMap { $0.isGone ? nil : $0.directoryID }
    }

    /// Whether a node was removed from the cluster and has not rejoined.
    package func isForgotten(_ node: NodeID) -> Bool { !box.state.isMember(node) }

    package var hasForgottenNodes: Bool { box.state.dataDirectories.keys.contains(where: isForgotten) }

    package var members: [NodeID] { box.state.dataDirectories.keys.filter { box.state.isMember($0) }.sorted() }

    /// The data directory that a node had when a queue was created. Every replica builds the queue's initial Raft
    /// configuration from these, no matter when it learns of the queue.
    package func directoryID(of node: NodeID, at group: GroupID) -> DirectoryID? {
        let directoryRecords = dataDirectories(of: node)
        return (directoryRecords.last { $0.since < group.rawValue } ?? directoryRecords.first).flatMap {
            $0.isGone ? nil : $0.directoryID
        }
    }
}
