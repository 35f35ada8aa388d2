import NIOCore

/// The output buffer that all sockets of an event loop share. Its storage is reused whenever a socket accepts a whole
/// write immediately.
package final class WriteBuffer {
    var bytes = ByteBuffer()

    package init() {}
}
