package import LogStore
package import Primitives

/// Caches where each message body lies within an entry, for entries whose messages are delivered out of log order.
///
/// All groups of a shard share one memory limit. Eviction is random: such deliveries scan a backlog repeatedly, so LRU
/// eviction would make every lookup miss as soon as the backlog outgrew the cache.
package struct BodyLayoutCache {
    package struct Key: Hashable {
        private let group: GroupID
        private let index: LogIndex
        /// A checksum that covers the entry's term and command headers.
        private let checksum: UInt32

        package init(_ location: EntryLocation) {
            (group, index, checksum) = (location.group, location.index, location.checksum)
        }

        init(_ entry: Entry) { (group, index, checksum) = (entry.group, entry.index, entry.header.checksum) }
    }

    /// The cache is freed when it has not been used for this time.
    private static let lifetime = Interval.seconds(10)

    private let limit: Int
    private var layouts: [Key: BodyLayout] = [:]
    /// The keys of `layouts`, in an order that does not depend on hashing.
    private var keys: [Key] = []
    private var random = SeededRandom(seed: 1)
    package private(set) var byteCount = 0
    package private(set) var expiry = Instant.distantFuture

    package init(limit: Int) { self.limit = limit }

    package mutating func layout(for key: Key, now: Instant) -> BodyLayout? {
        guard let layout = layouts[key] else { return nil }
        expiry = now + Self.lifetime
        return layout
    }

    package mutating func insert(_ layout: BodyLayout, for key: Key, now: Instant) {
        guard layout.byteCount <= limit, layouts[key] == nil else { return }
        while byteCount + layout.byteCount > limit {
            keys.swapAt(Int(random.next(below: UInt64(keys.count))), keys.count - 1)
            byteCount -= layouts.removeValue(forKey: keys.removeLast())?.byteCount ?? 0
        }
        layouts[key] = layout
        keys.append(key)
        byteCount += layout.byteCount
        expiry = now + Self.lifetime
    }

    package mutating func expire(now: Instant) {
        if expiry <= now { self = BodyLayoutCache(limit: limit) }
    }
}
