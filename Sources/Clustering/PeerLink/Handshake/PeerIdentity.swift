package import Primitives

/// The random identity of a cluster, chosen when it is bootstrapped. Two clusters never talk to each other.
package struct ClusterID: Hashable, Comparable, Sendable {
    package var high: UInt64
    package var low: UInt64

    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    package static func < (a: ClusterID, b: ClusterID) -> Bool { (a.high, a.low) < (b.high, b.low) }
}

extension ClusterID: CustomStringConvertible {
    /// 32 hexadecimal digits.
    package var description: String { DirectoryID(high: high, low: low).description }
}

/// Identifies a node's process: the node number, its data directory's ID and its incarnation (start counter).
///
/// A higher incarnation proves that all earlier processes are dead. A new directory ID means that the disk was lost.
package struct PeerIdentity: Hashable, Sendable {
    package var node: NodeID
    package var directoryID: DirectoryID
    package var incarnation: Incarnation

    package init(node: NodeID, directoryID: DirectoryID, incarnation: Incarnation) {
        self.node = node
        self.directoryID = directoryID
        self.incarnation = incarnation
    }
}

extension PeerIdentity: CustomStringConvertible {
    package var description: String { "\(node) \(incarnation) store \(directoryID)" }
}
