import Primitives

/// Bounds the memory of entries that a shard reads back from disk: the reads in progress and the filled buffers.
struct ReadBudget {
    struct BufferKey: Hashable {
        let group: GroupID
        let purpose: ReadPurpose
    }

    /// A read buffer is freed after this time, so that an idle queue holds no memory. A slow reader refills it.
    private static let bufferLifetime = Interval.seconds(2)

    private var waitingReads = Ring<ReadRequest>()
    private(set) var readingBytes = 0
    /// The ID and size of the last read into each buffer. The size counts until eviction, even if it was freed earlier.
    private var buffers: [BufferKey: (read: UInt64, bytes: Int)] = [:]
    /// The buffers in eviction order, oldest first. An item is stale once a later read has refilled its buffer.
    private var evictionQueue = Ring<(key: BufferKey, read: UInt64, expires: Instant)>()
    private var bufferBytes = 0

    var bufferCount: Int { buffers.count }
    var nextExpiry: Instant { evictionQueue.first?.expires ?? .distantFuture }

    mutating func enqueue(_ request: ReadRequest) { waitingReads.append(request) }

    /// Returns the next waiting read if fewer than `limit` bytes are being read.
    mutating func startRead(limit: Int) -> ReadRequest? {
        guard readingBytes < max(limit, 1), let request = waitingReads.popFirst() else { return nil }
        readingBytes += request.byteCount
        return request
    }

    mutating func readFinished(bytes: Int) {
        precondition(bytes <= readingBytes, "a read finished that was not started")
        readingBytes -= bytes
    }

    mutating func bufferFilled(_ key: BufferKey, read: UInt64, bytes: Int, now: Instant) {
        bufferBytes += bytes - (buffers.updateValue((read, bytes), forKey: key)?.bytes ?? 0)
        evictionQueue.append((key, read, now + ReadBudget.bufferLifetime))
    }

    /// Returns the oldest buffer if it has expired or the buffers exceed `limit`. The newest buffer may exceed the
    /// limit alone, since it can consist of one large entry.
    mutating func evictBuffer(limit: Int, now: Instant) -> BufferKey? {
        while let (key, read, expires) = evictionQueue.first {
            guard let buffer = buffers[key], buffer.read == read else {
                evictionQueue.popFirst()
                continue
            }
            guard expires <= now || (bufferBytes > limit && buffers.count > 1) else { return nil }
            evictionQueue.popFirst()
            buffers[key] = nil
            precondition(buffer.bytes <= bufferBytes, "a buffer was not counted")
            bufferBytes -= buffer.bytes
            return key
        }
        return nil
    }
}
