package import Primitives

/// What a node found in its data directory when it started: how far it had come with it.
///
/// Both only grow. A directory that is behind what its peers have heard of it is an older copy of itself.
package struct StoreMark: Hashable, Sendable {
    /// The number of the start before this one.
    package var incarnation: Incarnation
    /// The last frame of its log.
    package var frame: UInt64

    package init(incarnation: Incarnation, frame: UInt64) {
        self.incarnation = incarnation
        self.frame = frame
    }
}
