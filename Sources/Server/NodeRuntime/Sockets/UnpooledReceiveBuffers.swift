import NIOCore

/// Gives each read a new buffer, so that an idle connection holds almost none. It suits many mostly idle devices.
///
/// With `maxMessagesPerRead` at 1, NIO keeps a channel's first buffer and no other. The first buffer is therefore
/// small. NIO never reuses it, because this type returns no `nextBufferSize` and always reports that it may grow.
struct UnpooledReceiveBuffers: RecvByteBufferAllocator {
    private var sizes: AdaptiveRecvByteBufferAllocator
    private var isFirst = true

    init(_ sizes: AdaptiveRecvByteBufferAllocator) { self.sizes = sizes }

    func buffer(allocator: ByteBufferAllocator) -> ByteBuffer {
        isFirst ? allocator.buffer(capacity: 128) : sizes.buffer(allocator: allocator)
    }

    mutating func record(actualReadBytes: Int) -> Bool {
        isFirst = false
        _ = sizes.record(actualReadBytes: actualReadBytes)
        return true
    }

    func nextBufferSize() -> Int? { nil }
}
