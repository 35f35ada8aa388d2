package import Primitives

/// One write that the core asks for: write `parts` at `offset`, sync the file, then hand the value to
/// `NodeLog.frameDurable`.
package struct FrameWrite<File: Sendable>: Sendable {
    /// The open file of the segment.
    package let file: File
    /// The segment's number.
    package let segment: UInt32
    /// Where `parts` go in the file.
    package let offset: Int
    /// What to write, one after the other.
    package let parts: [Bytes]
    /// Bytes of all parts.
    package let byteCount: Int
    /// What is written.
    package let content: Content

    /// What a write holds.
    package enum Content: Sendable {
        case frame
        /// A frame of relocated records only.
        case copies
        /// A segment's footer.
        case footer
    }
}
