package import Primitives

/// A data directory that a node has, or had.
package struct StoreTenure: Hashable, Sendable {
    /// The directory.
    package let store: StoreID
    /// A number of the counter that queue ids come from: the directory is the node's for all queues with higher ids,
    /// until the next one takes its place. 0 for a node's first.
    package let since: UInt64

    /// The node was taken out of the cluster, and none of its directories counts.
    package var isGone: Bool { store == .gone }
}

extension StoreID {
    /// Stands for the directory of a node that has none.
    package static let gone = StoreID(high: 0, low: 0)

    /// Stands for the directory that a node will have in the place of this one, lost for good: nobody is on it.
    package var awaited: StoreID { StoreID(high: .max, low: low) }
    /// Whether it stands for a directory that a node will have.
    package var isAwaited: Bool { high == .max }
}

extension Topology {
    /// The data directories of a node, oldest first; one that came back stands there again. The last one is the node's,
    /// the others were lost or replaced (`isRetired`).
    package func stores(of node: NodeID) -> [StoreTenure] { box.state.stores[node] ?? [] }

    /// The data directory of a node; nil for one that was never registered nor replaced, or was forgotten.
    package func store(of node: NodeID) -> StoreID? {
        box.state.stores[node]?.last.flatMap { $0.isGone ? nil : $0.store }
    }

    /// Whether a node was taken out of the cluster, and not in again.
    package func isForgotten(_ node: NodeID) -> Bool { !box.state.isMember(node) }

    /// The nodes whose data directories are known, sorted.
    package var members: [NodeID] { box.state.stores.keys.filter { box.state.isMember($0) }.sorted() }

    /// The data directory that a node had when a queue was created: every replica makes the queue's first configuration
    /// of these, whenever it hears of the queue.
    package func store(of node: NodeID, at group: GroupID) -> StoreID? {
        let tenures = stores(of: node)
        return (tenures.last { $0.since < group.rawValue } ?? tenures.first).flatMap { $0.isGone ? nil : $0.store }
    }
}
