package import Primitives

/// How far a node's data directory had advanced when the node started.
///
/// Both values only grow, so a data directory that is behind what its peers have seen was rolled back.
package struct StartupLogPosition: Hashable, Sendable {
    /// The node's start counter before this startup.
    package var incarnation: Incarnation
    /// The sequence number of the last frame in the node's write-ahead log.
    package var frame: UInt64

    package init(incarnation: Incarnation, frame: UInt64) {
        self.incarnation = incarnation
        self.frame = frame
    }
}
