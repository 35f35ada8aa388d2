package import Primitives

/// One write that the core asks for: write `parts` at `offset`, sync the file, then hand the value to
/// `NodeLog.frameDurable`.
package struct FrameWrite<File: Sendable>: Sendable {
    package let file: File
    package let segment: UInt32
    /// The file offset of the first part.
    package let offset: Int
    /// The buffers to write contiguously.
    package let parts: [Bytes]
    /// The length of the frame or footer, excluding the zeros that pad the write to a page boundary.
    package let byteCount: Int
    package let content: Content

    package enum Content: Sendable {
        case frame
        /// A frame of relocated records only.
        case copies
        /// A segment's footer.
        case footer
    }
}
