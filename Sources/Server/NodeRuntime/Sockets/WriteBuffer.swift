import NIOCore

/// The output buffer that an event loop's sockets share. Its storage is reused if a socket accepts a write at once.
package final class WriteBuffer {
    var bytes = ByteBuffer()

    package init() {}
}
