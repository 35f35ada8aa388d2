package import Primitives

/// A write that the log asks its caller to do: write `parts` at `offset`, sync, then call `NodeLog.frameDurable`.
package struct FrameWrite<File: Sendable>: Sendable {
    package let file: File
    package let segment: UInt32
    package let offset: Int
    /// The buffers to write contiguously.
    package let parts: [Bytes]
    /// The length of the frame or footer, excluding the zeros that pad the write to a page boundary.
    package let byteCount: Int
    package let content: Content

    package enum Content: Sendable {
        case frame
        /// A write that holds only records moved by compaction.
        case copies
        case footer
    }
}
