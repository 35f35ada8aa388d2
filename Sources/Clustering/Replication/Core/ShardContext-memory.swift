import LogStore
import Primitives

// Evicts entries from the cache when they are no longer needed or the cache exceeds its limit.
extension ShardContext {
    /// Evicts cached entries up to the snapshot index, stopping at the first that the state machine still needs. If it
    /// needs none, as in an empty queue, evicts all applied, durable entries. A leader keeps what a follower lacks.
    func evictUnneededEntries(_ replica: Replica) {
        guard !replica.tail.isEmpty else { return }
        let base = replica.locations.base
        let needed = replica.locations.first(from: replica.tail.first)?.index ?? base.next
        var end = min(needed, base.next)
        if replica.hasNoLiveEntries { end = max(end, min(replica.applied.next, replica.locations.end)) }
        end = min(end, replica.lowestFollowerMatch.next)
        while replica.tail.first < end, !replica.tail.isEmpty { cache.freed(replica.tail.dropFirst()) }
        invariant(replica.tail.first <= replica.locations.end, "an entry leaves the cache only once it is on disk")
        // Free the buffer here too: a slow disk or follower can keep entries cached beyond the replica's last sweep.
        if !replica.workFlags.isActive && !replica.hasClients { replica.tail.releaseBuffer() }
    }

    func dropCachedEntries(of replica: Replica) {
        while !replica.tail.isEmpty { cache.freed(replica.tail.dropFirst()) }
    }

    func evict() {
        while let oldest = cache.oldest {
            guard let replica = replicas[oldest.group], replica.tail.first == oldest.index,
                replica.tail[oldest.index]?.term == oldest.term
            else {
                cache.dropOldest()
                continue
            }
            // Stop evicting at the first entry that is not on disk yet; newer ones are not either. Unapplied entries
            // may be evicted, so that a leaderless group cannot pin the node's memory.
            guard cache.isExceeded, oldest.index < replica.locations.end else { break }
            cache.dropOldest()
            cache.freed(replica.tail.dropFirst())
        }
        precondition(cache.used >= 0, "more bytes were freed than were cached")
        cache.sweep { replicas[$0]?.tail[$1] != nil }
    }
}
