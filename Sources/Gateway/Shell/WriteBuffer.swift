import NIOCore

/// What an event loop's sockets are written from: one buffer for all, free again whenever a socket takes everything at
/// once.
package final class WriteBuffer {
    var bytes = ByteBuffer()

    package init() {}
}
