import Primitives

/// The leader's record of the large messages that a gateway caches, so that each crosses the peer link only once.
///
/// A message stays cached while any delivery of it is unfinished. The leader does not learn when a clean session has
/// received a retained message, so retained messages stay for some time after they were last fetched.
struct KeptMessages {
    private struct Use {
        let size: Int
        var deliveries = 0
        var lastFetch: Instant?
    }

    /// The minimum size of a cached message, in bytes.
    static let threshold = 64 << 10
    /// How long retained messages stay cached, and the total size above which the least recently fetched are evicted.
    private static let fetchedLifetime = Interval.seconds(30)
    private static let fetchedLimit = 32 << 20

    private var uses: [UInt64: Use] = [:]
    /// The IDs of the messages that have a `lastFetch`, least recently fetched first.
    private var fetched: [UInt64] = []
    private var fetchedBytes = 0
    /// The size of the messages with unfinished deliveries.
    private(set) var deliveredBytes = 0

    /// Whether any retained message is cached, so that `expire` must be called later.
    var needsTimer: Bool { !fetched.isEmpty }

    func contains(_ id: UInt64) -> Bool { uses[id] != nil }

    /// Records a newly cached message. The caller must then call `hold` or `noteFetch`.
    mutating func insert(_ id: UInt64, size: Int) { uses[id] = Use(size: size) }

    mutating func hold(_ id: UInt64) {
        uses[id]?.deliveries += 1
        if let use = uses[id], use.deliveries == 1 { deliveredBytes += use.size }
    }

    /// Ends one delivery of a message, and returns whether the gateway can now drop the message.
    mutating func release(_ id: UInt64) -> Bool {
        uses[id]?.deliveries -= 1
        if let use = uses[id], use.deliveries == 0 { deliveredBytes -= use.size }
        return removeIfUnused(id)
    }

    mutating func noteFetch(of id: UInt64, now: Instant) {
        guard let use = uses[id] else { return }
        if use.lastFetch == nil { fetchedBytes += use.size } else { fetched.removeAll { $0 == id } }
        uses[id]?.lastFetch = now
        fetched.append(id)
    }

    /// Expires fetched retained messages, and returns those that the gateway can now drop.
    mutating func expire(now: Instant) -> [UInt64] {
        var unused: [UInt64] = []
        while let id = fetched.first, let use = uses[id], let lastFetch = use.lastFetch,
            now > lastFetch + KeptMessages.fetchedLifetime
                || (fetchedBytes > KeptMessages.fetchedLimit && fetched.count > 1)
        {
            fetched.removeFirst()
            fetchedBytes -= use.size
            uses[id]?.lastFetch = nil
            if removeIfUnused(id) { unused.append(id) }
        }
        return unused
    }

    private mutating func removeIfUnused(_ id: UInt64) -> Bool {
        guard let use = uses[id], use.deliveries == 0, use.lastFetch == nil else { return false }
        uses[id] = nil
        return true
    }
}
