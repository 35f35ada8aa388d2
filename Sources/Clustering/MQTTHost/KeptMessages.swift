import Primitives

/// The large messages that a gateway keeps, so that they cross the peer link once and its sessions share them.
///
/// A message is kept while a delivery of it is unfinished. The leader does not learn when a clean session has been
/// sent a retained message, so those are kept for some time after they were last asked for.
struct KeptMessages {
    private struct Use {
        let size: Int
        var deliveries = 0
        var lastFetch: Instant?
    }

    /// The size from which a message is kept.
    static let threshold = 64 << 10
    /// How long retained messages are kept, and their size from which the least recently fetched ones are given up.
    private static let fetchedLifetime = Interval.seconds(30)
    private static let fetchedLimit = 32 << 20

    private var uses: [UInt64: Use] = [:]
    /// The messages that have a `lastFetch`, in its order.
    private var fetched: [UInt64] = []
    private var fetchedBytes = 0
    /// The size of the messages with unfinished deliveries.
    private(set) var deliveredBytes = 0

    /// Whether `expire` will have something to do.
    var needsTimer: Bool { !fetched.isEmpty }

    func contains(_ id: UInt64) -> Bool { uses[id] != nil }

    /// `hold` or `noteFetch` must follow.
    mutating func insert(_ id: UInt64, size: Int) { uses[id] = Use(size: size) }

    mutating func hold(_ id: UInt64) {
        uses[id]?.deliveries += 1
        if let use = uses[id], use.deliveries == 1 { deliveredBytes += use.size }
    }

    /// Returns whether the gateway can forget the message.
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

    /// Returns the retained messages that the gateway can forget.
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
