import LogStore
import Primitives

/// Bounds the memory of entries that a shard reads back from disk: the reads in progress and the filled windows.
struct ReadBudget {
    /// Names one of a replica's `ReadWindow`s.
    struct WindowKey: Hashable {
        let group: GroupID
        let purpose: ReadPurpose
    }

    /// A window is freed after this time, so that an idle queue holds no memory. A slow reader reads it again.
    private static let windowLifetime = Interval.seconds(2)

    private var waiting = Ring<ReadRequest>()
    /// Bytes of the reads that were started and have not finished.
    private(set) var readingBytes = 0
    /// The read that filled each window last. A window that its replica has dropped counts until it is evicted.
    private var windows: [WindowKey: (read: UInt64, bytes: Int)] = [:]
    /// Oldest first. An item is stale when a later read has filled its window.
    private var fills = Ring<(key: WindowKey, read: UInt64, expires: Instant)>()
    private var windowBytes = 0

    var windowCount: Int { windows.count }
    var nextExpiry: Instant { fills.first?.expires ?? .distantFuture }

    mutating func enqueue(_ request: ReadRequest) { waiting.append(request) }

    /// Returns the next waiting read if fewer than `limit` bytes are being read.
    mutating func startRead(limit: Int) -> ReadRequest? {
        guard readingBytes < max(limit, 1), let request = waiting.popFirst() else { return nil }
        readingBytes += request.locations.byteCount
        return request
    }

    mutating func readFinished(bytes: Int) {
        precondition(bytes <= readingBytes, "a read finished that was not started")
        readingBytes -= bytes
    }

    mutating func windowFilled(_ key: WindowKey, read: UInt64, bytes: Int, now: Instant) {
        windowBytes += bytes - (windows.updateValue((read, bytes), forKey: key)?.bytes ?? 0)
        fills.append((key, read, now + ReadBudget.windowLifetime))
    }

    /// Returns the oldest window if it has expired or the windows exceed `limit`. The newest window may exceed the
    /// limit alone, since it can consist of one large entry.
    mutating func evictWindow(limit: Int, now: Instant) -> WindowKey? {
        while let (key, read, expires) = fills.first {
            guard let window = windows[key], window.read == read else {
                fills.popFirst()
                continue
            }
            guard expires <= now || (windowBytes > limit && windows.count > 1) else { return nil }
            fills.popFirst()
            windows[key] = nil
            windowBytes -= window.bytes
            return key
        }
        return nil
    }
}
