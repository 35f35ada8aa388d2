package import Primitives

/// The recent entries of one group, contiguous up to the log's last index; older ones are on disk only.
package struct EntryTail {
    /// Index of the first entry held; one past the last index when nothing is held.
    package private(set) var first: LogIndex
    private var entries = Ring<Entry>()

    /// - Parameter next: the index that the next appended entry has.
    package init(next: LogIndex) { first = next }

    package var end: LogIndex { first + UInt64(entries.count) }
    package var isEmpty: Bool { entries.isEmpty }
    var byteCount: Int { entries.reduce(0) { $0 + $1.bytes.count } }

    package subscript(index: LogIndex) -> Entry? {
        guard index >= first && index < end else { return nil }
        return entries[Int(index - first)]
    }

    package mutating func append(_ entry: Entry) {
        precondition(entry.index == end)
        entries.append(entry)
    }

    /// Drops the entries from `index` on, and returns the number of bytes freed.
    package mutating func truncate(from index: LogIndex) -> Int {
        var freed = 0
        while !entries.isEmpty && end > index {
            if let last = entries.popLast() { freed += last.bytes.count }
        }
        if index < first { first = index }
        return freed
    }

    /// Drops the oldest entry, and returns the number of bytes freed.
    package mutating func dropFirst() -> Int {
        guard let entry = entries.popFirst() else { return 0 }
        first = first.next
        return entry.bytes.count
    }

    mutating func releaseBuffer() { if entries.isEmpty { entries.removeAll() } }
}

/// Keeps the cached entries of all groups under one memory limit by evicting the oldest entries first.
package struct EntryCacheBudget {
    /// Identifies a cached entry. The term distinguishes it from an entry that replaced it after a truncation.
    package typealias CachedEntryID = (group: GroupID, index: LogIndex, term: Term)

    /// Below this length, the eviction queue is not scanned for entries that have already left the cache.
    private static let minimumSweepLength = 4_096

    /// The byte limit for the cached entries of all groups. Entries that are not durable yet may exceed it.
    package let limit: Int
    package private(set) var used = 0
    /// The eviction queue, oldest entry first. Truncations and snapshots leave stale items behind. These are dropped
    /// when they reach the front, or by `sweep`.
    private var evictionQueue = Ring<CachedEntryID>()
    /// The front of the eviction queue while a sweep is under way: the items that it has kept so far.
    private var sweptItems = Ring<CachedEntryID>()
    private var sweepThreshold = minimumSweepLength

    package init(limit: Int) { self.limit = limit }

    package mutating func added(_ bytes: Int, group: GroupID, index: LogIndex, term: Term) {
        used += bytes
        evictionQueue.append((group, index, term))
    }

    package mutating func freed(_ bytes: Int) { used -= bytes }

    package var isExceeded: Bool { used > limit }

    /// The entry to evict next. A truncation or a snapshot may already have removed it from the cache.
    package var oldest: CachedEntryID? { sweptItems.first ?? evictionQueue.first }

    package mutating func dropOldest() { if sweptItems.popFirst() == nil { evictionQueue.popFirst() } }

    /// Removes entries that are no longer cached from the eviction queue, each time the queue has doubled in length.
    /// A long queue takes several calls, because each item costs a visit to its replica.
    package mutating func sweep(_ isCached: (GroupID, LogIndex) -> Bool) {
        guard evictionQueue.count >= sweepThreshold else { return }
        for _ in 0..<max(EntryCacheBudget.minimumSweepLength, evictionQueue.count / 64) {
            guard let item = evictionQueue.popFirst() else { break }
            if isCached(item.group, item.index) { sweptItems.append(item) }
        }
        guard evictionQueue.isEmpty else {
            sweepThreshold = 0
            return
        }
        (evictionQueue, sweptItems) = (sweptItems, Ring())
        sweepThreshold = max(EntryCacheBudget.minimumSweepLength, 2 * evictionQueue.count)
    }
}
