import Primitives

/// The leader's record of the large messages that a gateway caches, so that each crosses the peer link only once.
///
/// A message stays cached while any delivery of it is unfinished. The leader does not learn when a clean session has
/// received a retained message, so retained messages stay for some time after they were last fetched.
struct GatewayMessageCache {
    private struct CacheEntry {
        let size: Int
        var deliveries = 0
        var lastFetch: Instant?
    }

    /// The minimum size of a cached message, in bytes.
    static let threshold = 64 << 10
    /// How long retained messages stay cached, and the total size above which the least recently fetched are evicted.
    private static let fetchedLifetime = Interval.seconds(30)
    private static let fetchedLimit = 32 << 20

    private var cacheEntries: [UInt64: CacheEntry] = [:]
    /// The IDs of the messages that have a `lastFetch`, least recently fetched first.
    private var fetchedIDs: [UInt64] = []
    private var fetchedBytes = 0
    /// The size of the messages with unfinished deliveries.
    private(set) var deliveredBytes = 0

    /// Whether any retained message is cached, so that `expire` must be called later.
    var needsTimer: Bool { !fetchedIDs.isEmpty }

    func contains(_ id: UInt64) -> Bool { cacheEntries[id] != nil }

    /// Records a newly cached message. The caller must then call `hold` or `noteFetch`.
    mutating func insert(_ id: UInt64, size: Int) { cacheEntries[id] = CacheEntry(size: size) }

    mutating func hold(_ id: UInt64) {
        cacheEntries[id]?.deliveries += 1
        if let use = cacheEntries[id], use.deliveries == 1 { deliveredBytes += use.size }
    }

    /// Ends one delivery of a message, and returns whether the gateway can now drop the message.
    mutating func release(_ id: UInt64) -> Bool {
        cacheEntries[id]?.deliveries -= 1
        if let use = cacheEntries[id], use.deliveries == 0 { deliveredBytes -= use.size }
        return removeIfUnused(id)
    }

    mutating func noteFetch(of id: UInt64, now: Instant) {
        guard let use = cacheEntries[id] else { return }
        if use.lastFetch == nil { fetchedBytes += use.size } else { fetchedIDs.removeAll { $0 == id } }
        cacheEntries[id]?.lastFetch = now
        fetchedIDs.append(id)
    }

    /// Expires fetched retained messages, and returns those that the gateway can now drop.
    mutating func expire(now: Instant) -> [UInt64] {
        var unused: [UInt64] = []
        while let id = fetchedIDs.first, let use = cacheEntries[id], let lastFetch = use.lastFetch,
            now > lastFetch + GatewayMessageCache.fetchedLifetime
                || (fetchedBytes > GatewayMessageCache.fetchedLimit && fetchedIDs.count > 1)
        {
            fetchedIDs.removeFirst()
            fetchedBytes -= use.size
            cacheEntries[id]?.lastFetch = nil
            if removeIfUnused(id) { unused.append(id) }
        }
        return unused
    }

    private mutating func removeIfUnused(_ id: UInt64) -> Bool {
        guard let use = cacheEntries[id], use.deliveries == 0, use.lastFetch == nil else { return false }
        cacheEntries[id] = nil
        return true
    }
}
