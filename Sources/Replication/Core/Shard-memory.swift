import LogStore
import Primitives

// Entries in memory: those that somebody is likely to want, as far as the node's limit goes.
extension Shard {
    /// Entries that nobody will read from memory leave it, once the followers have them: those that a snapshot covers,
    /// up to the first that the state refers to; and where it refers to none, those that are applied.
    func dropUnneeded(_ replica: Replica) {
        guard !replica.tail.isEmpty else { return }
        let base = replica.locations.base
        let needed = replica.locations.first(from: replica.tail.first)?.index ?? base.next
        var end = min(needed, base.next)
        if replica.refersToNothing { end = max(end, min(replica.applied.next, replica.locations.end)) }
        end = min(end, replica.heldByFollowers.next)
        while replica.tail.first < end, !replica.tail.isEmpty { cache.freed(replica.tail.dropFirst()) }
    }

    /// Frees all cached entries of a replica.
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
            // What is not durable yet must stay, and later arrivals with it, as they are not either. What is merely not
            // applied goes: a group without a leader must not keep the node's memory.
            guard cache.isExceeded, oldest.index < replica.locations.end else { break }
            cache.dropOldest()
            cache.freed(replica.tail.dropFirst())
        }
        cache.sweep { replicas[$0]?.tail[$1] != nil }
    }
}
