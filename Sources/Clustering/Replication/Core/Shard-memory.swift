import LogStore
import Primitives

// Evicts entries from the cache when they are no longer needed or the cache exceeds its limit.
extension Shard {
    /// Evicts entries that the snapshot covers, up to the first one still in use. If the state machine refers to no
    /// entry, evicts all that are applied and durable. A leader keeps the entries that a follower lacks.
    func dropUnneeded(_ replica: Replica) {
        guard !replica.tail.isEmpty else { return }
        let base = replica.locations.base
        let needed = replica.locations.first(from: replica.tail.first)?.index ?? base.next
        var end = min(needed, base.next)
        if replica.refersToNothing { end = max(end, min(replica.applied.next, replica.locations.end)) }
        end = min(end, replica.heldByFollowers.next)
        while replica.tail.first < end, !replica.tail.isEmpty { cache.freed(replica.tail.dropFirst()) }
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
            // An entry that is not durable must stay, and later arrivals are not durable either. Unapplied entries are
            // evicted, so that a leaderless group cannot pin the node's memory.
            guard cache.isExceeded, oldest.index < replica.locations.end else { break }
            cache.dropOldest()
            cache.freed(replica.tail.dropFirst())
        }
        precondition(cache.used >= 0, "more bytes were freed than were cached")
        cache.sweep { replicas[$0]?.tail[$1] != nil }
    }
}
